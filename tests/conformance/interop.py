"""Tests Mainstay against a real etcd and the official clients. See docs/internals/interoperability.md.

The command installs what it needs, builds etcd and the other tools from the Go modules that tests/conformance/go.mod
pins, and runs the steps in parallel. A step that skips a test fails. The logs are in build/interop/logs.
"""
import argparse
import concurrent.futures
import contextlib
import dataclasses
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / 'harness/python'))
from harness import ROOT, golang  # noqa: E402
from harness.prepare import build_preset, prepare, run_or_exit  # noqa: E402

CONFORMANCE = ROOT / 'tests/conformance'
OUT = ROOT / 'build/interop'
TOOLS = golang.TOOLS
TARGETS = ['mainstay', 'mainstayctl', 'mainstayutl', 'grpc_test_server', 'transport_etcd_test']
PARALLEL_STEPS = 4  # The steps spend most of their time waiting for timeouts and leases.

GO_COMMANDS = {
    'h2spec': 'github.com/summerwind/h2spec/cmd/h2spec',
    'interop-client': 'google.golang.org/grpc/interop/client',
    'crash': './crash',
}

# These lines mean that a test was skipped, or that a filter selected no test.
SKIPPED = re.compile(r'''
    ^\s*---\ SKIP: | no\ tests\ to\ run              # Go
  | ^\[\ \ SKIPPED\ \] | ^\[=+\]\ 0\ tests           # GoogleTest
  | \(.*\bskipped=\d | ^Ran\ 0\ tests                # Python's unittest
  | ^skipped:                                        # the shell harness and the scripts
  | \b[1-9]\d*\ skipped                              # h2spec
''', re.VERBOSE | re.MULTILINE)


@dataclasses.dataclass
class Step:
    """A command whose exit status and output decide whether the step passes. `directory` is relative to CONFORMANCE."""
    command: list
    directory: str = '.'
    env: dict = dataclasses.field(default_factory=dict)


def define_steps(binaries, seed, full):
    """Returns the steps by name. The slowest come first, so that they start first."""
    mainstay, ctl, etcd = binaries / 'mainstay', binaries / 'mainstayctl', TOOLS / 'etcd'
    crash = [TOOLS / 'crash', '-server', mainstay, '-seed', seed]
    mixed = [*crash, '-other', etcd, '-members', 3]
    # A long election timeout keeps the leader in place on a loaded machine.
    stable_leader = ['-flags', '--heartbeat-interval=200 --election-timeout=2500']
    steps = {
        'mixed': Step([*mixed, *stable_leader, *(['-mixed', 100000] if full else ['-mixed', 8000, '-short'])]),
        'client': Step([TOOLS / 'go.test', '-test.v', '-test.parallel=8'], 'go',
                       {'CONFORMANCE_SERVER': mainstay, 'CONFORMANCE_CTL': ctl, 'CONFORMANCE_FULL': '1' if full else ''}),
        'ctl_compare': Step(['./ctl_compare.sh', TOOLS / 'etcdctl', ctl, etcd, mainstay]),
        'wire': Step(['./wire.sh', binaries / 'grpc_test_server', TOOLS / 'interop-client', TOOLS / 'h2spec', mainstay]),
        'takeover': Step(['./migration', 'single', etcd, binaries]),
        'differential': Step([TOOLS / 'differential.test', '-test.v', '-etcd', etcd, '-mainstay', mainstay,
                              '-seed', seed, '-seeds', 100 if full else 1]),
        'backup': Step([sys.executable, '../integration/backup/etcd_test.py', binaries, '-v'], env={'MAINSTAY_ETCD': etcd}),
        'join': Step([sys.executable, '../integration/operator/join_test.py', binaries, '-v'], env={'MAINSTAY_ETCD': etcd}),
        'split': Step([sys.executable, '../integration/disk/split_test.py', binaries, '-v'], env={'MAINSTAY_ETCD': etcd}),
        'console': Step([sys.executable, 'console_test.py', binaries, '-v'], env={'MAINSTAY_ETCD': etcd}),
        'kill': Step([*crash, '-rounds', 500 if full else 20]),
        'transport': Step([binaries / 'transport_etcd_test'], env={'MAINSTAY_ETCD_BIN': TOOLS}),
        'snapshot': Step(['./snapshot.sh', mainstay, TOOLS]),
        'protobuf': Step([TOOLS / 'wire.test', '-test.v'], 'go/wire'),
        'checker': Step([TOOLS / 'crash.test', '-test.v'], 'crash'),
        'runner': Step([sys.executable, 'interop_test.py', '-v']),
    }
    if full:
        steps |= {
            'mixed_faults': Step([*mixed, '-rounds', 100, '-flags', '--snapshot-count=500 --snapshot-catchup-entries=100']),
            'members': Step(['./members.sh', mainstay, TOOLS]),
            'rolling': Step(['./migration', 'rolling', etcd, binaries, 100]),
            'live': Step(['./migration', 'live', etcd, binaries, 'MigrateTest']),
        }
    return steps


