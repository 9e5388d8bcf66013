"""Tests how tools/partial_failures counts results and chooses its exit status."""
import contextlib
import io
import unittest

import report
import run

GOALS = [{'name': 'hidden', 'about': '', 'scenarios': ['a', 'b', 'c']}]


def result(scenario, server, outcome='safe', **fields):
    return {'scenario': scenario, 'server': server, 'outcome': outcome, **fields}


class ReportTest(unittest.TestCase):
    def test_an_unsafe_scenario_misses_its_goal_and_an_inapplicable_one_does_not_count(self):
        results = [result('a', 'etcd', goals={'hidden': False}), result('b', 'etcd', 'not applicable'),
                   result('a', 'mainstay', goals={'hidden': True}), result('b', 'mainstay', 'unsafe'), result('other', 'mainstay')]
        self.assertEqual(report.last_line(results, GOALS),
                         'mainstay: 2 of 3 safe, 1 unsafe, hidden 1 of 2; etcd: 1 of 1 safe, 1 not applicable, hidden 0 of 1')

    def test_only_scenarios_that_ran_on_both_servers_are_compared(self):
        results = [result(name, server, clients=[{'failed_writes': 0, 'failed_reads': failed}]) for name, server, failed in [
            ('a', 'mainstay', 2), ('a', 'etcd', 1), ('b', 'mainstay', 1), ('b', 'etcd', 1), ('c', 'mainstay', 9)]]
        self.assertEqual(report.worse_than_etcd(results), ['a'])

    def test_exit_status(self):
        run.exit_unless_passed([result('a', 'etcd'), result('b', 'etcd', 'not applicable')])
        for outcomes, status in [(['safe', 'unsafe'], 1), (['error'], 1), (['cannot run', 'unsafe'], 1), (['safe', 'cannot run'], 77)]:
            with self.subTest(outcomes), self.assertRaises(SystemExit) as raised, contextlib.redirect_stdout(io.StringIO()):
                run.exit_unless_passed([result('a', 'etcd', outcome, error='no tun') for outcome in outcomes])
            self.assertEqual(raised.exception.code, status)


if __name__ == '__main__':
    unittest.main()
