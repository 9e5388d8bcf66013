"""Usage: scale_test.py BIN_DIR

Tests the verdicts, the figures and the charts of the scale run on invented records.
"""

import collections
import dataclasses
import xml.dom.minidom

from tests.bench.scale import chart, largest, pages, steady, threads, verdict
from tests.bench.scale.plan import LARGEST, SAMPLE_S, STEADY, Plan
from tests.harness import TestCase, main

PLAN = Plan(nodes=100_000, size=1, values=0.1, rate=0.1, clock=1.6)


def good_run():
    """Returns a run with one sample and one renewal for each twelfth of a minute."""

    def sample(minute):
        used = {
            'keys': 1e7,
            'memory': 2e9,
            'disk': 5e9,
            'size': 6e9,
            'in_use': 5e9,
            'expiry_backlog': 0,
            'compacted': minute // 3,
            'compactions': max(0, minute - 0.5) // 3,
        }
        return {
            'minute': minute,
            'members': [used],
            'threads': {'apply': minute},
            'load': {
                'seconds': 60 * minute,
                'writes': SAMPLE_S * PLAN.writes_per_second,
                'write_max_us': 9000,
            },
        }

    minutes = [i / 12 for i in range(1, 546)]
    return {
        'conditions': [{'plan': dataclasses.asdict(PLAN)}],
        'end': [{'load_status': 0}],
        'sample': list(map(sample, minutes)),
        'renewal': [{'minute': minute, 'seconds': 0.005, 'error': None} for minute in minutes],
        'incident': [
            {'name': name, 'minute': minute, 'seconds': 30}
            for name, minute in (('election', 5), ('catch-up', 14), ('join', 23), ('backup', 32))
        ],
        'alone': [
            {'list': {'Time, ms': 9, 'CPU time, ms': 8}, 'capacity': {'The applier': 50_000}}
        ],
    }


class VerdictTest(TestCase):
    def test_a_write_may_fail_during_the_election(self):
        run = good_run()
        run['renewal'][5 * 12 - 2].update(seconds=3, error='timeout')
        self.assertIn('needs 23,000\nThe run has passed.', verdict.report(run))
        xml.dom.minidom.parseString(chart.draw({'Mainstay': run, 'etcd': run}))

    def test_the_slowest_write_of_the_election_is_published_apart(self):
        run = good_run()
        run['renewal'][5 * 12 - 2].update(seconds=3)
        run['renewal'][20].update(seconds=0.5)
        figures = verdict.summary(run)['figures']
        self.assertEqual(figures['The slowest of them, ms'], 500)
        self.assertEqual(figures['The slowest one during the election, ms'], 3000)

    def test_one_bad_record_fails_the_run(self):
        for kind, number, change, reason in (
            ('renewal', 20, {'error': 'timeout'}, 'a leader-election write failed'),
            ('renewal', 20, {'seconds': 1.1}, 'a leader-election write waited too long'),
            ('renewal', 23 * 12 - 2, {'seconds': 0.06}, 'the p99 is too high during: join'),
            ('incident', 1, {'snapshot': True}, 'the stopped follower needed a snapshot'),
        ):
            run = good_run()
            run[kind][number].update(change)
            self.assertEqual(verdict.failures(run), [reason])

    def test_a_backlog_fails_the_run(self):
        for field, growth, reason in (
            ('memory', 1e8, '"Memory, GB" grows'),
            ('expiry_backlog', 10, '"Expired leases that wait" grows'),
            ('compactions', 0, 'a compaction outlasted its interval'),
        ):
            run = good_run()
            for sample in run['sample']:
                sample['members'][0][field] = growth * sample['minute']
            self.assertIn(reason, verdict.failures(run))


class LargestTest(TestCase):
    def good_run(self):
        run = good_run()
        run['conditions'][0]['plan']['kind'] = LARGEST
        run['incident'] = [
            {'name': name, 'minute': 1 + i, 'seconds': 30} for i, name in enumerate(largest.STEPS)
        ]
        run['sample'][0]['members'].append({'in_use': 32e9})
        return run

    def test_no_step_may_delay_a_write_by_more_than_a_second(self):
        run = self.good_run()
        run['renewal'][2 * 12 - 2].update(seconds=0.9)
        result = largest.summary(run)
        self.assertIsNone(result['failure'])
        self.assertEqual(result['figures']['Slowest leader-election write (restart), ms'], 900)
        run['renewal'][2 * 12 - 2].update(seconds=1.1)
        self.assertIn('waited too long', largest.summary(run)['failure'])

    def test_every_member_is_held_to_the_promise(self):
        for change, reason in (
            ({'memory': 3.1e9}, 'a member used too much memory'),
            ({'in_use': 31e9}, 'the store was too small'),
        ):
            run = self.good_run()
            run['sample'][0]['members'][1].update(change)
            self.assertEqual(largest.summary(run)['failure'], f'The reasons: {reason}.')

    def test_the_busiest_thread_comes_first(self):
        seconds = {'raft': 0.01, 'peer': 0.02, 'timer': 0.0001}
        run = {'writes': [{'count': 1000, 'seconds': 1, 'cpu_seconds': 1, 'threads': seconds}]}
        figures = list(threads.summary(run)['figures'].items())
        self.assertEqual(
            [(name.split('`')[1], cost) for name, cost in figures[2:]], [('peer', 20), ('raft', 10)]
        )


