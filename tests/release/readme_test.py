"""Tests that the README's test notices an output that differs from the page."""

import unittest

from tests.harness import ROOT
from tests.release.readme import match, parse

ENTRY = 'Entry 72-73, 2027-01-04T21:06:28Z: changed 2 objects\n  72  cm/web\n'


class ReadmeTest(unittest.TestCase):
    def test_times_and_revisions_may_differ(self):
        printed = 'Entry 99-100, 2028-02-03T04:05:06Z: changed 2 objects\n   99  cm/web\n'
        self.assertEqual(match(ENTRY, printed, {}), {'72': '99', '73': '100'})

    def test_other_numbers_may_not_differ(self):
        self.assertIsNone(match(ENTRY, ENTRY.replace('2 objects', '3 objects'), {}))

    def test_a_repeated_revision_must_be_the_same(self):
        self.assertIsNone(match(ENTRY, ENTRY.replace('  72', '  71'), {}))
        self.assertIsNone(match(ENTRY, ENTRY, {'73': '80'}))

    def test_only_an_omission_allows_further_output(self):
        self.assertIsNotNone(match('...\na, ...\n', 'log\nlog\na, b\n', {}))
        self.assertIsNone(match('a, ...\n', 'a, b\nc\n', {}))
        self.assertIsNone(match('', 'warning\n', {}))

    def test_a_block_that_would_not_run_is_refused(self):
        readme = (ROOT / 'README.md').read_text()
        parse(readme)
        with self.assertRaisesRegex(AssertionError, 'no test runs this'):
            parse(readme + '```shell-session\n$ mainstayctl status\n```\n')


if __name__ == '__main__':
    unittest.main()
