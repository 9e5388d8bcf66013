"""Runs the steps of a test tier.

Each step is a command with a log and a time limit, and it leaves no process behind.
"""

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

from .prepare import run_or_exit
from .process import ROOT

CLEAN_UP_S = 180  # How long a step may take to remove its namespaces and mounts after SIGTERM.

# These lines mean that a test was skipped, or that a filter selected no test.
SKIPPED = re.compile(
    r"""
    ^\s*---\ SKIP: | no\ tests\ to\ run              # Go
  | ^\[\ \ SKIPPED\ \] | ^\[=+\]\ 0\ tests           # GoogleTest
  | \(.*\bskipped=\d | ^Ran\ 0\ tests                # Python's unittest
  | ^skipped:                                        # the shell harness and the scripts
  | \b[1-9]\d*\ skipped                              # h2spec
""",
    re.VERBOSE | re.MULTILINE,
)


@dataclasses.dataclass
class Step:
    """A command whose exit status and output decide whether the step passes.

    `env` is added to the environment.
    """

    command: list
    directory: pathlib.Path = ROOT / 'tests/conformance'
    env: dict = dataclasses.field(default_factory=dict)


def python(module, *arguments):
    """Returns the command that runs a Python module, such as 'tests.upgrade.data_test'."""
    return [sys.executable, '-m', module, *arguments]


def exit_on_sigterm():
    """Makes SIGTERM raise SystemExit, so that the running steps are ended.

    Also flushes the output after each line.
    """
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit('terminated'))


def seed_of_commit():
    """Returns a seed that is derived from the current commit, or 1 outside a Git checkout."""
    if not (ROOT / '.git').exists():
        return 1
    return int(run_or_exit('git', 'rev-parse', 'HEAD', cwd=ROOT)[:8], 16)


def select_steps(steps, names, parser):
    """Returns the named entries of the dict `steps`, or all if `names` is empty.

    Reports an unknown name to `parser`.
    """
    if unknown := set(names) - set(steps):
        parser.error(f'unknown step {min(unknown)}; the steps are: {" ".join(steps)}')
    return {name: step for name, step in steps.items() if name in names or not names}


def _end_session(process):
    """Lets the process clean up if it still runs, and then kills everything that it has started."""
    # Signal the whole session, because commands such as `timeout` create process groups of their
    # own.
    if process.poll() is None:
        subprocess.run(['pkill', '-TERM', '--session', str(process.pid)])
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(CLEAN_UP_S)
    subprocess.run(['pkill', '-KILL', '--session', str(process.pid)])
    process.wait()


def run_step(step, log_path, limit_s, interrupted=None):
    """Runs the step and kills all processes that it leaves behind.

    Returns why it failed, or None if it passed.

    The step ends early once the threading.Event `interrupted` is set. Its temporary files are kept
    only if it fails.
    """
    interrupted = interrupted or threading.Event()
    work = tempfile.mkdtemp(prefix='step-')
    os.chmod(work, 0o711)  # Some tests run a program as another user.
    env = {
        name: str(value)
        for name, value in (step.env | {'TMPDIR': work, 'PYTHONDONTWRITEBYTECODE': 1}).items()
    }
    command, deadline = list(map(str, step.command)), time.monotonic() + limit_s
    with open(log_path, 'w') as log:
        settings = [f'{name}={value}' for name, value in step.env.items()]
        print('$', shlex.join([*settings, *command]), file=log, flush=True)
        process = subprocess.Popen(
            command,
            cwd=step.directory,
            env=os.environ | env,
            start_new_session=True,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
        )
    try:
        while process.poll() is None and time.monotonic() < deadline and not interrupted.wait(0.2):
            pass
        status = process.poll()
    finally:
        _end_session(process)
    if status is None:
        failure = f'did not finish within {limit_s} s'
    elif status != 0:
        failure = f'exit status {status}'
    elif SKIPPED.search(log_path.read_text(errors='replace')):
        failure = 'a test was skipped'
    else:
        failure = None
    if failure is None or interrupted.is_set():
        shutil.rmtree(work)
    with contextlib.suppress(OSError):
        os.rmdir(work)  # This fails if the step has left files.
    return failure


def run_steps(steps, logs, limit_s, parallel):
    """Runs the dict `steps`, `parallel` at a time, with their logs in the directory `logs`.

    Returns the number of failures.

    Prints each result, and then the logs of the failed steps.
    """
    interrupted = threading.Event()
    logs.mkdir(parents=True, exist_ok=True)

    def run(name):
        began = time.monotonic()
        failure = run_step(steps[name], logs / f'{name}.log', limit_s, interrupted)
        return name, failure, time.monotonic() - began

    failed, pool = [], concurrent.futures.ThreadPoolExecutor(parallel)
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
        print(f'\n== the log of {name}\n' + (logs / f'{name}.log').read_text(errors='replace'))
    return len(failed)
