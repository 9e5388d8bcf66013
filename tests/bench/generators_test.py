"""Usage: generators_test.py BIN_DIR

Runs the load generators briefly, and checks their loads and their verification. Asserts nothing
about speed.
"""

import json
import pathlib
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
        at += 8 + key_size + value_size
        records.append(
            (data[at - value_size - key_size : at - value_size], data[at - value_size : at])
        )
    return records


def check_values_are_repeatable_and_have_the_stated_sizes(directory):
    records = dump(directory)
    assert records == dump(directory) and records != dump(directory, '--seed=2')
    assert all(value.startswith(b'k8s\0') for _, value in records)
    sizes = [len(value) for key, value in records if key.startswith(b'/registry/pods/')]
    assert len(sizes) >= 1000 and min(sizes) < 10_000 and 20_000 < max(sizes) < 33_000, (
        min(sizes),
        max(sizes),
    )
    encrypted = b''.join(value for _, value in dump(directory, '--encrypted=1')[:200])
    assert len(zlib.compress(encrypted)) > 0.98 * len(encrypted)
    compressed = b''.join(value for _, value in dump(directory, '--compressed=1')[:200])
    assert 0.7 < len(zlib.compress(compressed)) / len(compressed) < 0.8


def run_generator(server, **flags):
    with server.start_kubeload(**flags) as generator:
        return json.loads(generator.communicate('')[0].splitlines()[-1])


def check_every_event_arrives(bench, binary):
    with bench.start(binary, members=3) as server:
        result = run_generator(server, nodes=1000, pods=50, history=2, seconds=1)
    assert result['lost'] == 0 and result['compactions'] == 1 and result['reads'] > 0, result
    assert 100 < result['writes'] < result['events'] <= 2 * result['writes'], result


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
    assert result['wrong'] > 0 and result['lost'] > 0, result


def check_an_enduring_load_verifies_the_store(bench, binary):
    for unexpected in {}, {'/registry/pods/stray': 'pod'}:
        with bench.start(binary) as server:
            server.leader.put(unexpected)
            result = run_generator(server, nodes=1000, pods=20, history=2, seconds=0.4, endure=0.05)
        assert result['wrong'] == len(unexpected) and bool(result['lost']) == bool(unexpected), (
            result
        )


def check_reads_return_the_pods(bench, binary):
    with bench.start(binary) as server:
        run_generator(server, nodes=1, pods=50, pod_bytes=8000, updates=300, seconds=0)

        def read(work, **flags):
            return server.load(
                work=work, prefix='/registry/pods/', connections=1, streams=1, seconds=0, **flags
            )

        pod_bytes = read('list')['response_bytes'] / 50
        assert 7000 < pod_bytes < 10_000, pod_bytes
        assert round(read('paged-list', limit=7)['response_bytes'] / pod_bytes) == 50
        assert round(read('get-listed')['response_bytes'] / pod_bytes) == 1
        replay = read('watch-catch-up', keys=5)
        assert replay['events'] == 5 and replay['response_bytes'] > 7 * pod_bytes, (
            replay
        )  # The events include prev_kv.


def main():
    binaries = pathlib.Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as directory, Bench(directory, binaries) as bench:
        check_values_are_repeatable_and_have_the_stated_sizes(bench.dir)
        check_every_event_arrives(bench, binaries / 'mainstay')
        check_a_wrong_compare_result_is_reported(bench, binaries / 'mainstay')
        check_a_refused_certificate_is_reported(bench, binaries / 'mainstay')
        check_an_enduring_load_verifies_the_store(bench, binaries / 'mainstay')
        check_reads_return_the_pods(bench, binaries / 'mainstay')


if __name__ == '__main__':
    main()
