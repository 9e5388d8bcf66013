#!/usr/bin/env python3
"""tools_test.py BIN_DIR: every work of the load generator for a moment, and the tables that compare keeps."""
import pathlib
import subprocess
import sys
import tempfile

sys.dont_write_bytecode = True
from servers import ROOT, Bench  # noqa: E402

ONE = {'connections': 1, 'streams': 1}
WORKS = {
    'put': {'order': 'zipf'}, 'txn': {}, 'get': {}, 'get-serializable': {'rate': 500}, 'list': {'limit': 10}, 'count': {},
    'mixed': {}, 'watch': {'watchers': 10, 'watch_streams': 2}, 'watch-catch-up': {'fill': 0, **ONE}, 'lease-grant': {},
    'lease-keepalive': {}, 'compact': ONE, 'snapshot': ONE, 'defragment': ONE, 'fill': {},
    'page': {'limit': 10, 'noise': 1, 'batch': 7},
}


def check_loads(bench, binary):
    with bench.start(binary) as server:
        for work, flags in WORKS.items():
            # A compaction needs a new revision each time: one is enough.
            seconds = 0 if work == 'compact' else 0.1
            result = server.load(**{'work': work, 'seconds': seconds, 'keys': 500, 'connections': 2, 'streams': 5, **flags})
            assert result['requests'] > 0 and result['server_cpu_us'] >= 0, result
            if work.startswith('watch'):
                assert result['events'] >= 500 if work == 'watch-catch-up' else result['events'] > 0, result


def check_table(folder, binaries):
    """A row that ran is replaced, one that did not stays, one that is no more goes, the text around stays."""
    page = pathlib.Path(folder) / 'page.md'
    head = '| work | figure | Mainstay | etcd 3.7 | times better (spread) | must be | met |\n|-|-|-|-|-|-|-|\n'
    kept = '| put 256 B, 1 client | per second | 12 | 3 | 4.00 (4.00–4.00) | – | – |\n'
    old = '| point read, serializable, 10 × 100 | per second | old | – | – | – | – |\n'
    gone = '| no such row | per second | gone | – | – | – | – |\n'
    page.write_text(f'before\n<!-- compare -->\n\n{head}{gone}{old}{kept}\n<!-- end of compare -->\nafter\n'
                    '<!-- compare: loads -->\n<!-- end of compare: loads -->\n')
    subprocess.run([ROOT / 'tests/bench/compare', f'{binaries}/mainstay', '--rows', 'serializable', '--seconds', '0.2',
                    '--binaries', binaries, '--dir', folder, '--docs', page], check=True, stdout=subprocess.DEVNULL)
    text = page.read_text()
    assert text.startswith('before\n<!-- compare -->\n') and '<!-- end of compare -->\nafter\n' in text, text
    assert 'put 256 B, 1 client' in text and 'old' not in text and 'gone' not in text, text
    assert text.count('point read, serializable, 10 × 100') == 3, text  # two figures, one load
    assert '4.00' in page.with_suffix('.svg').read_text()


def main():
    binaries = pathlib.Path(sys.argv[1])
    with tempfile.TemporaryDirectory() as folder:
        with Bench(folder, binaries) as bench:
            check_loads(bench, binaries / 'mainstay')
        check_table(folder, binaries)


if __name__ == '__main__':
    main()
