"""Usage: scorecard_test.py BIN_DIR

Runs the scorecard at a tiny scale, and checks its verdicts and its pages. Asserts nothing about
speed. The parts that need root or a kube-apiserver run only in `tools/dev suite scorecard`.
"""

import argparse
import contextlib
import json
import pathlib
import statistics
import tarfile
import tempfile
from xml.etree import ElementTree

from tests import harness
from tests.bench.scale import pages as scale_pages
from tests.bench.scorecard import chart, growth, headlines, interfaces, pages
from tests.bench.scorecard.__main__ import PACKAGED, PARTS, build_of, measure_part, unpack_server
from tests.bench.scorecard.figures import ETCD, KILLED, OURS, Row, rows_of
from tests.bench.scorecard.meter import Meter
from tests.bench.scorecard.sync_delay import SyncDelay
from tests.bench.servers import Bench, Server


def words_of(image):
    return ' '.join(' '.join(ElementTree.fromstring(image).itertext()).split())


def block_of(page, name):
    return page.split(f'scorecard: {name} ')[1].split('<!-- end')[0]


class ScorecardTest(harness.TestCase):
    def setUp(self):
        super().setUp()
        self.dir = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.server = harness.binary('mainstay')

    def measure(self, trials, servers, runs):
        with Bench(self.dir, self.server.parent) as bench:
            return measure_part(
                trials,
                bench,
                dict.fromkeys(servers, self.server),
                argparse.Namespace(runs=runs, scale=0.002),
            )

    def command(self, parts):
        done = harness.run(
            harness.ROOT / 'tools/dev',
            'scorecard',
            f'{OURS}={self.server}',
            f'{ETCD}={self.server}',
            '--only',
            parts,
            '--runs=1',
            '--scale=0.002',
            '--binaries',
            self.server.parent,
            '--dir',
            self.dir,
            '--kube',
            self.dir,
            '--results',
            self.dir / 'results.json',
        )
        return done, json.loads((self.dir / 'results.json').read_text())

    def test_trials_run(self):
        trials = [
            PARTS[name][0]
            for name in ('kubernetes', 'throughput', 'lists', 'large', 'floods', 'failover')
        ]
        part = self.measure(trials, [OURS], runs=1)
        self.assertEqual(part['failures'], [])
        self.assertIn('A member joins', part['loads'])

    def test_every_interface_is_timed(self):
        def start_of_small(candidate):
            with contextlib.closing(small(candidate)) as rows:
                yield next(rows)

        # Both inputs have the same rows, so the test runs them only once.
        small, large = PARTS['interfaces']
        part = self.measure([start_of_small, large], [OURS], runs=1)
        self.assertEqual(part['failures'], [])
        self.assertEqual(
            {load.split(': ')[0] for load in part['loads']},
            {'gRPC', 'JSON gateway', 'HTTP', 'gRPC proxy', 'TCP proxy'}
            | {'mainstayctl', 'mainstayutl', 'Client library'},
        )
        self.assertEqual(len(part['loads']['gRPC: get']), 2)
        self.assertGreater(statistics.median(row.median(OURS) for row in rows_of(part)), 0)

    def test_every_feature_that_etcd_lacks_is_timed(self):
        part = self.measure(PARTS['growth'], [OURS], runs=1)
        self.assertEqual(part['failures'], [])
        self.assertEqual(list(part['loads']), list(growth.FEATURES))
        self.assertGreater(statistics.median(row.median(OURS) for row in rows_of(part)), 0)

    def test_a_tool_that_does_not_do_its_work_fails_its_row(self):
        meter = Meter()
        self.assertEqual(meter.run('echo', 'key', 'key', shows=b'key', count=2), b'key key\n')
        self.assertGreater(meter.seconds(), 0)
        with self.assertRaisesRegex(AssertionError, 'is not in'):
            meter.run('echo', 'key', shows=b'key', count=2)
        with self.assertRaisesRegex(AssertionError, 'exited with status 1'):
            meter.run('false')
        with self.assertRaisesRegex(AssertionError, 'another 1 times'):
            meter.run_until('echo', 'key', shows=b'key', count=2)

    def test_the_page_shows_only_the_interfaces_above_half_of_etcds_time(self):
        ours = {'fast': 1, 'half': 5, 'slow': 6, 'lost': 20, 'fastest': 0.1}

        def trial(candidate):
            for load, value in ours.items():
                yield load, {'ms': value if candidate.name == OURS else 10}
            if candidate.name == ETCD:
                yield 'unfinished', {'ms': 10}

        part = self.measure([trial], [OURS, ETCD], runs=1)
        self.assertEqual(
            [row.load for row in interfaces.above_goal(rows_of(part))],
            ['unfinished', 'lost', 'slow'],
        )
        page = pages.render({'interfaces': part})[pages.PAGE]
        self.assertRegex(
            block_of(page, 'interfaces'),
            r"(?s)median of 5 rows, Mainstay needs 0.50 .*half of etcd's: 2\. "
            r"Rows above etcd's: 1\. .*lack a run: 1\.",
        )
        self.assertNotRegex(block_of(page, 'interfaces'), r'\| (fast|half)')
        self.assertIn('behind in 1 of the 6 rows', block_of(page, 'losses'))

    def test_a_feature_that_outgrows_its_job_fails(self):
        for name, large, fails in [
            ('mainstayctl status', [11, 12, 90], False),
            ('mainstayctl status', [11, 20, 20], True),
            ('A drill', [110, 120, 130], False),
            ('A drill', [200, 200, 200], True),
            ('A drill', [200, 200], False),  # The run that did not finish has its own failure.
        ]:
            figures = {growth.SMALL: {OURS: [10, 10, 10]}, growth.LARGE: {OURS: large}}
            part = {'runs': 3, 'loads': {name: figures}}
            failed = [why.split(' takes ')[0] for _, why in growth.failures(part)]
            self.assertEqual(failed, [name] * fails, large)
            self.assertEqual('unknown' in growth.table(part), len(large) < 3)

    def test_only_the_syncs_of_a_slow_member_are_delayed(self):
        with (
            Bench(self.dir, self.server.parent) as bench,
            Server(bench, self.server, members=3) as server,
        ):
            delay, slow = SyncDelay(server.start), server.members[0]
            with delay.of([slow], seconds=0.3):
                slow.put({'key': 'value'})
                # The member's own metric shows a sync that took more than 256 ms.
                metric = 'etcd_disk_wal_fsync_duration_seconds'
                server.wait_until(
                    lambda: (
                        slow.metric(metric + '_bucket{le="0.256"}') < slow.metric(metric + '_count')
                    )
                )
            self.assertEqual(delay.delayed, {slow})

    def test_servers_alternate(self):
        turns = iter(range(6))
        part = self.measure([lambda _: [('load', {'turn': next(turns)})]], [OURS, ETCD], runs=3)
        self.assertEqual(part['loads']['load']['turn'], {OURS: [0, 3, 4], ETCD: [1, 2, 5]})

    def test_other_parts_survive_a_failed_part(self):
        done, first = self.command('apiserver,idle')
        self.assertEqual(done.returncode, 1, done.stderr)
        self.assertRegex(
            done.stdout, '(?s)An idle member.*FAILED apiserver, Mainstay: .* has no kube-apiserver'
        )
        self.assertEqual(first['idle']['failures'], [])
        self.assertEqual(self.command('apiserver')[1]['idle'], first['idle'])

    def test_verdicts(self):
        for figure, ours, theirs, expected in [
            ('ms', [4, 5, 6], [9, 10, 11], 'ahead, 0.50 ×'),
            ('Requests/s', [4, 5, 6], [9, 10, 11], '**behind**, 0.50 ×'),
            ('ms', [4, 5, 9], [9, 10, 11], 'tie'),
            ('ms', [1, 1, 1], [2, 4, 100], 'ahead, 0.010–0.50 ×'),
            ('ms', [1, 1, 1], [20_000] * 3, 'ahead, 0.000050 ×'),
            ('failures', [0, 0, 0], [0, 0, 0], 'tie'),
            ('failures', [1, 1, 1], [0, 0, 0], '**behind**'),
            ('MB', [1, 1, KILLED], [9, 9, 9], '**behind**'),
            ('ms', [1, 1], [9, 9, 9], 'unknown'),
        ]:
            self.assertEqual(
                Row('load', figure, {OURS: ours, ETCD: theirs}, 3).comparison(), expected
            )

    def test_a_loss_reaches_the_pages(self):
        name, load, figure = headlines.SHORT_LOADS[0]
        part = self.measure(
            [lambda candidate: [(load, {figure: 30 if candidate.name == OURS else 20})]],
            [OURS, ETCD],
            runs=1,
        )
        page, image = pages.render({name: part}).values()
        self.assertIn('**behind**, 1.50 ×', page)
        self.assertIn(load, block_of(page, 'losses'))
        self.assertIn('150%, a loss', words_of(image))
        self.assertIn(f'the {part["build"]} build of {OURS}', words_of(image))
        for name in PARTS:
            self.assertIn(f'<!-- scorecard: {name} -->', page)

    def test_every_bar_of_the_chart_has_a_saved_result(self):
        image = pages.draw_chart(json.loads(pages.RESULTS.read_text()))
        self.assertNotIn('not measured', words_of(image))
        for heading, _ in headlines.STEADY_RUNS.values():
            self.assertIn(heading, words_of(image))

    def test_the_chart_says_that_a_steady_run_failed(self):
        runs = json.loads(scale_pages.RESULTS.read_text())
        runs['real-size'][OURS]['failure'] = 'The run was interrupted.'
        self.assertIn('Mainstay failed', words_of(chart.draw(headlines.groups({}, runs))))

    def test_the_chart_does_not_compare_runs_on_different_machines(self):
        runs = json.loads(scale_pages.RESULTS.read_text())
        runs['real-size'][ETCD]['machine'] = '1 cores, 1 GiB'
        real_size, *_ = headlines.groups({}, runs)
        self.assertEqual({row.cell(ETCD) for row in real_size.rows}, {'not measured'})

    def test_the_server_comes_from_mainstays_own_archive(self):
        for name in 'mainstay-1.2.3-linux-amd64', 'etcd-v3.7.4-mainstay.1.2.3-linux-amd64':
            (self.dir / 'content').write_text(name)
            with tarfile.open(self.dir / f'{name}.tar.gz', 'w:gz') as archive:
                archive.add(self.dir / 'content', f'{name}/bin/mainstay')
        server = unpack_server(self.dir, self.dir / 'unpacked')
        self.assertEqual(server.read_text(), 'mainstay-1.2.3-linux-amd64')

    def test_only_the_unpacked_server_counts_as_packaged(self):
        self.assertEqual(build_of(PACKAGED / 'bin/mainstay'), 'packaged')
        self.assertEqual(build_of(harness.ROOT / 'build/release/bin/mainstay'), 'ordinary')
        self.assertEqual(build_of(self.dir / 'mainstay'), 'custom')

    def test_pages_show_the_saved_results(self):
        for path, text in pages.render(json.loads(pages.RESULTS.read_text())).items():
            self.assertEqual(path.read_text(), text, 'run `tools/dev scorecard --report`')


if __name__ == '__main__':
    harness.main()
