"""Tests that tools/dev qualify resumes, and that it never counts a step as passed that did not pass for this commit."""
import contextlib
import io
import pathlib
import subprocess
import tempfile
import unittest

from tests.qualify.qualification import Qualification, ReleaseStep

COMMIT = 'git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -q --allow-empty -m change'


class QualificationTest(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        self.shell(f'git init -q; mkdir build; echo build >.gitignore; git add .; {COMMIT}')

    def shell(self, script):
        subprocess.run(['bash', '-ec', script], cwd=self.root, check=True)

    def qualification(self, **commands):
        """Returns a Qualification with these steps. Each step adds its name to the list that started() returns."""
        return Qualification(self.root, {name: ReleaseStep(f'echo {name} >>build/started; {command}', 1)
                                         for name, command in commands.items()})

    def run_all(self, again=False, **commands):
        qualification = self.qualification(**commands)
        qualification.run(commands, again)
        return qualification.table()

    def started(self):
        return (self.root / 'build/started').read_text().split()

    def test_the_table_tells_the_outcomes_apart(self):
        qualification = self.qualification(bad='exit 1', good='echo 3 tests', lacking='echo cannot run: no root; exit 77',
                                           skipping='echo "skipped: no curl"', unselected='true')
        qualification.run(['bad', 'good', 'lacking', 'skipping'])
        self.assertRegex(qualification.table(), r'bad +FAILED .* exit status 1; see build/qualify/\w+/bad.log\n'
                                                r'good +passed .* 3 tests\n'
                                                r'lacking +not run +cannot run: no root\n'
                                                r'skipping +FAILED .* a test was skipped.*\n'
                                                r'unselected +not run +not started\n\n'
                                                r'.* is NOT qualified: 1 passed, 2 failed, 2 did not run')

    def test_a_second_run_repeats_only_what_has_not_passed(self):
        self.run_all(a='true', b='exit 1', c='exit 77')
        self.assertIn('is qualified', self.run_all(a='true', b='true', c='true'))
        self.assertEqual(self.started(), ['a', 'b', 'c', 'b', 'c'])

    def test_another_commit_has_no_results(self):
        self.run_all(a='true')
        self.shell(COMMIT)
        self.assertFalse(self.qualification(a='true').has_passed('a'))

    def test_uncommitted_changes_are_refused(self):
        self.shell('touch new.cc')
        with self.assertRaisesRegex(SystemExit, 'new.cc'):
            self.run_all(a='true')

    def test_a_change_during_a_step_discards_its_earlier_and_its_new_result(self):
        for change in COMMIT, 'touch new.cc':
            self.run_all(a='true')
            qualification = self.qualification(a=change)
            with self.assertRaises(SystemExit):
                qualification.run(['a'], again=True)
            self.assertRegex(qualification.table(), 'a +not run +started, but not finished')


if __name__ == '__main__':
    unittest.main()