def steady_run(size=1):
    """Returns a minute in which writes take 2 ms, but 40 ms during one list of all pods."""

    def sample(seconds):
        microseconds = 40_000 if seconds == 40 else 2000
        load = collections.defaultdict(int, seconds=seconds, writes=100, lists=[])
        load |= {f'{name}_buckets': [[microseconds, 100]] for name in ('write', 'read', 'event')}
        load |= {'delay_buckets': [], 'write_p50_us': microseconds, 'write_p99_us': microseconds}
        if began := {5: 0.1, 20: 17.9, 40: 35.7, 55: 53.6}.get(seconds):
            load['lists'] = [{'began': began, 'ended': began + 1}]
        used = {'keys': 9, 'memory': 1e6, 'disk': 1e6, 'compacted': 0, 'compactions': 0}
        return {'minute': seconds / 60, 'members': [used], 'cpu_seconds': seconds, 'load': load}

    plan = Plan(nodes=5000, size=size, values=1, rate=1, clock=1, minutes=1, kind=STEADY)
    conditions = {'version': '1', 'date': 'today', 'machine': 'this one'}
    return collections.defaultdict(
        list,
        conditions=[conditions | {'plan': dataclasses.asdict(plan)}],
        sample=list(map(sample, range(5, 70, 5))),
        end=[{'load_status': 0}],
    )


class SteadyTest(TestCase):
    def test_the_quantiles_cover_the_right_intervals(self):
        result = pages.result_of(steady_run())
        self.assertIsNone(result['failure'])
        figures = result['figures']
        self.assertEqual(figures['Minutes measured'], 1)
        self.assertEqual(figures['Write p50, ms'], 2)
        self.assertEqual(figures['Write p99, ms'], 40)
        self.assertEqual(figures['Write p99 without lists and compactions, ms'], 2)
        self.assertEqual(figures['Write p99 during lists of all pods, ms'], 40)
        self.assertIsNone(figures['Write p99 during compactions, ms'])

    def test_a_list_that_never_finishes_lasts_until_the_end(self):
        run = steady_run()
        run['sample'][7]['load']['lists'] = []
        result = pages.result_of(run)
        self.assertIn((35.7, 60, True), result['lists'])
        self.assertEqual(result['figures']['Write p99 without lists and compactions, ms'], 2)
        self.assertIsNone(result['figures']['Median list of all pods, s'])

    def test_a_failure_is_published_with_its_time_and_cause(self):
        timed_out, overrun, unfilled = steady_run(), steady_run(), steady_run()
        timed_out['sample'][2]['load'].update(retries=3, error='timed out')
        overrun['sample'][-1]['load'].update(unfinished=30_000)
        overrun['end'][0].update(load_status=3)
        unfilled.update(sample=[], end=[], abort=[{'reason': 'm1 exited'}])
        for run, sentence in (
            (timed_out, 'Requests first failed in the 5 s before second 15, with the error "timed'),
            (overrun, 'The load generator gave up after 65 s, with 30,000 requests unanswered.'),
            (unfilled, 'The run ended before the measurement, because m1 exited.'),
        ):
            results = {'Mainstay': pages.result_of(steady_run()), 'etcd': pages.result_of(run)}
            self.assertIn(f'**failed.** {sentence}', ' '.join(pages.block(results).split()))
            xml.dom.minidom.parseString(steady.draw(results))

    def test_only_runs_with_the_same_factors_share_a_table(self):
        saved = {'smaller-size': {'etcd': pages.result_of(steady_run(size=0.5))}}
        for size, servers in (0.5, ['Mainstay', 'etcd']), (0.4, ['Mainstay']):
            name, results = pages.merge(saved, {'Mainstay': pages.result_of(steady_run(size))})
            self.assertEqual(name, 'smaller-size')
            self.assertEqual(list(results), servers)


if __name__ == '__main__':
    main()
