"""Tests that the release gate passes only if every step has passed on one commit."""

import unittest

from tests.release import results
from tests.release.gate import run_gate
from tests.release.results_test import CHANGE_SRC, COMMIT, RepositoryTest


class GateTest(RepositoryTest):
    def test_a_commit_passes_if_all_steps_do(self):
        run_gate(self.root, {'first': 'touch build/ran', 'second': 'test -f build/ran'})
        self.assertIn('passed the gate', self.output.getvalue())

    def test_a_step_that_cannot_run_or_skips_a_test_fails(self):
        with self.assertRaisesRegex(SystemExit, 'FAILED 3 of 4 steps'):
            run_gate(
                self.root,
                {
                    'bad': 'exit 1',
                    'lacking': 'exit 77',
                    'skipping': 'echo "skipped: no curl"',
                    'good': 'true',
                },
            )

    def test_uncommitted_changes_are_refused(self):
        (self.root / 'new.cc').touch()
        with self.assertRaisesRegex(SystemExit, 'new.cc'):
            run_gate(self.root, {'hiding': 'rm new.cc'})

    def test_a_change_during_the_run_fails_it(self):
        for change, error in (COMMIT, 'Another commit'), ('touch new.cc', 'new.cc'):
            with self.assertRaisesRegex(SystemExit, error):
                run_gate(self.root, {'changing': change})

    def test_outdated_marks_are_refused(self):
        self.sh(CHANGE_SRC)
        with self.assertRaisesRegex(SystemExit, 'Run `tools/dev results`'):
            run_gate(self.root, {'good': 'true'})

    def test_the_gates_result_is_current_in_the_next_commit(self):
        judged = self.sh('git rev-parse --short=12 HEAD')
        run_gate(self.root, {'good': 'true'}, publish=True)
        self.sh(COMMIT)
        results.check_page(self.root)
        self.assertRegex(self.row('gate'), f'Passed: 1 of 1 steps .*`{judged}`')
        self.assertNotIn(results.OLDER, self.row('gate'))

    def test_a_failure_is_published(self):
        with self.assertRaisesRegex(SystemExit, 'FAILED'):
            run_gate(self.root, {'good': 'true', 'bad': 'false'}, publish=True)
        self.assertIn('**Failed**: 1 of 2 steps', self.row('gate'))


if __name__ == '__main__':
    unittest.main()
