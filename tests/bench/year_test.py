"""Usage: year_test.py BIN_DIR

Tests the verdict and the chart of the year run on invented records.
"""

import dataclasses
import random
import xml.dom.minidom

from tests.bench.year import chart, verdict
from tests.bench.year.plan import DAY_S, RESTARTED, SHADOW, STEADY, Plan
from tests.harness import TestCase, main

PLAN = Plan(days=365, day_seconds=20, rate=100, power=32, seed=1)
DAYS = range(1, PLAN.days + 1)


def good_sample(day, noise):
    used = {
        'memory': 1e8 * min(1, day / 20),  # The caches fill during the first month.
        'descriptors': 200,
        'files': 30,
        'disk': 1e8 + 1e7 * (day % 6),
        'compactions': 288 * day,
        'snapshots': 1,
        'verdict': 1,
    }
    disturbance = noise.choice([1, 1, 1, 20])
    names = 'write_p50_us', 'write_p99_us', 'read_p50_us', 'event_p99_us'
    return {
        'day': day,
        'minute': day / 3,
        'members': {name: dict(used) for name in (STEADY, RESTARTED, SHADOW)},
        'load': {'writes': 2000} | dict.fromkeys(names, 900 * disturbance),
        'control': {'p50_us': 300},
        'counters': {name: 2**32 - 200 + day for name in ('revision', 'index', 'term')}
        | {'time': PLAN.first_time() + day * DAY_S},
    }


def good_run():
    noise = random.Random(1)
    start = {'version': 'commit 1', 'date': '2027-01-01', 'machine': '2 cores'}
    restores = [
        {'target': 'cluster', 'what': what, 'exact': True, 'age_days': age}
        for what, age in (('full backup', 22), ('moment', 7.2), ('time', 7))
    ]
    end = {'minute': 120, 'load_status': 0, 'backups': 8760, 'lost': 0, 'restores': restores}
    listing = {'seconds': 0.05, 'objects': 300, 'bytes': 1e8, 'gaps': 0}
    return {
        'start': [start | {'plan': dataclasses.asdict(PLAN)}],
        'sample': [good_sample(day, noise) for day in DAYS],
        'listing': [listing | {'day': day} for day in DAYS],
        'restart': [{'day': day, 'kills': day % 2 == 1, 'seconds': 0.2} for day in DAYS],
        'renewal': [{}] * 52,
        'replacement': [{}] * 12,
        'end': [end | {'states': [[1], [1]], 'tried': {'write': 9}, 'succeeded': {'write': 8}}],
    }


def slow_down_writes(run):
    for sample in run['sample'][200:]:
        sample['load']['write_p50_us'] *= 1.2


class VerdictTest(TestCase):
    def setUp(self):
        self.records = good_run()
        self.end = self.records['end'][0]

    def assert_failures(self, *reasons):
        self.assertEqual(verdict.failures(self.records), list(reasons))

    def test_warm_up_saw_teeth_and_noise_pass(self):
        self.assert_failures()
        self.assertIn('The run passed.', verdict.summary(self.records))

    def test_one_leaked_file_a_month_fails(self):
        for sample in self.records['sample']:
            sample['members'][RESTARTED]['files'] += sample['day'] // 30
        self.assert_failures('"Files (m2)" grows')

    def test_slower_writes_fail(self):
        slow_down_writes(self.records)
        self.assert_failures('"Write p50, ms (m1)" grows')

    def test_slower_writes_on_a_slower_machine_pass(self):
        slow_down_writes(self.records)
        for sample in self.records['sample'][200:]:
            sample['control']['p50_us'] *= 1.2
        self.assert_failures()

    def test_a_slower_machine_does_not_excuse_more_memory(self):
        for sample in self.records['sample'][200:]:
            sample['control']['p50_us'] *= 2
            sample['members'][SHADOW]['memory'] *= 1.2
        self.assert_failures('"Memory, MB (shadow)" grows')

    def test_a_wrong_or_recent_restore_fails(self):
        self.end['restores'][1].update(exact=False, age_days=6.5)
        self.assert_failures(
            "the cluster's oldest moment did not restore exactly",
            "the cluster's oldest moment is only 6.5 days old",
        )

    def test_a_run_without_visitors_fails(self):
        self.end.update(tried={}, succeeded={})
        self.assert_failures('no visitor came')

    def test_a_run_that_skipped_work_fails(self):
        self.end['backups'] -= 1
        self.records['sample'][-1]['counters']['term'] = 2**32 - 1
        self.assert_failures('there were too few backups', 'the term did not cross 4,294,967,296')

    def test_a_gap_fails_even_after_it_has_expired(self):
        self.records['listing'][50]['gaps'] = 1
        self.assert_failures('the archived WAL had a gap')

    def test_a_shadow_that_differed_once_fails(self):
        self.records['sample'][100]['members'][SHADOW]['verdict'] = -1
        self.assert_failures('the shadow differed')

    def test_the_chart_has_a_panel_for_each_figure(self):
        picture = xml.dom.minidom.parseString(chart.draw(self.records))
        titles = {figure.title for figure in verdict.FIGURES}
        self.assertEqual(len(picture.getElementsByTagName('g')), len(titles) + 1)


if __name__ == '__main__':
    main()
