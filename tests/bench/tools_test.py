#!/usr/bin/env python3
"""Usage: tools_test.py BIN_DIR

Runs every workload of the load generator briefly, and checks how tests/bench/compare updates its tables.
"""
import pathlib
import subprocess
import sys
import tempfile

from servers import ROOT, Bench

ONE = {'connections': 1, 'streams': 1}
WORKLOADS = {
    'put': {'order': 'zipf'}, 'txn': {}, 'get': {}, 'get-serializable': {'rate': 500}, 'list': {'limit': 10}, 'count': {},
    'mixed': {}, 'watch': {'watchers': 10, 'watch_streams': 2}, 'watch-catch-up': {'fill': 0, **ONE}, 'lease-grant': {},
    'lease-keepalive': {}, 'compact': ONE, 'snapshot': ONE, 'defragment': ONE, 'fill': {},
    'page': {'limit': 10, 'noise': 1, 'batch': 7},
}


def check_loads(bench, binary):
    with bench.start(binary) as server:
        for work, flags in WORKLOADS.items():
            # With seconds=0, the compact workload does not repeat its request. Repeated compactions
            # would fail, because nothing writes new revisions in between.
            seconds = 0 if work == 'compact' else 0.1
            result = server.load(**{'work': work, 'seconds': seconds, 'keys': 500, 'connections': 2, 'streams': 5, **flags})
            assert result['requests'] > 0 and result['server_cpu_us'] >= 0, result
            if work.startswith('watch'):
                assert result['events'] >= 500 if work == 'watch-catch-up' else result['events'] > 0, result


def check_table(directory, binaries):
    """Checks that compare replaces a measured row, keeps other known rows and the surrounding text, and drops unknown
    rows.
    """
    page = pathlib.Path(directory) / 'page.md'
    head = '| work | figure | Mainstay | etcd 3.7 | times better (spread) | must be | met |\n|-|-|-|-|-|-|-|\n'
    kept = '| put 256 B, 1 client | per second | 12 | 3 | 4.00 (4.00–4.00) | – | – |\n'
    old = '| point read, linearizable, 10 × 100 | per second | old | – | – | – | – |\n'
    gone = '| no such row | per second | gone | – | – | – | – |\n'
    page.write_text(f'before\n<!-- compare -->\n\n{head}{gone}{old}{kept}\n<!-- end of compare -->\nafter\n'
                    '<!-- compare: loads -->\n<!-- end of compare: loads -->\n')
    subprocess.run([ROOT / 'tests/bench/compare', f'{binaries}/mainstay', '--rows', 'linearizable', '--seconds', '0.2',
                    '--binaries', binaries, '--dir', directory, '--docs', page], check=True, stdout=subprocess.DEVNULL)
    text = page.read_text()
    assert text.startswith('before\n<!-- compare -->\n') and '<!-- end of compare -->\nafter\n' in text, text
    assert 'put 256 B, 1 client' in text and 'old' not in text and 'gone' not in text, text
    # The `compare` script must have written three rows for the measured workload to the results
    # page: two in the first table and one in the second.
    assert text.count('point read, linearizable, 10 × 100') == 3, text


def main():
    binaries = pathlib.Path(sys.argv[1])
    with tempfile.TemporaryDirectory() as directory:
        with Bench(directory, binaries) as bench:
            check_loads(bench, binaries / 'mainstay')
        check_table(directory, binaries)


if __name__ == '__main__':
    main()
