"""Measures Mainstay beside etcd in about 45 minutes, and writes the figures of docs/benchmarks.md
and the README's chart.

Each measured part replaces that part in the results file. The exit status is 1 if a selected part
has a failure.
"""

import argparse
import contextlib
import functools
import json
import os
import pathlib
import shutil
import signal
import sys
import time
import traceback

from tests.bench.servers import Bench, common_options, is_mainstay, machine, say, version_of
from tests.harness import ROOT, golang
from tests.harness.prepare import build_preset, prepare, run_or_exit

from . import cluster, floods, gets, growth, interfaces, pages, reads, slow_disks, tool_rows, writes
from .candidate import Candidate
from .figures import ETCD, KILLED, OURS

PARTS = {
    'kubernetes': writes.KUBERNETES,
    'throughput': [writes.small_requests, writes.three_members, writes.large_values],
    'lists': reads.LISTS,
    'large': [reads.large_store, reads.defragmentation],
    'apiserver': [reads.api_server_start],
    'gets': gets.TRIALS,
    'floods': floods.BESIDE_QUIET_CLIENT,
    'container': floods.IN_CONTAINER,
    'idle': [cluster.idle],
    'failover': cluster.FAILOVERS,
    'slow_disks': slow_disks.TRIALS,
    'interfaces': interfaces.TRIALS,
    'growth': [growth.trial],
}
TRIAL_SECONDS_MAX = 300
PACKAGED = ROOT / 'build/benchmarks/packaged'  # The unpacked archive.


@contextlib.contextmanager
def time_limit(seconds):
    def expire(*_):
        raise RuntimeError(f'the trial did not end within {seconds:.0f} seconds')

    signal.signal(signal.SIGALRM, expire)
    signal.alarm(int(seconds))
    try:
        yield
    finally:
        signal.alarm(0)


def run_trial(trial, candidate, part):
    """Runs a trial once, and adds its figures or its failure to the results `part`."""
    try:
        with time_limit(TRIAL_SECONDS_MAX * max(1, candidate.options.scale)):
            for load, figures in trial(candidate):
                say(f'  {time.strftime("%X")} {candidate.name}: {load}')
                for figure, value in figures.items():
                    by_server = part['loads'].setdefault(load, {}).setdefault(figure, {})
                    runs = by_server.setdefault(candidate.name, [])
                    runs.append(value if value == KILLED else float(f'{value:.4g}'))
                if candidate.name == OURS and KILLED in figures.values():
                    part['failures'].append([OURS, f'{load}: the member was killed'])
    except Exception as error:
        traceback.print_exc()
        part['failures'].append(
            [candidate.name, f'{type(error).__name__}: {error}'.splitlines()[0]]
        )


def build_of(binary):
    """Returns the name of the build that a Mainstay server comes from, for the results."""
    builds = {PACKAGED: 'packaged', ROOT / 'build/release': 'ordinary'}
    names = {(path / 'bin/mainstay').resolve(): name for path, name in builds.items()}
    return names.get(binary.resolve(), 'custom')


def measure_part(trials, bench, servers, options):
    """Runs each trial on all servers in turn, and returns the part's results.

    The order is reversed after each run.
    """
    part = {
        'date': time.strftime('%F'),
        'machine': machine(),
        'runs': options.runs,
        'scale': options.scale,
        'versions': {name: version_of(binary) for name, binary in servers.items()},
        'build': build_of(servers[OURS]),
        'failures': [],
        'loads': {},
    }
    for trial in trials:
        with contextlib.ExitStack() as cleanups:
            candidates = [
                Candidate(name, binary, bench, options, cleanups)
                for name, binary in servers.items()
            ]
            for _ in range(options.runs):
                for candidate in candidates:
                    run_trial(trial, candidate, part)
                candidates.reverse()
    return part


def measure_named_part(name, bench, servers, options):
    if name != 'growth':
        return measure_part(PARTS[name], bench, servers, options)
    part = measure_part(PARTS[name], bench, {OURS: servers[OURS]}, options)
    part['failures'] += growth.failures(part)
    return part


def unpack_server(packages, directory):
    """Replaces `directory` with the content of Mainstay's archive in `packages`.

    Returns the path of the server.
    """
    (archive,) = packages.glob('mainstay-*-linux-*.tar.gz')
    if directory.exists():
        shutil.rmtree(directory)
    directory.mkdir(parents=True)
    run_or_exit('tar', '-xf', archive, '-C', directory, '--strip-components=1')
    return directory / 'bin/mainstay'


def build_go_program(package, output):
    """Builds with etcd's release of Go, and optimizes as usual.

    golang.build() turns off inlining, so its binaries would be unfair to measure.
    """
    flags = '-buildvcs=false', '-gcflags=all=-dwarf=false', '-ldflags=-s -w', '-o', output
    prepare(
        f'building {output.name}',
        lambda: golang.go(golang.MODULE, 'build', *flags, package, toolchain=golang.ETCD_TOOLCHAIN),
    )


