#!/usr/bin/env python3
"""Usage: floor_test.py BIN_DIR

Checks that each variant of the floor program completes all of its writes and leaves no files behind.
"""
import json
import os
import pathlib
import subprocess
import sys
import tempfile


def main():
    binaries = pathlib.Path(sys.argv[1])
    # The build directory is used because /tmp may be a tmpfs, which can lack direct I/O.
    with tempfile.TemporaryDirectory(dir=binaries.parent) as directory:
        def floor(*flags):
            return subprocess.run([binaries / 'floor', f'--dir={directory}', *flags], capture_output=True, text=True)

        # The last variant sends so fast that messages span TLS records and the log wraps around.
        for rate, flag in (200, '--to=all'), (200, '--to=leader'), (200, '--sync=fdatasync'), (80000, '--sync=none'):
            run = floor(f'--rate={rate}', '--seconds=0.125', flag)
            assert run.returncode == 0, run
            result = json.loads(run.stdout)
            assert result['writes'] == rate // 8 and result['events'] == rate // 4, result
            assert result['cpu_us_per_write'] > 0, result
        assert not os.listdir(directory)
        assert floor('--rate=0').returncode == 2
        assert 'create a file in /no/such' in floor('--dir=/no/such').stderr


if __name__ == '__main__':
    main()
