"""Tests that a run of the robustness suite passes only if every check has succeeded."""

import unittest

from tests.upstream.robustness.verdict import CHECKS, Verdict, judge


def logged(message, fields='{}'):
    return f'    logger.go:146: 2026-01-01T00:00:00.000Z\tINFO\t{message}\t{fields}\n'


GOOD = (
    'fault: Kill\n'
    + logged('Reporting complete traffic', '{"successes": 900, "failures": 9}')
    + ''.join(map(logged, CHECKS))
)
SLOW = '    traffic.go:1: Requiring minimal 100 qps\n'
ILLEGAL = '    main_test.go:1: linearization: Failure: illegal\n'
UNFINISHED = '    main_test.go:1: linearization: Timeout\n'


class VerdictTest(unittest.TestCase):
    def test_a_complete_run_passes(self):
        verdict, detail = judge(0, GOOD)
        self.assertIs(verdict, Verdict.PASSED)
        self.assertEqual(detail, 'Kill, 900 successful and 9 failed requests')
        self.assertIs(judge(1, GOOD)[0], Verdict.FAILED)

    def test_a_skipped_check_fails(self):
        for check in CHECKS:
            self.assertIs(judge(0, GOOD.replace(check, 'Skipping'))[0], Verdict.FAILED, check)

    def test_too_little_traffic_is_no_verdict_and_excuses_nothing(self):
        self.assertIs(judge(1, GOOD + SLOW)[0], Verdict.TOO_SLOW)
        for problem in (
            ILLEGAL,
            UNFINISHED,
            '    main_test.go:1: hash mismatch\n',
            'panic: test timed out\n',
            logged('Failed to read WAL'),
            'member: {"msg":"the store is faulty"}\n',
        ):
            self.assertIs(judge(1, GOOD + SLOW + problem)[0], Verdict.FAILED, problem)

    def test_only_a_violation_finds_the_planted_fault(self):
        self.assertIs(judge(1, ILLEGAL, planted=True)[0], Verdict.PASSED)
        self.assertIs(judge(1, UNFINISHED, planted=True)[0], Verdict.FAILED)
        self.assertIs(judge(0, GOOD, planted=True)[0], Verdict.FAILED)


if __name__ == '__main__':
    unittest.main()
