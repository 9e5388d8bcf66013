"""Runs the storage tests of Kubernetes' API server against Mainstay. See docs/dev/tests.md.

The tests come unchanged from the module k8s.io/apiserver, which go.mod pins. The logs are in
build/storage_tests.
"""

import argparse
import collections
import concurrent.futures
import pathlib
import re
import sys
import threading

from tests.harness import ROOT, golang
from tests.harness.prepare import build_preset, prepare
from tests.harness.steps import Step, exit_on_sigterm, run_step, select_steps

HERE = pathlib.Path(__file__).resolve().parent
OUT = ROOT / 'build/storage_tests'
LIMIT_S = 1800  # The time limit of one test binary.
PACKAGES = {
    path.split('/')[-1]: f'k8s.io/apiserver/pkg/{path}'
    for path in (
        'storage/etcd3',
        'storage/cacher',
        'storage/cacher/delegator',
        'storage/storagebackend/factory',
        'registry/generic/registry',
    )
}

# This test of the package `delegator` expects the cache to stay at the revision of the last
# consistent read. Follow-up notifications move the cache to a newer revision, so the test runs
# without them.
NEEDS_IDLE_CACHE = '^TestLists$/./^ConsistentList$'
NO_FOLLOW_UPS = '--watch-follow-up-notifications=false'

# The subtests that skip themselves with every server. The page lists the reasons. Any other skip
# fails the command.
SKIPPED_UPSTREAM = [
    r'TestWatch/WatchResync/compact=0/.*sendInitialEvents=true,_RV=beforeResync',
    (
        r'TestLists/ListFromCacheSnapshot=\w+/List/'
        r'test_List_with_limit_at_resource_version_0(_match=NotOlderThan)?'
    ),
]
# The tests that allow the server only a fixed time, so that they also fail against etcd on a busy
# machine. Each of them gets up to ATTEMPTS attempts.
TIMED = {
    'etcd3': ['TestCompact'],
}
ATTEMPTS = 5
# This test of `cacher` uses a mock instead of a server. On a busy machine it can see its cache
# ready for a moment, and then panics. It runs by itself, so that it cannot end the other tests.
RACES_WITHOUT_SERVER = '^TestWatchNotHangingOnStartupFailure$'

interrupted = threading.Event()  # Ends the running tests when the command exits.


class Suite:
    """The compiled tests of one package, and the server that they start."""

    def __init__(self, name, server):
        self.name, self.server = name, server
        self.binary = golang.build_tests(HERE, PACKAGES[name], OUT / f'{name}.test')
        # The tests open files by paths that are relative to their package.
        self.directory = golang.go(HERE, 'list', '-f', '{{.Dir}}', PACKAGES[name]).strip()

    def run(self, label, *test_flags, server_flags=''):
        """Runs the tests once.

        Returns the log's path, and PASS, FAIL or SKIP for the name of each test and subtest.
        """
        log = OUT / f'{self.name}{label}.log'
        failure = run_step(
            Step(
                [self.binary, '-test.v', '-test.parallel=8', *test_flags],
                self.directory,
                {'STORAGE_TEST_SERVER': self.server, 'STORAGE_TEST_FLAGS': server_flags},
            ),
            log,
            LIMIT_S,
            interrupted,
        )
        text = log.read_text(errors='replace')
        results = {
            name: result
            for result, name in re.findall(r'^\s*--- (PASS|FAIL|SKIP): (\S+)', text, re.MULTILINE)
        }
        # A binary that panics or hangs does not reach its last line, and leaves tests without a
        # result.
        has_last_line = re.search(r'^(PASS|FAIL)$', text, re.MULTILINE)
        exited_with_error = (failure or '').startswith('exit')
        has_failed_test = 'FAIL' in results.values()
        if not has_last_line or exited_with_error != has_failed_test:
            sys.exit(
                f'{text[-4000:]}\nThe tests of {self.name} ended abnormally ({failure}). '
                f'The log is {log}.'
            )
        return log, results

    def check(self, label, *test_flags, server_flags=''):
        """Runs the tests and prints each problem.

        Returns the result of each test and subtest, as run() does.
        """
        log, results = self.run(label, *test_flags, server_flags=server_flags)
        for name in TIMED.get(self.name, ()):
            for attempt in range(2, ATTEMPTS + 1):
                if results.get(name) == 'FAIL':
                    print(
                        f'{name} has a time limit and failed. '
                        f'Attempt {attempt} of {ATTEMPTS} follows.'
                    )
                    results |= self.run(
                        f'-{name}', f'-test.run=^{name}$', server_flags=server_flags
                    )[1]
        for name, result in results.items():
            may_skip = any(re.fullmatch(pattern, name) for pattern in SKIPPED_UPSTREAM)
            if result == 'SKIP' and not may_skip:
                results[name] = 'FAIL'
            if results[name] == 'FAIL':
                print(f'--- {result}: {name}; see {log}')
        return results

    def check_racing_test(self):
        """Like check(), for RACES_WITHOUT_SERVER. Exits if it panics in each of ATTEMPTS runs."""
        for attempt in range(1, ATTEMPTS + 1):
            try:
                return self.check(f'-race-{attempt}', f'-test.run={RACES_WITHOUT_SERVER}')
            except SystemExit:
                if attempt == ATTEMPTS or interrupted.is_set():
                    raise
                print(f'{RACES_WITHOUT_SERVER} ended abnormally; trying it again')

    def check_that_the_cache_is_only_fresher(self):
        """Runs NEEDS_IDLE_CACHE with follow-up notifications.

        Exits if it fails for any reason but a newer revision.
        """
        log, results = self.run('-follow-ups', f'-test.run={NEEDS_IDLE_CACHE}')
        text = log.read_text(errors='replace')
        failed = [
            name
            for name, result in results.items()
            if result == 'FAIL' and '/ConsistentList/' in name
        ]
        revisions = [
            (int(expected), int(actual))
            for expected, actual in re.findall(r'expected: (\d+)\s+actual +: (\d+)', text)
        ]
        # The test writes up to twice between the read that it takes the expected revision from and
        # this list.
        only_newer_revisions = len(failed) == len(revisions) and all(
            actual - expected in (1, 2) for expected, actual in revisions
        )
        only_known_subtest = all(
            name.endswith('/Non-consistent_request_after_consistent_read') for name in failed
        )
        failed_elsewhere = 'FAIL' in results.values() and not failed
        if not only_newer_revisions or not only_known_subtest or failed_elsewhere:
            sys.exit(
                f'{text[-4000:]}\nWith follow-up notifications, ConsistentList fails in a new way. '
                f'The log is {log}.'
            )
        print(
            'Lists in ConsistentList that follow-up notifications moved to a newer revision: '
            f'{len(failed)}'
        )


