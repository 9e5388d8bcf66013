"""Usage: scale_test.py BIN_DIR

Tests the verdict and the chart of the scale run on invented records.
"""

import dataclasses
import xml.dom.minidom

from tests.bench.scale import chart, verdict
from tests.bench.scale.plan import SAMPLE_S, Plan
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
            'load': {'seconds': 60 * minute, 'writes': SAMPLE_S * PLAN.writes_per_second},
        }

    minutes = [i / 12 for i in range(1, 546)]
    return {
        'start': [{'plan': dataclasses.asdict(PLAN)}],
        'end': [{'load_status': 0}],
        'sample': list(map(sample, minutes)),
        'renewal': [{'minute': minute, 'seconds': 0.005, 'error': None} for minute in minutes],
        'incident': [
            {'name': name, 'minute': minute, 'seconds': 30}
            for name, minute in (('election', 5), ('catch-up', 14), ('join', 23), ('backup', 32))
        ],
        'alone': [{'list': {'Time, ms': 9, 'CPU time, ms': 8}, 'capacity': {'Compaction': 50_000}}],
    }


class VerdictTest(TestCase):
    def test_a_write_may_fail_during_the_election(self):
        run = good_run()
        run['renewal'][5 * 12 - 2].update(seconds=3, error='timeout')
        self.assertIn('needs 23,000\nThe run has passed.', verdict.report(run))
        xml.dom.minidom.parseString(chart.draw({'Mainstay': run, 'etcd': run}))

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


if __name__ == '__main__':
    main()
