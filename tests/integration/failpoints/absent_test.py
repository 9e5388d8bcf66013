"""Usage: absent_test.py BIN_DIR [TEST...]

Tests that a server that was built without MAINSTAY_FAILPOINTS has no failpoints.
"""

import re

from tests.harness import FastTestCase, binary, main
from tests.harness.failpoints import Failpoints


class AbsentTest(FastTestCase):
    def test_the_binary_contains_neither_failpoints_nor_their_variables(self):
        traces = b'GOFAIL_|PLANTED_FAULT|raftBeforeSave|garbageCollection\0|failpoint panic'
        self.assertEqual(re.findall(traces, binary('mainstay').read_bytes()), [])

    def test_the_server_ignores_the_variables(self):
        (member,) = self.cluster(1).members
        failpoints = Failpoints(member)
        failpoints.launch('raftBeforeSave=panic;walNewSegmentBeforeSync=panic')
        self.assertTrue(member.wait_ready(), member.log())
        written = member.put({'key': 'value'})
        self.assertEqual(member.contents(), written)
        self.assertRaises(ConnectionRefusedError, failpoints.names)


if __name__ == '__main__':
    main()
