"""Usage: MAINSTAY_ETCD=BINARY tests/interop/shadow/__main__.py BIN_DIR [-k PATTERN]...

Tests the shadow beside etcd 3.5, 3.6 or 3.7. It needs user namespaces, and etcdutl beside etcd.
These variables are optional:

  MAINSTAY_SEED       The seed of the random requests and faults.
  MAINSTAY_FULL       If it is not empty, the random tests run longer, and the slow tests run too.
                      One of them waits for more than ten minutes.
  MAINSTAY_NEXT_ETCD  The binary that the rolling upgrade installs. The default is Mainstay.
"""

import concurrent.futures
import sys
import threading
import time
import unittest

from tests.harness import main

from . import (
    backups,
    compacted_deletions,
    credentials,
    distance,
    faults,
    following,
    installers,
    interrupted,
    other_history,
    second_opinion,
    verdict,
)
from .fixture import FULL, SEED

PARALLEL_TESTS = 3  # The tests spend most of their time waiting for the shadow's next poll.


class ParallelSuite(unittest.TestSuite):
    """Runs its tests on several threads, and prints each result at once."""

    def run(self, result):
        def run_one(test):
            began, own = time.monotonic(), unittest.TestResult()
            test.run(own)
            with lock:
                seconds = time.monotonic() - began
                outcome = 'passed' if own.wasSuccessful() else 'FAILED'
                print(f'{seconds:4.0f} s  {outcome}  {test.id()}', file=sys.stderr)
                result.testsRun += own.testsRun
                result.errors += own.errors
                result.failures += own.failures
                result.skipped += own.skipped

        lock = threading.Lock()
        with concurrent.futures.ThreadPoolExecutor(PARALLEL_TESTS) as pool:
            list(pool.map(run_one, self))
        return result


def load_tests(loader, *_):
    """Collects the methods named test_*, and in the full form also those named slow_test_*."""
    suite = ParallelSuite()
    modules = faults, verdict, second_opinion, following, distance, compacted_deletions
    for prefix in ('slow_test_', 'test_') if FULL else ('test_',):
        loader.testMethodPrefix = prefix
        for module in *modules, backups, other_history, interrupted, credentials, installers:
            for tests_of_class in loader.loadTestsFromModule(module):
                suite.addTests(tests_of_class)
    return suite


if __name__ == '__main__':
    print(f'MAINSTAY_SEED={SEED}', flush=True)
    main()
