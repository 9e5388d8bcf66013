#!/usr/bin/env python3
"""Usage: kubernetes_test.py BIN_DIR

Runs the Kubernetes benchmark briefly, and checks its load, its verification and its report. Asserts nothing about speed.
"""
import json
import pathlib
import runpy
import struct
import subprocess
import sys
import tempfile
import zlib
from xml.etree import ElementTree

import report
from servers import ROOT, Bench, harness

SCRIPT = ROOT / 'tests/bench/kubernetes'


def dump(directory, *flags):
    """Returns the keys and values that the generator would write."""
    harness.check_output('kubeload', '--nodes=20', '--pods=1000', '--history=30', f'--dump={directory}/dump', *flags)
    data, at, records = (directory / 'dump').read_bytes(), 0, []
    while at < len(data):
        key_size, value_size = struct.unpack_from('<II', data, at)
        at += 8 + key_size + value_size
        records.append((data[at - value_size - key_size:at - value_size], data[at - value_size:at]))
    return records


def check_values_are_repeatable_and_have_the_stated_sizes(directory):
    records = dump(directory)
    assert records == dump(directory) and records != dump(directory, '--seed=2')
    assert all(value.startswith(b'k8s\0') for _, value in records)
    sizes = [len(value) for key, value in records if key.startswith(b'/registry/pods/')]
    assert len(sizes) >= 1000 and min(sizes) < 10_000 and 20_000 < max(sizes) < 33_000, (min(sizes), max(sizes))
    encrypted = b''.join(value for _, value in dump(directory, '--encrypted=1')[:200])
    assert len(zlib.compress(encrypted)) > 0.98 * len(encrypted)


def run_generator(server, **flags):
    with server.start_kubeload(**flags) as generator:
        return json.loads(generator.communicate('')[0].splitlines()[-1])


def check_every_event_arrives(bench, binary):
    with bench.start(binary, members=3, tls=True) as server:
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


def check_search_brackets_the_limit():
    search = runpy.run_path(str(SCRIPT))['search']
    for limit in 3000, 10_000, 50_000:
        good, bad = search(lambda size: size <= limit, 10_000, trials=6)
        assert good <= limit < bad <= 1.2 * good, (limit, good, bad)
    assert search(lambda size: False, 100)[0] is None and search(lambda size: True, 100)[1] is None


def check_report_has_tables_and_a_chart(directory, binaries):
    page, server = directory / 'results.md', binaries / 'mainstay'
    subprocess.run([SCRIPT, f'Mainstay={server}', '--etcd', server, '--only', 'cost,space,pods', '--nodes', '200', '--pods', '10',
                    '--seconds', '0.3', '--binaries', binaries, '--dir', directory, '--docs', page], check=True, stdout=subprocess.DEVNULL)
    _, header, rows, _ = report.find_table(page, 'kubernetes: 200 nodes')
    assert header == ['200 nodes', 'Mainstay', 'etcd', 'Floor', 'Times better'], header
    cpu = next(row for row in rows if row[0].startswith('CPU time'))
    assert all(report.leading_number(cell) > 0 for cell in cpu[1:]), cpu
    assert 'Disk space, 200 nodes' in ElementTree.parse(directory / 'images/benchmarks.svg').getroot().itertext()


def main():
    binaries = pathlib.Path(sys.argv[1]).resolve()
    # The floor program needs direct I/O, which /tmp may lack.
    with tempfile.TemporaryDirectory(dir=binaries.parent) as directory, Bench(directory, binaries) as bench:
        check_values_are_repeatable_and_have_the_stated_sizes(bench.dir)
        check_every_event_arrives(bench, binaries / 'mainstay')
        check_a_wrong_compare_result_is_reported(bench, binaries / 'mainstay')
        check_a_refused_certificate_is_reported(bench, binaries / 'mainstay')
        check_search_brackets_the_limit()
        check_report_has_tables_and_a_chart(bench.dir, binaries)


if __name__ == '__main__':
    main()
