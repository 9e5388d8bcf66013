"""Tests how tools/dev partial_failures counts results and chooses its exit status."""

import contextlib
import io
import pathlib
import types
import unittest
import unittest.mock

from tests.partial_failures import page, report, run

GOALS = [{'name': 'hidden', 'about': '', 'scenarios': ['a', 'b', 'c']}]


def result(scenario, server, outcome='safe', **fields):
    return {'scenario': scenario, 'server': server, 'outcome': outcome, **fields}


class ReportTest(unittest.TestCase):
    def test_an_unsafe_scenario_misses_its_goal_and_an_inapplicable_one_does_not_count(self):
        results = [
            result('a', 'etcd', goals={'hidden': False}),
            result('b', 'etcd', 'not applicable'),
            result('a', 'mainstay', goals={'hidden': True}),
            result('b', 'mainstay', 'unsafe'),
            result('other', 'mainstay'),
        ]
        self.assertEqual(
            report.last_line(results, GOALS),
            'mainstay: 2 of 3 safe, 1 unsafe, hidden 1 of 2; '
            'etcd: 1 of 1 safe, 1 not applicable, hidden 0 of 1',
        )

    def test_only_scenarios_that_ran_on_both_servers_are_compared(self):
        results = [
            result(name, server, clients=[{'failed_writes': 0, 'failed_reads': failed}])
            for name, server, failed in [
                ('a', 'mainstay', 2),
                ('a', 'etcd', 1),
                ('b', 'mainstay', 1),
                ('b', 'etcd', 1),
                ('c', 'mainstay', 9),
            ]
        ]
        self.assertEqual(report.worse_than_etcd(results), ['a'])

    def test_only_the_misses_of_mainstay_fail_the_command(self):
        results = [
            result(
                name,
                server,
                goals={'contained': met},
                clients=[{'failed_writes': failed, 'failed_reads': 0}],
            )
            for name, server, met, failed in [
                ('a', 'mainstay', False, 16),
                ('a', 'etcd', False, 50),
                ('b', 'mainstay', True, 3),
                ('b', 'etcd', True, 0),
                ('c', 'mainstay', True, 3),
                ('c', 'etcd', False, 50),
            ]
        ]
        misses = report.misses(results)
        self.assertEqual(misses, ['a: the goal contained', 'b: more requests failed than on etcd'])
        self.assertFalse(run.has_passed(results, misses))

    def test_only_a_disturbed_miss_is_repeated_and_only_once(self):
        for enforce, met, stall, runs in [
            (True, False, 1, 2),
            (True, False, 0.1, 1),
            (True, True, 1, 1),
            (False, False, 1, 1),
        ]:
            args = types.SimpleNamespace(
                enforce_goals=enforce,
                jobs=2,
                fault_seconds=0,
                out=pathlib.Path(),
                servers=['mainstay'],
            )
            outcome, results = {'outcome': 'safe', 'goals': {'hidden': met}, 'stall': stall}, []
            with (
                unittest.mock.patch.object(run, 'run_scenario', return_value=outcome) as ran,
                contextlib.redirect_stdout(io.StringIO()),
            ):
                run.run_all('program', [{'name': 'a'}], [], {'mainstay': []}, args, results.append)
            self.assertEqual(ran.call_count, runs)
            self.assertEqual(len(results), 1)

    def test_a_compared_scenario_runs_on_etcd_too_and_may_fail_only_a_little_more(self):
        args = types.SimpleNamespace(
            enforce_goals=True, jobs=2, fault_seconds=0, out=pathlib.Path(), servers=['mainstay']
        )
        for counts, misses in [
            ((0, 10), []),
            ((100, 160), []),
            ((100, 161), ['a: the goal no-worse']),
        ]:
            outcomes = [
                {
                    'outcome': 'safe',
                    'clients': [{'failed_writes': count, 'failed_reads': 0}],
                    'stall': 0,
                }
                for count in counts
            ]
            results = []
            with unittest.mock.patch.object(run, 'run_scenario', side_effect=outcomes):
                run.run_all(
                    'program',
                    [{'name': 'a'}],
                    ['a'],
                    {'mainstay': [], 'etcd': []},
                    args,
                    results.append,
                )
            self.assertEqual([result['server'] for result in results], ['etcd', 'mainstay'])
            self.assertEqual(report.misses(results), misses)

    def test_verdict(self):
        def has_passed(*outcomes):
            results = [result('a', 'etcd', outcome, error='no tun') for outcome in outcomes]
            return run.has_passed(results, misses=[])

        self.assertTrue(has_passed('safe', 'not applicable'))
        self.assertFalse(has_passed('safe', 'unsafe'))
        self.assertFalse(has_passed('error'))
        self.assertFalse(has_passed('cannot run', 'unsafe'))
        with self.assertRaises(SystemExit) as raised, contextlib.redirect_stdout(io.StringIO()):
            has_passed('safe', 'cannot run')
        self.assertEqual(raised.exception.code, 77)


class PageTest(unittest.TestCase):
    def setUp(self):
        def safe(name, server, failed):
            client = {'writes': 600, 'failed_writes': failed, 'reads': 500, 'failed_reads': 0}
            local = client | {'failed_writes': 99}
            return result(name, server, clients=[local, client], goals={'hidden': failed == 0})

        self.scenarios = [{'name': name, 'about': f'fault {name}'} for name in 'abc']
        self.results = [
            safe('a', 'mainstay', 0),
            safe('a', 'etcd', 7),
            safe('b', 'mainstay', 2),
            safe('b', 'etcd', 0),
            result('c', 'mainstay', 'unsafe'),
            result('c', 'etcd', 'not applicable'),
        ]

    def test_a_table_has_every_scenario_of_its_goal(self):
        text = ' '.join(page.goal_section(GOALS[0], self.scenarios, self.results).split())
        self.assertIn('| Fault a | 0 of 1,100 | 7 of 1,100 |', text)
        self.assertIn('| Fault c | unsafe | not applicable |', text)
        self.assertIn('Mainstay met it in 1 of 3 scenarios, and etcd in 1 of 2.', text)

    def test_a_loss_is_named(self):
        text = ' '.join(page.comparison(self.scenarios, self.results).split())
        self.assertIn('| `b` | 2 of 1,100 | 0 of 1,100 |', text)
        self.assertNotIn('`a`', text)

    def test_only_scenarios_with_both_results_count_as_compared(self):
        text = ' '.join(page.comparison(self.scenarios, self.results).split())
        self.assertIn('had 3 scenarios', text)
        self.assertIn('Both servers ran 2 of them. In 1 of those,', text)


if __name__ == '__main__':
    unittest.main()
