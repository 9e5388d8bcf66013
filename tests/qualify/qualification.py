"""Runs the steps that qualify one commit as a release, and keeps their results."""
import collections
import dataclasses
import fcntl
import json
import sys
import time

from tests.harness.prepare import CANNOT_RUN, run_or_exit
from tests.harness.steps import Step, run_step

PASSED, FAILED, NOT_RUN = 'passed', 'FAILED', 'not run'
SLOWDOWN = 5  # A step fails if it takes this many times as long as expected, plus BUILD_MINUTES.
BUILD_MINUTES = 60  # Any step may be the first one that has to build Mainstay.


@dataclasses.dataclass
class ReleaseStep:
    command: str  # A shell command that runs in the root of the repository.
    minutes: int  # The expected duration on two cores.


@dataclasses.dataclass
class Result:
    outcome: str = NOT_RUN
    detail: str = 'not started'  # The step's summary, or why it failed or did not run.
    seconds: float | None = None


class Qualification:
    """The results of the dict `steps` for the commit that is checked out in the directory `root`."""

    def __init__(self, root, steps):
        self.root, self.steps = root, steps
        self.commit = self._git('rev-parse', 'HEAD')
        self.directory = root / 'build/qualify' / self.commit[:12]

    def result(self, name):
        path = self.directory / f'{name}.json'
        return Result(**json.loads(path.read_text())) if path.exists() else Result()

    def has_passed(self, name):
        return self.result(name).outcome == PASSED

    def run(self, names, again=False):
        """Runs the named steps in order, and continues after a failure. Without `again`, leaves out those that have passed.

        Exits if the checkout differs from the commit, or if another qualification is running in it.
        """
        self._require_unchanged_checkout()
        self.directory.mkdir(parents=True, exist_ok=True)
        with open(self.directory.with_name('lock'), 'w') as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                sys.exit('tools/dev qualify is already running in this checkout. Use --status to see its results.')
            for name in names:
                if again or not self.has_passed(name):
                    self._run_step(name)

    def table(self):
        """Returns one line for each step, and a last line with the totals."""
        results = {name: self.result(name) for name in self.steps}
        lines = [f'\n{"Step":<15}{"Result":<9}{"Minutes":>7}  Detail']
        for name, result in results.items():
            minutes = '' if result.seconds is None else f'{result.seconds / 60:.1f}'
            lines.append(f'{name:<15}{result.outcome:<9}{minutes:>7}  {result.detail}')
        counts = collections.Counter(result.outcome for result in results.values())
        verdict = 'is qualified' if counts[PASSED] == len(results) else 'is NOT qualified'
        lines.append(f'\nCommit {self.commit[:12]} {verdict}: {counts[PASSED]} passed, {counts[FAILED]} failed, '
                     f'{counts[NOT_RUN]} did not run.')
        return '\n'.join(lines)

    def _run_step(self, name):
        step, log = self.steps[name], self.directory / f'{name}.log'
        shown_log = log.relative_to(self.root)
        print(f'== {name}: about {step.minutes} minutes, with its output in {shown_log}')
        # This result remains if the run is killed, so that an earlier result is not taken for this run's.
        self._save(name, Result(NOT_RUN, 'started, but not finished'))
        began = time.monotonic()
        # With CI set, a test that lacks a tool fails instead of being skipped.
        failure = run_step(Step(['bash', '-c', step.command], self.root, {'CI': 'true'}), log,
                           limit_s=60 * (SLOWDOWN * step.minutes + BUILD_MINUTES))
        seconds = time.monotonic() - began
        self._require_unchanged_checkout()
        last_line = log.read_text(errors='replace').strip().split('\n')[-1].strip()
        if failure is None:
            result = Result(PASSED, last_line[:100], seconds)
        elif failure == f'exit status {CANNOT_RUN}':
            result = Result(NOT_RUN, last_line)
        else:
            result = Result(FAILED, f'{failure}; see {shown_log}', seconds)
        self._save(name, result)
        print(f'   {result.outcome}: {result.detail}')

    def _save(self, name, result):
        partial = self.directory / f'{name}.partial'
        partial.write_text(json.dumps(dataclasses.asdict(result)))
        partial.replace(partial.with_suffix('.json'))

    def _require_unchanged_checkout(self):
        if changes := self._git('status', '--porcelain'):
            sys.exit(f'{changes}\nThe results must belong to a commit. Commit or remove these changes, and run the command again.')
        if self._git('rev-parse', 'HEAD') != self.commit:
            sys.exit('Another commit has been checked out since this command started. Run the command again.')

    def _git(self, *arguments):
        return run_or_exit('git', *arguments, cwd=self.root).rstrip()
