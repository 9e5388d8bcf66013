"""Usage: endurance_test.py BIN_DIR

Tests the verdict and the chart of the endurance run on invented samples, and its visitors' ledger
on a real member.
"""

import random
import xml.dom.minidom

from tests.bench.endurance import chart, verdict
from tests.bench.endurance.faults import FAULTS
from tests.bench.endurance.visitors import LEDGER, LEDGER_KEYS, Visitors
from tests.harness import TestCase, main

MINUTES = [i / 12 for i in range(1, 721)]
BOUNDED = {
    'constant': lambda minute: 100,
    'short saw teeth': lambda minute: 100 + 160 * (minute % 0.5),
    'long saw teeth': lambda minute: 100 + 10 * (minute % 4.3),
    'a cache that fills during the warm-up': lambda minute: min(100, 20 + 5 * minute),
    'a cache that fills in half of the run': lambda minute: min(100, 70 + minute),
    'a cache that fills ever more slowly': lambda minute: 100 - 80 * 0.5 ** (minute / 5),
    'one small step': lambda minute: 100 + 10 * (minute > 40),
    'a burst at the end': lambda minute: 100 + 300 * (minute > 55),
}
UNBOUNDED = {
    'a leak that begins halfway': lambda minute: 100 + max(0, minute - 30) / 2,
    'a fast leak that begins late': lambda minute: 100 + 10 * max(0, minute - 47),
    'rare large steps': lambda minute: 100 + 64 * (minute // 35),
    'a growth that slows down': lambda minute: 20 * minute**0.5,
}


def noisy(shape, seed):
    noise = random.Random(seed)
    return [shape(minute) + noise.gauss(0, 2) + 200 * (noise.random() < 0.1) for minute in MINUTES]


def with_leak(shape):
    return lambda minute: shape(minute) + minute / 2


def good_run():
    def sample(minute):
        used = {
            'pid': 7,
            'memory': 1e8,
            'descriptors': 200,
            'threads': 20,
            'disk': 3e8,
            'expired': 1,
            'leads': int(minute) % 2,
        }
        load = {
            'writes': 500,
            'events': 900,
            'retries': 0,
            'compactions': 1,
            'write_p50_us': 900,
            'write_p99_us': 5000,
            'read_p50_us': 400,
            'event_p99_us': 5000,
        }
        return {
            'minute': minute,
            'members': {'m1': used, 'm2': None},
            'load': load,
            'control': {'p50_us': 300, 'max_us': 900},
            'target': 1e8,
            'backups': [str(int(2 * minute))],
        }

    return {
        'start': [{'minutes': 60, 'rate': 100}],
        'sample': list(map(sample, MINUTES)),
        'fault': [
            {'name': fault.__name__, 'minute': minute} for minute in range(10) for fault in FAULTS
        ],
        'end': [
            {
                'load_status': 0,
                'drill_status': 0,
                'lost': 0,
                'states': [[9, 5, 1]] * 3,
                'tried': {'write': 5000},
                'succeeded': {'write': 4900},
            }
        ],
    }


def part(sample, name):
    return {**sample, **sample['members'], 'sample': sample}[name]


def failures_with_growth(*changes):
    """Returns the failures of a run in which each given field is multiplied by its factor over the
    hour.
    """
    run = good_run()
    for sample in run['sample']:
        for name, field, factor in changes:
            part(sample, name)[field] *= factor ** (sample['minute'] / 60)
    return verdict.failures(run)


class RuleTest(TestCase):
    def test_bounded_shapes_level_off_unless_a_leak_is_added(self):
        for name, shape in BOUNDED.items():
            for seed in range(20):
                self.assertFalse(verdict.grows(noisy(shape, seed), 0.02), (name, seed))
                self.assertTrue(verdict.grows(noisy(with_leak(shape), seed), 0.02), (name, seed))

    def test_unbounded_shapes_grow(self):
        for name, shape in UNBOUNDED.items():
            for seed in range(20):
                self.assertTrue(verdict.grows(noisy(shape, seed), 0.02), (name, seed))


class VerdictTest(TestCase):
    def test_a_good_run_passes_and_is_drawn(self):
        self.assertIn('all figures level off', verdict.report(good_run()))
        panels = xml.dom.minidom.parseString(chart.draw(good_run())).getElementsByTagName('g')
        self.assertEqual(len(panels), len(verdict.FIGURES) + 1)

    def test_a_leak_in_any_figure_fails_the_run(self):
        leaks = [
            ('m1', 'memory', 1.15),
            ('m1', 'descriptors', 1.08),
            ('m1', 'threads', 1.2),
            ('m1', 'disk', 1.25),
            ('sample', 'target', 2.5),
            ('load', 'write_p50_us', 2.5),
            ('load', 'write_p99_us', 2.5),
            ('load', 'read_p50_us', 2.5),
            ('load', 'event_p99_us', 2.5),
        ]
        for figure, leak in zip(verdict.FIGURES, leaks, strict=True):
            self.assertEqual(failures_with_growth(leak), [f'"{figure.title}" grows'])

    def test_a_machine_that_changes_its_speed_does_not_fail_the_run(self):
        self.assertEqual(
            failures_with_growth(('load', 'write_p50_us', 5), ('control', 'p50_us', 5)), []
        )
        self.assertEqual(failures_with_growth(('control', 'p50_us', 0.2)), [])

    def test_a_bad_ending_fails_the_run(self):
        for field, value in dict(
            load_status=3,
            drill_status=1,
            lost=1,
            states=[[9, 5, 1], [9, 5, 2]],
            tried={},
            succeeded={},
        ).items():
            run = good_run()
            run['end'][0][field] = value
            self.assertEqual(len(verdict.failures(run)), 1, field)

    def test_a_run_in_which_something_did_not_happen_fails(self):
        for name, field, value in [
            ('load', 'writes', 400),
            ('load', 'events', 0),
            ('load', 'compactions', 0),
            ('m1', 'expired', 0),
            ('m1', 'leads', 0),
            ('sample', 'backups', []),
            ('sample', 'backups', range(100)),
        ]:
            run = good_run()
            for sample in run['sample']:
                part(sample, name)[field] = value
            self.assertTrue(verdict.failures(run), field)
        for kind in 'fault', 'end':
            self.assertTrue(verdict.failures({**good_run(), kind: []}), kind)

    def test_a_restart_or_a_repair_fails_the_run(self):
        for field in 'pid', 'repairs':
            run = good_run()
            run['sample'][100]['members']['m1'][field] = 1
            self.assertEqual(len(verdict.failures(run)), 1, field)


class LedgerTest(TestCase):
    def test_the_ledger_stays_small_and_remembers_a_lost_write_after_reusing_its_key(self):
        member, visitors = self.member(), Visitors(server=None)

        def write_each_key():
            for _ in range(LEDGER_KEYS):
                visitors.tried['write'] += 1
                self.assertTrue(visitors.write(member))

        write_each_key()
        self.assertEqual(visitors.lost_writes(member), 0)
        member.ctl('del', f'{LEDGER}7')
        self.assertEqual(visitors.lost_writes(member), 1)
        write_each_key()
        self.assertEqual(visitors.lost_writes(member), 1)
        self.assertEqual(len(member.contents()), LEDGER_KEYS)


if __name__ == '__main__':
    main()