def check_package(suite, args):
    """Runs the selected tests of one package. Returns the result of each test and subtest."""
    if suite.name == 'cacher' and not args.run:
        return suite.check('', f'-test.skip={RACES_WITHOUT_SERVER}') | suite.check_racing_test()
    if args.run or args.etcd or suite.name != 'delegator':
        return suite.check('', f'-test.run={args.run or ""}')
    results = suite.check('', f'-test.skip={NEEDS_IDLE_CACHE}')
    idle = suite.check(
        '-no-follow-ups', f'-test.run={NEEDS_IDLE_CACHE}', server_flags=NO_FOLLOW_UPS
    )
    if not any('/ConsistentList/' in name for name in idle):
        sys.exit(f'No test matches {NEEDS_IDLE_CACHE} any more. Remove this special case.')
    suite.check_that_the_cache_is_only_fresher()
    return results | {name: result for name, result in idle.items() if results.get(name) != 'FAIL'}


def check_packages(suites, args):
    """Tests the packages at the same time, because their tests mostly wait.

    Returns a list of (name, result) pairs.
    """
    results = []
    with concurrent.futures.ThreadPoolExecutor(len(suites)) as pool:
        try:
            outcomes = pool.map(lambda suite: check_package(suite, args), suites)
            for suite, found in zip(suites, outcomes, strict=True):
                print(f'{suite.name}: {summarize(found.items())}')
                results += found.items()
        finally:
            interrupted.set()
    return results


def summarize(results):
    """Describes a list of (name, result) pairs."""
    tests = collections.Counter(result for name, result in results if '/' not in name)
    subtests = collections.Counter(result for name, result in results if '/' in name)
    return (
        f'{tests["PASS"]} of {tests.total()} tests passed, '
        f'with {subtests["PASS"]} of {subtests.total()} subtests; '
        f'upstream skips {tests["SKIP"] + subtests["SKIP"]}'
    )


def main():
    parser = argparse.ArgumentParser(prog='tools/dev storage_tests', description=__doc__)
    server = parser.add_mutually_exclusive_group()
    server.add_argument(
        '--bin',
        metavar='DIR',
        type=pathlib.Path,
        help='use these binaries, and do not build build/release',
    )
    server.add_argument(
        '--etcd', action='store_true', help='test etcd instead of Mainstay, for comparison'
    )
    parser.add_argument(
        '--run',
        metavar='REGEX',
        help='run only the matching tests, as `go test -run` does, with default flags',
    )
    parser.add_argument(
        'packages',
        metavar='PACKAGE',
        nargs='*',
        help=f'any of {", ".join(PACKAGES)} (default: all)',
    )
    args = parser.parse_args()
    exit_on_sigterm()
    names = select_steps(PACKAGES, args.packages, parser)
    if args.etcd:
        binary = prepare('building etcd', golang.build_etcd) / 'etcd'
    else:
        directory = args.bin or prepare(
            'building Mainstay', lambda: build_preset('release', 'mainstay')
        )
        binary = directory.resolve() / 'mainstay'
    OUT.mkdir(parents=True, exist_ok=True)
    suites = prepare("building Kubernetes' tests", lambda: [Suite(name, binary) for name in names])
    results = prepare('testing', lambda: check_packages(suites, args))
    passed = bool(results) and all(result != 'FAIL' for _, result in results)
    print(summarize(results))
    sys.exit(0 if passed else 1)


if __name__ == '__main__':
    main()
