"""Measures the allocations, locks and system calls of each kind of request, and where its CPU time goes.

Needs perf with permission to set probes (root). The table of physical limits also needs the `micro` benchmark binary.
"""
import argparse
import collections
import contextlib
import json
import pathlib
import re
import subprocess
import time

from tests.bench import report
from tests.bench.servers import SYSCALLS, Bench, common_options, finish, harness, say

LIST = {'work': 'list', 'connections': 4, 'streams': 1}
PATHS = {
    'put 256 B, 10 × 100': {'work': 'put'},
    'put 256 B, 1 client': {'work': 'put', 'connections': 1, 'streams': 1},
    'Kubernetes txn, 10 × 100': {'work': 'txn', 'keys': 20000},
    'point read, 10 × 100': {'work': 'get'},
    'list of 10,000 keys': LIST,
    'page of 500 keys': {**LIST, 'limit': 500},
    'put seen by 100 watchers': {'work': 'watch', 'keys': 1000, 'connections': 4, 'streams': 10, 'watchers': 100, 'watch_streams': 10},
}
GROUP = 'mainstay_bench'
ALLOCATIONS = {'jemalloc': ['malloc', 'calloc', 'realloc', 'aligned_alloc', 'posix_memalign', '_Znwm', '_ZnwmSt11align_val_t']}
LOCKS = {'libc.so': ['pthread_mutex_lock']}

# Each sample counts toward the first pattern that matches. THREADS matches the thread name, and PARTS matches "symbol
# (file)".
THREADS = [('loops', 'loop'), ('raft', 'raft'), ('wal', 'wal'), ('apply', 'apply'), ('watch', 'watch'),
           ('readers', 'read|list'), ('engine', 'rocksdb'), ('others', '')]
PARTS = [('kernel', r'\(\[|\.ko'), ('memory', 'jemalloc'), ('copying', '^__mem(cpy|move|set)'), ('engine', 'rocksdb::'),
         ('HTTP/2', 'nghttp2'), ('Mainstay', 'mainstay::'), ('others', '')]
COUNTS = ['path', 'CPU µs', 'allocations', 'locks', 'system calls']
SHARES = ['path', *(f'{name} %' for name, _ in THREADS)]
KINDS = ['path', *(f'{name} %' for name, _ in PARTS)]
LIMITS = ['physical limit', 'µs']


@contextlib.contextmanager
def probes(pid, functions):
    """Sets a perf probe on each of the given library functions of the process, and yields the names of the perf
    events.
    """
    maps = pathlib.Path(f'/proc/{pid}/maps').read_text()
    events = []
    subprocess.run(['perf', 'probe', '-q', '--del', f'{GROUP}:*'], capture_output=True)  # Left over from an interrupted run.
    try:
        for library, names in functions.items():
            path = re.search(rf'\S*/[^/]*{re.escape(library)}\S*', maps)
            for name in names:
                subprocess.run(['perf', 'probe', '-q', '--no-demangle', '-x', path[0], '--add', f'{GROUP}:{name}={name}'], check=True)
                events.append(f'{GROUP}:{name}')
        yield events
    finally:
        subprocess.run(['perf', 'probe', '-q', '--del', f'{GROUP}:*'], check=True)


def count(server, load):
    """Returns the system calls, allocations and locks per request. Measures each separately, because probes are slow."""
    out = {'syscalls': server.load(count=SYSCALLS, **load)[SYSCALLS]}
    for what, functions in ('allocations', ALLOCATIONS), ('locks', LOCKS):
        with probes(server.pid, functions) as events:
            result = server.load(count=','.join(events), **load)
            out[what] = sum(result[event] for event in events)
    return out


def sample(bench, server, load):
    """Profiles a load. Returns its report, and the number of samples in each thread and in each part of the code."""
    data = bench.dir / 'perf.data'
    running = server.start_load(**load)
    time.sleep(load['seconds'] / 4)  # Profiles only the middle half of the load.
    subprocess.run(['perf', 'record', '-q', '-F', '1999', '-o', data, '-p', str(server.pid), '--', 'sleep',
                    str(load['seconds'] / 2)], check=True)
    result = finish(running)
    text = subprocess.run(['perf', 'script', '-i', data, '-F', 'comm,ip,sym,dso'], check=True, capture_output=True, text=True).stdout
    threads, parts = collections.Counter(), collections.Counter()
    for comm, where in re.findall(r'^\s*(\S+)\s+[0-9a-f]+ (.*)$', text, re.MULTILINE):
        threads[next(name for name, pattern in THREADS if re.match(pattern, comm))] += 1
        parts[next(name for name, pattern in PARTS if re.search(pattern, where))] += 1
    return result, threads, parts


def shares(names, counter):
    return [f'{100 * counter[name] / counter.total():.0f}' for name, _ in names]


def limits(bench):
    """Returns table rows with the physical limits of this machine, which no server can beat."""
    rows = [['write 4 KiB over others, and sync them', report.number(1000 * bench.disk_sync_ms())]]
    micro = harness.binary('micro')
    if not micro.exists():
        say(f'{micro} does not exist, so its limits are skipped')
        return rows
    for name, what in (('WireEcho', 'echo 300 B by gRPC, client and server, CPU'),
                       ('CopyRecords', 'copy a record of 256 B that lies anywhere')):
        ran = subprocess.run([micro, f'--benchmark_filter={name}', '--benchmark_format=json'], check=True, capture_output=True, text=True)
        rows.append([what, report.number(1e6 / json.loads(ran.stdout)['benchmarks'][0]['items_per_second'])])
    return rows


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('mainstay', help='the server binary')
    parser.add_argument('--paths', metavar='REGEX', default='', help='only paths whose name matches')
    parser.add_argument('--seconds', type=float, default=4, help='duration of each load (default: 4)')
    common_options(parser)
    o = parser.parse_args()
    counts, by_thread, by_part = [], [], []
    with Bench(o.dir, o.binaries) as bench:
        for path, flags in PATHS.items():
            if not re.search(o.paths, path):
                continue
            say(path)
            with bench.start(o.mainstay) as server:
                server.load(seconds=1, **flags)  # Warms up and writes the keys.
                load = {**flags, 'fill': 0}
                result, threads, parts = sample(bench, server, {**load, 'seconds': o.seconds})
                counted = count(server, {**load, 'seconds': o.seconds / 4})
            cpu_us = result['server_cpu_us'] * (result['events'] or result['requests']) / result['requests']
            counts.append([path, *map(report.number, [cpu_us, counted['allocations'], counted['locks'], counted['syscalls']])])
            by_thread.append([path, *shares(THREADS, threads)])
            by_part.append([path, *shares(PARTS, parts)])
        bounds = limits(bench)
    for header, rows in (COUNTS, counts), (SHARES, by_thread), (KINDS, by_part), (LIMITS, bounds):
        print(report.table(header, rows) + '\n')


if __name__ == '__main__':
    main()