def build_go_tools():
    golang.build_etcd()
    for name, package in GO_COMMANDS.items():
        golang.build(CONFORMANCE, package, TOOLS / name)
    golang.build_tests(CONFORMANCE, './...', f'{TOOLS}/')


def seed_of_commit():
    """Returns a seed that is derived from the current commit, or 1 outside a Git checkout."""
    if not (ROOT / '.git').exists():
        return 1
    return int(run_or_exit('git', 'rev-parse', 'HEAD', cwd=ROOT)[:8], 16)


def run_step(step, log_path, limit_s, interrupted):
    """Runs the step and kills all processes that it leaves behind. Returns why it failed, or None if it passed.

    The step ends early once the threading.Event `interrupted` is set. Its temporary files are kept only if it fails.
    """
    work = tempfile.mkdtemp(prefix='interop-')
    env = {name: str(value) for name, value in (step.env | {'TMPDIR': work, 'PYTHONDONTWRITEBYTECODE': 1}).items()}
    command, deadline = list(map(str, step.command)), time.monotonic() + limit_s
    with open(log_path, 'w') as log:
        print('$', shlex.join([*(f'{name}={value}' for name, value in step.env.items()), *command]), file=log, flush=True)
        process = subprocess.Popen(command, cwd=CONFORMANCE / step.directory, env=os.environ | env, start_new_session=True,
                                   stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    while process.poll() is None and time.monotonic() < deadline and not interrupted.wait(0.2):
        pass
    status = process.poll()
    # Kill the step's whole session, because commands such as `timeout` create process groups of their own.
    subprocess.run(['pkill', '-KILL', '--session', str(process.pid)])
    process.wait()
    if status is None:
        failure = f'did not finish within {limit_s} s'
    elif status != 0:
        failure = f'exit status {status}'
    else:
        failure = 'a test was skipped' if SKIPPED.search(log_path.read_text(errors='replace')) else None
    if failure is None or interrupted.is_set():
        shutil.rmtree(work)
    with contextlib.suppress(OSError):
        os.rmdir(work)  # This fails if the step has left files.
    return failure


def run_steps(steps, limit_s):
    """Runs the steps in parallel, and prints each result and the logs of the failed steps. Returns the number of failures."""
    interrupted = threading.Event()

    def run(name):
        began = time.monotonic()
        failure = run_step(steps[name], OUT / f'logs/{name}.log', limit_s, interrupted)
        return name, failure, time.monotonic() - began
    failed, pool = [], concurrent.futures.ThreadPoolExecutor(PARALLEL_STEPS)
    try:
        for future in concurrent.futures.as_completed([pool.submit(run, name) for name in steps]):
            name, failure, seconds = future.result()
            print(f'{name:<14}{seconds:5.0f} s  {f"FAILED: {failure}" if failure else "passed"}')
            if failure:
                failed.append(name)
    finally:
        interrupted.set()
        pool.shutdown(cancel_futures=True)
    for name in failed:
        print(f'\n== the log of {name}\n' + (OUT / f'logs/{name}.log').read_text(errors='replace'))
    return len(failed)


def main():
    parser = argparse.ArgumentParser(prog='tools/interop', description=__doc__)
    parser.add_argument('--bin', metavar='DIR', type=pathlib.Path, help='use these binaries, and do not build build/release')
    parser.add_argument('--full', action='store_true', help='run the long variants and the additional steps')
    parser.add_argument('--seed', type=int, help='the seed of the random tests (default: derived from the commit)')
    parser.add_argument('steps', metavar='STEP', nargs='*', help='the steps to run (default: all)')
    args = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit('terminated'))
    binaries = (args.bin or ROOT / 'build/release/bin').resolve()
    seed = seed_of_commit() if args.seed is None else args.seed
    steps = define_steps(binaries, seed, args.full)
    if unknown := set(args.steps) - set(steps):
        parser.error(f'unknown step {min(unknown)}; the steps are: {" ".join(steps)}')
    steps = {name: step for name, step in steps.items() if name in args.steps or not args.steps}
    (OUT / 'logs').mkdir(parents=True, exist_ok=True)
    if not args.bin:
        prepare('building Mainstay', lambda: build_preset('release', *TARGETS))
    if missing := [target for target in TARGETS if not (binaries / target).exists()]:
        sys.exit(f'{binaries} lacks these binaries: {" ".join(missing)}')
    prepare('building etcd and the Go tests', build_go_tools)
    print(f'== running {len(steps)} steps with --seed {seed}')
    failed = run_steps(steps, limit_s=7200 if args.full else 900)
    print(f'{len(steps) - failed} passed, {failed} failed')
    sys.exit(1 if failed else 0)


if __name__ == '__main__':
    main()
