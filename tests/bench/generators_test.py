"""Usage: generators_test.py BIN_DIR

Runs the load generators briefly, and checks their loads and their verification. Asserts nothing
about speed.
"""

import json
import pathlib
import re
import struct
import sys
import tempfile
import zlib

from tests.bench.servers import Bench, harness


def dump(directory, *flags):
    """Returns the keys and values that the generator would write."""
    harness.check_output(
        'kubeload', '--nodes=20', '--pods=1000', '--history=30', f'--dump={directory}/dump', *flags
    )
    data, at, records = (directory / 'dump').read_bytes(), 0, []
    while at < len(data):
        key_size, value_size = struct.unpack_from('<II', data, at)
        key_at = at + 8
        value_at = key_at + key_size
        at = value_at + value_size
        records.append((data[key_at:value_at], data[value_at:at]))
    return records


def check_values_are_repeatable_and_have_the_stated_sizes(directory):
    records = dump(directory)
    assert records == dump(directory), 'the same seed gives other records'
    assert records != dump(directory, '--seed=2'), 'another seed gives the same records'
    for key, value in records:
        assert value.startswith(b'k8s\0'), f"{key} lacks Kubernetes' prefix"
    sizes = [len(value) for key, value in records if key.startswith(b'/registry/pods/')]
    assert len(sizes) >= 1000, f'there are only {len(sizes)} pods'
    assert min(sizes) < 10_000, f'the smallest pod has {min(sizes)} bytes'
    assert 20_000 < max(sizes) < 33_000, f'the largest pod has {max(sizes)} bytes'

    def compression_ratio(flag):
        values = b''.join(value for _, value in dump(directory, flag)[:200])
        return len(zlib.compress(values)) / len(values)

    ratio = compression_ratio('--encrypted=1')
    assert ratio > 0.98, f'encrypted values shrink to {ratio:.1%}'
    ratio = compression_ratio('--compressed=1')
    assert 0.7 < ratio < 0.8, f'compressed values shrink to {ratio:.1%}'


def run_generator(server, **flags):
    with server.start_kubeload(**flags) as generator:
        return json.loads(generator.communicate('')[0].splitlines()[-1])


def check_every_event_arrives(bench, binary, waits_for_watches=False, **flags):
    with bench.start(binary, members=3) as server:
        result = run_generator(server, nodes=1000, pods=50, history=2, seconds=1, **flags)
    assert bool(result['progress_requests']) == waits_for_watches, f'with {flags}: {result}'
    assert result['lost'] == 0, f'requests or events were lost: {result}'
    assert result['compactions'] == 1, f'there was not exactly one compaction: {result}'
    assert result['reads'] > 0, f'there was no read: {result}'
    assert result['writes'] > 100, f'there were too few writes: {result}'
    assert result['writes'] < result['events'] <= 2 * result['writes'], (
        f'the events do not match the writes: {result}'
    )


def check_a_refused_certificate_is_reported(bench, binary):
    with bench.start(binary, tls=True) as server:
        server.leader.tls = harness.tls_context(harness.self_signed_certificate(bench.dir, 'other'))
        with harness.TestCase().assertRaisesRegex(AssertionError, 'CERTIFICATE_VERIFY_FAILED'):
            server.restart()


def check_a_wrong_compare_result_is_reported(bench, binary):
    with bench.start(binary) as server:
        run_generator(server, nodes=100, pods=2, seconds=0)
        # The second generator expects an empty store.
        result = run_generator(server, nodes=100, pods=2, seconds=0.5, preload=0)
    assert result['wrong'] > 0, f'no wrong result was counted: {result}'
    assert result['lost'] > 0, f'no loss was counted: {result}'


def check_an_enduring_load_verifies_the_store(bench, binary, **flags):
    for unexpected in {}, {'/registry/pods/stray': 'pod'}:
        with bench.start(binary) as server:
            server.leader.put(unexpected)
            result = run_generator(
                server, nodes=1000, pods=20, history=2, seconds=0.4, endure=0.05, **flags
            )
        assert result['wrong'] == len(unexpected), f'the stray keys are {unexpected}: {result}'
        assert bool(result['lost']) == bool(unexpected), f'only a stray key is a loss: {result}'


def check_a_list_is_read_in_pieces_and_pages(bench, binary, method, **flags):
    # A page has 10,000 keys, and is much larger than one piece.
    pods = 10_500
    with bench.start(binary, tls=True) as server:
        result = run_generator(
            server, nodes=1, pods=pods, value_scale=0.05, seconds=0, endure=1, **flags
        )
        metrics = server.get(server.leader, '/metrics')
    calls = re.findall(r'grpc_server_started_total\{grpc_method="(Range\w*)".* [1-9]', metrics)
    assert calls == [method], f'the lists used {calls}'
    assert result['lost'] == 0, f'the list differs from the writes: {result}'
    assert result['listed'] > pods, f'the list is incomplete: {result}'
    prefixes = [each['prefix'] for each in result['lists']]
    assert prefixes.count('/registry/pods/') == 1, f'the reported lists are {prefixes}'


def check_reads_return_the_pods(bench, binary):
    with bench.start(binary) as server:
        run_generator(server, nodes=1, pods=50, pod_bytes=8000, updates=300, seconds=0)

        def read(work, **flags):
            return server.load(
                work=work, prefix='/registry/pods/', connections=1, streams=1, seconds=0, **flags
            )

        pod_bytes = read('list')['response_bytes'] / 50
        assert 7000 < pod_bytes < 10_000, f'a listed pod has {pod_bytes} bytes'
        pods = round(read('paged-list', limit=7)['response_bytes'] / pod_bytes)
        assert pods == 50, f'a paged list has the size of {pods} pods'
        pods = round(read('get-listed')['response_bytes'] / pod_bytes)
        assert pods == 1, f'a point read has the size of {pods} pods'
        replay = read('watch-catch-up', keys=5)
        assert replay['events'] == 5, f'the watch did not get 5 events: {replay}'
        assert replay['response_bytes'] > 7 * pod_bytes, f'the events lack prev_kv: {replay}'


def main():
    binaries = pathlib.Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as directory, Bench(directory, binaries) as bench:
        check_values_are_repeatable_and_have_the_stated_sizes(bench.dir)
        check_every_event_arrives(bench, binaries / 'mainstay')
        check_every_event_arrives(
            bench, binaries / 'mainstay', waits_for_watches=True, kubernetes=38
        )
        check_every_event_arrives(bench, binaries / 'mainstay', kubernetes=38, encrypted=1)
        check_a_wrong_compare_result_is_reported(bench, binaries / 'mainstay')
        check_a_refused_certificate_is_reported(bench, binaries / 'mainstay')
        check_an_enduring_load_verifies_the_store(bench, binaries / 'mainstay')
        check_an_enduring_load_verifies_the_store(bench, binaries / 'mainstay', kubernetes=38)
        check_a_list_is_read_in_pieces_and_pages(bench, binaries / 'mainstay', 'Range')
        check_a_list_is_read_in_pieces_and_pages(
            bench, binaries / 'mainstay', 'RangeStream', kubernetes=38
        )
        check_reads_return_the_pods(bench, binaries / 'mainstay')


if __name__ == '__main__':
    main()
