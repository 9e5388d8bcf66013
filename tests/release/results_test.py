"""Tests how results are recorded and marked, in a temporary Git repository."""

import contextlib
import io
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

from tests.harness import ROOT, binary, main
from tests.harness.prepare import cannot_run
from tests.release import results
from tests.release.results import OLDER, PAGE, RESULTS, Run

COMMIT = (
    'git add -A; git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false '
    'commit -q --allow-empty -m change'
)
CHANGE_SRC = f'echo change >>src/main.cc; {COMMIT}'


class RepositoryTest(unittest.TestCase):
    """Provides a clean repository with a directory src, and a current page without results."""

    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.output = self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        self.sh(
            f"""git init -q; echo build >.gitignore; mkdir -p build src docs/concepts tests/release
                cp '{ROOT / PAGE}' {PAGE}; echo {{}} >{RESULTS}; {CHANGE_SRC}"""
        )
        results.write_page(self.root)
        self.sh(COMMIT)

    def sh(self, script):
        return subprocess.check_output(['bash', '-ec', script], cwd=self.root, text=True).strip()

    def row(self, command):
        """Returns the row of the page that names this command of tools/dev."""
        (row,) = re.findall(rf'.*<br>`tools/dev {command}` .*', (self.root / PAGE).read_text())
        return row


