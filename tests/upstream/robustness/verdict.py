"""Decides what one run of etcd's robustness suite has shown.

The suite's exit status is not enough. It is also 0 if the suite skipped a scenario or a check, or
could not read a WAL.
"""

import enum
import re

from tests.harness.failpoints import DAMAGE

CHECKS = ('Linearization success', 'Watch validation success', 'Serializable validation success')
# An error of the test. The suite's log lines have the same form, but come from other files.
ERROR = re.compile(r'^ +(?:\w+_test|traffic)\.go:\d+: (.*(?:\n {8}.*)*)', re.M)
OTHER_PROBLEM = re.compile(r'^panic: .*|Error Trace:.*|Failed to read WAL.*', re.M)
TOO_LITTLE_TRAFFIC = 'Requiring minimal'
VIOLATION = 'linearization: Failure: illegal'


class Verdict(enum.Enum):
    PASSED = 'passed'
    FAILED = 'FAILED'
    # Nothing was wrong, but there was less traffic than the suite requires.
    TOO_SLOW = 'no verdict'


def judge(status, log, planted=False, is_etcd=False):
    """Returns the Verdict on a run and a line that explains it.

    If `planted` is true, the run must find a violation.
    """
    errors = [' '.join(error.split()) for error in ERROR.findall(log)]
    if planted and VIOLATION in errors:
        return Verdict.PASSED, 'the linearizability check found the planted violation'
    slow = [error for error in errors if error.startswith(TOO_LITTLE_TRAFFIC)]
    problems = [error for error in errors if error not in slow] + OTHER_PROBLEM.findall(log)
    if not is_etcd:
        # Mainstay repairs a damaged or diverged store by itself, which could hide the damage from
        # the suite.
        problems += [found[0] for found in DAMAGE.finditer(log)]
    problems += [f'the log lacks "{check}"' for check in CHECKS if f'\t{check}\t' not in log]
    if problems:
        return Verdict.FAILED, problems[0][:400]
    if slow:
        return Verdict.TOO_SLOW, slow[0]
    if status != 0:
        return Verdict.FAILED, f'the suite exited with status {status}'
    if planted:
        return Verdict.FAILED, 'the suite did not find the planted violation'
    fault = re.search(r'^fault: (.*)', log, re.M)[1]
    successes, failures = re.search(
        r'Reporting complete traffic\t\{"successes": (\d+), "failures": (\d+)', log
    ).groups()
    return Verdict.PASSED, f'{fault}, {successes} successful and {failures} failed requests'