def find_servers(options):
    """Returns the binaries by name. Builds Mainstay and etcd unless the command line names them.

    The tools of each server are in its directory.
    """
    servers = {OURS: None, ETCD: None}
    servers |= {name: pathlib.Path(path).resolve() for name, path in options.servers}
    if not servers[OURS]:
        run_or_exit(ROOT / 'tools/dev', 'install_dependencies')
        prepare(
            'building the load generators',
            lambda: build_preset('release', 'programs', 'load', 'kubeload', 'library_load'),
        )
        package = ROOT / 'tools/package', '--only', 'archive'
        prepare('packaging Mainstay', lambda: run_or_exit(*package, cwd=ROOT))
        servers[OURS] = unpack_server(ROOT / 'build/package', PACKAGED)
    if not servers[ETCD]:
        servers[ETCD] = ROOT / 'build/benchmarks/etcd'
        for name, package in golang.ETCD_COMMANDS.items():
            build_go_program(package, servers[ETCD].with_name(name))
    if 'interfaces' in options.only and not all(map(is_mainstay, servers.values())):
        build_go_program('./library', tool_rows.GO_DRIVER)
    return servers


def parse_options():
    parser = argparse.ArgumentParser(prog='tools/dev scorecard', description=__doc__)
    parser.add_argument(
        'servers',
        metavar='NAME=BINARY',
        nargs='*',
        type=lambda text: text.split('=', 1),
        help=(
            f'the servers to measure; unless they are named, {ETCD} is built, and {OURS} comes '
            'from tools/package, which replaces build/package'
        ),
    )
    parser.add_argument(
        '--only',
        metavar='PART,...',
        type=lambda text: text.split(','),
        default=list(PARTS),
        help=f'any of {", ".join(PARTS)} (default: all)',
    )
    parser.add_argument(
        '--report', action='store_true', help='measure nothing, and report the saved results'
    )
    parser.add_argument(
        '--results',
        metavar='FILE',
        type=pathlib.Path,
        help='use this results file, and leave the pages unchanged',
    )
    parser.add_argument(
        '--runs', type=int, default=3, help='the number of runs for each server (default: 3)'
    )
    parser.add_argument(
        '--scale', type=float, default=1, help='multiplies sizes and durations; needs --results'
    )
    parser.add_argument(
        '--kube',
        metavar='DIR',
        type=pathlib.Path,
        help='the directory of kube-apiserver (default: install it)',
    )
    parser.add_argument(
        '--newest-kube',
        metavar='DIR',
        type=pathlib.Path,
        help='the same for the part gets, which needs version 1.38 or later (default: build it)',
    )
    common_options(parser)
    options = parser.parse_intermixed_args()
    if unknown := set(options.only) - set(PARTS):
        parser.error(f'unknown part {min(unknown)}; the parts are {", ".join(PARTS)}')
    for server in options.servers:
        if len(server) != 2 or not os.access(server[1], os.X_OK):
            parser.error(f'{"=".join(server)} is not NAME=BINARY with an executable file')
    if options.runs < 1 or options.scale <= 0:
        parser.error('--runs and --scale must be positive')
    if options.scale != 1 and not options.results:
        parser.error('the pages show only full-size results; add --results FILE')
    return options


def main():
    options = parse_options()
    path = options.results or pages.RESULTS
    results = json.loads(path.read_text()) if path.exists() else {}
    if not options.report:
        servers = find_servers(options)
        if 'gets' in options.only and not options.newest_kube:
            options.newest_kube = prepare('building kube-apiserver', gets.build_api_server)
        # A host's OpenSSL settings can select a slower key exchange, and etcd ignores them.
        os.environ['OPENSSL_CONF'] = os.devnull
        path.parent.mkdir(parents=True, exist_ok=True)
        with Bench(options.dir, options.binaries) as bench:
            for name in options.only:
                measure = functools.partial(measure_named_part, name, bench, servers, options)
                results[name] = prepare(name, measure)
                results = {name: results[name] for name in PARTS if name in results}
                pages.save_results(path, results)
    selected = {name: results[name] for name in options.only if name in results}
    print(pages.terminal_report(selected))
    if not options.results:
        for page, text in pages.render(results).items():
            page.write_text(text)
    problems = [f'{name}: not measured' for name in options.only if name not in results]
    problems += [
        f'{name}, {server}: {why}'
        for name, part in selected.items()
        for server, why in part['failures']
    ]
    for problem in dict.fromkeys(problems):
        print('FAILED', problem)
    sys.exit(1 if problems else 0)


if __name__ == '__main__':
    main()