class ResultsTest(RepositoryTest):
    def build(self):
        """Returns the stamp of a program that reports its commit as the server does."""
        commit = self.sh("git describe --always --dirty --abbrev=12 '--exclude=*'")
        server = self.root / 'build/mainstay'
        server.write_text(f'#!/bin/sh\necho Git SHA: {commit}; echo Mainstay Version: 1.2.3\n')
        server.chmod(0o755)
        return results.stamp_of(server)

    def publish(self, suite, stamp, passed=True, only=()):
        Run(suite, stamp, 'seed 7', only, self.root).finish(passed, '3 steps')

    def test_a_result_has_the_commit_of_the_binary_and_not_that_of_the_checkout(self):
        stamp = self.build() | {'date': '2020-02-03'}
        commit, src = self.sh('git rev-parse HEAD HEAD:src').split()
        self.sh(CHANGE_SRC)
        self.publish('interop', stamp)
        entry = results.load(self.root)['interop']
        self.assertEqual(entry['commit'], commit)
        self.assertEqual(entry['src'], src)
        row = self.row('interop')
        self.assertIn(f'| Passed: 3 steps | `{commit[:12]}` on 2020-02-03<br>{OLDER} |', row)
        self.assertRegex(row, r'\| seed 7; .*; \d+ cores, \d+ GiB \|$')

    def test_a_suite_without_a_result_says_so(self):
        self.assertIn('No recorded run', self.row('interop'))

    def test_a_failure_replaces_a_pass(self):
        self.publish('interop', self.build())
        self.sh(COMMIT)
        self.publish('interop', self.build(), passed=False)
        self.assertIn('| **Failed**: 3 steps |', self.row('interop'))

    def test_a_pass_of_some_steps_is_no_pass_of_the_suite(self):
        self.publish('interop', self.build(), only=['kill'])
        self.assertRegex(self.row('interop'), r'Passed in part.*\| only kill; ')

    def test_a_run_that_ends_with_an_error_is_recorded(self):
        with self.assertRaises(TimeoutError), Run('year', self.build(), root=self.root) as run:
            run.progress = '2 of 9 days'
            raise TimeoutError
        self.assertIn('**Failed or was interrupted**: 2 of 9 days', self.row('year'))

    def test_an_exit_after_the_verdict_keeps_the_verdict(self):
        with self.assertRaises(SystemExit), Run('year', self.build(), root=self.root) as run:
            run.finish(False, '9 days')
            sys.exit(1)
        self.assertIn('**Failed**: 9 days', self.row('year'))

    def test_a_machine_that_cannot_run_the_suite_records_nothing(self):
        with self.assertRaises(SystemExit), Run('year', self.build(), root=self.root):
            cannot_run('no root')
        self.assertEqual(self.sh('git status --porcelain'), '')

    def test_a_run_without_a_stamp_records_nothing(self):
        self.publish('interop', None)
        self.assertEqual(self.sh('git status --porcelain'), '')

    def test_a_dirty_or_unknown_commit_is_refused_before_the_run(self):
        self.sh('echo uncommitted >>src/main.cc; git branch unknown')
        for stamp, error in (
            (self.build(), 'uncommitted changes'),
            (results.stamp_of_checkout(self.root), 'uncommitted changes'),
            ({'version': 'commit unknown'}, 'does not have'),
            ({'version': 'commit 0123456789ab'}, 'does not have'),
            ({'version': '3.7.4'}, 'the server is etcd'),
        ):
            with self.subTest(stamp['version']), self.assertRaisesRegex(SystemExit, error):
                Run('interop', stamp, root=self.root)

    def test_one_binary_publishes_several_results_without_a_commit_between(self):
        stamp = self.build()
        self.publish('interop', stamp)
        self.publish('year', stamp)
        self.assertCountEqual(results.load(self.root), ['interop', 'year'])

    def test_only_a_change_to_src_makes_a_result_older(self):
        self.publish('interop', self.build())
        self.sh(f'echo text >README.md; {COMMIT}')
        results.check_page(self.root)
        self.assertNotIn(OLDER, self.row('interop'))
        self.sh(CHANGE_SRC)
        with self.assertRaisesRegex(SystemExit, 'Run `tools/dev results`'):
            results.check_page(self.root)
        results.write_page(self.root)
        results.check_page(self.root)
        self.assertIn(OLDER, self.row('interop'))

    def test_a_script_is_recorded_with_its_summary_and_its_status(self):
        for script, status, shown in (
            ('echo Result: 2 of 2; echo more', 0, 'Passed: 2 of 2 |'),
            ('echo Result: 1 of 2; exit 3', 3, '**Failed**: 1 of 2 |'),
        ):
            command = ['sh', '-c', script]
            self.assertEqual(results.record_script('model', 'small', command, self.root), status)
            self.assertIn(shown, self.row('model'))
            self.sh(COMMIT)

    def test_a_script_without_a_summary_has_not_passed(self):
        with self.assertRaisesRegex(SystemExit, 'printed no line'):
            results.record_script('model', 'small', ['true'], self.root)
        self.assertIn('Failed or was interrupted', self.row('model'))

    def test_a_release_needs_current_marks(self):
        for directory in 'tests/harness', 'tests/bench':
            shutil.copytree(ROOT / directory, self.root / directory)
        self.sh(
            f"""for file in tools/dev tools/commands/{{release,results}} tests/__init__.py \\
                  tests/release/{{__init__,results}}.py; do install -D '{ROOT}'/$file $file; done
                printf '#!/bin/sh\\nmkdir -p build/package' >tools/package; chmod +x tools/package
                printf '#!/bin/sh\\necho x86_64' >build/uname; chmod +x build/uname
                echo 'project(mainstay VERSION 1.2.3)' >CMakeLists.txt
                echo '## 1.2.3' >docs/changelog.md; {CHANGE_SRC}"""
        )
        release = 'PATH=$PWD/build:$PATH tools/dev release 2>&1'
        self.assertIn('Run `tools/dev results`', self.sh(f'! {release}'))
        self.assertIn('is in build/package', self.sh(f'tools/dev results; {COMMIT}; {release}'))


class PublishedTest(unittest.TestCase):
    def test_the_page_shows_the_recorded_results(self):
        # The page is compared for the tree that it names, so a change to src does not fail this.
        page = (ROOT / PAGE).read_text()
        (src,) = re.findall(r'Git\stree\s`(\w+)`', page)
        rendered = results.render(page, results.load(), src)
        self.assertEqual(page, rendered, 'run `tools/dev results`, and commit the page')

    def test_each_recorded_suite_has_a_row(self):
        self.assertLessEqual(set(results.load()), set(results.SUITES))

    def test_the_server_reports_its_commit_and_shows_its_build(self):
        stamp = results.stamp_of(binary('mainstay'))
        self.assertRegex(stamp['version'], r'^commit ([0-9a-f]{12,}(-dirty)?|unknown)$')
        self.assertRegex(stamp['build'], '^dynamically linked')


if __name__ == '__main__':
    main()
