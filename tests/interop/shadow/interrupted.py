"""etcd compacts while the shadow compares its copy with it."""

from tests.harness import wait_until
from tests.harness.member_state import revision

from .fixture import LASTING_KEYS, NO_FULL_HASHES, ShadowTestCase, snapshot_calls

READS_MAX = 500  # The shadow needs fewer reads than this to follow again.


class InterruptedComparisonTest(ShadowTestCase):
    def setUp(self):
        super().setUp()
        self.start_etcd()
        self.etcd.put(LASTING_KEYS)
        self.link = self.create_link()
        self.start_shadow(NO_FULL_HASHES, urls=[self.link.url])

    def write_history(self, count):
        """Writes `count` revisions, and returns them as a list."""
        first = revision(self.etcd) + 1
        for _ in range(count):
            self.etcd.put({'filler': 'x'})
        return list(range(first, first + count))

    def compact_before_reads(self, revisions):
        """Takes one of `revisions` before each read of the shadow, and compacts etcd at it."""

        def compact_further(call):
            if call.method == 'KV/Range' and revisions:
                self.etcd.call('kv/compaction', {'revision': revisions.pop(0)})

        self.link.before_call = compact_further

    def expect_to_follow_beside(self, compactions, snapshots):
        self.etcd.put({'missed': 'key'})
        self.compact_before_reads(compactions)
        self.shadow.start()
        self.assertTrue(compactions, 'the shadow has waited for the compactions to end')
        self.assertEqual(snapshot_calls(self.etcd)[0], snapshots)
        self.expect_same_keys()
        self.expect_same_lineage()

    def test_constant_compactions_cause_no_gap(self):
        compactions = self.write_history(READS_MAX)
        self.wait_until_current()
        self.shadow.stop()
        self.expect_to_follow_beside(compactions, snapshots=1)

    def test_a_gap_is_repaired_beside_constant_compactions(self):
        self.shadow.stop()
        self.expect_to_follow_beside(self.write_history(READS_MAX), snapshots=2)

    def test_a_proof_in_old_revisions_is_not_overlooked(self):
        self.shadow.stop()
        compactions = self.write_history(40)  # They outlast the first comparison's first reads.
        self.etcd.ctl('del', '--prefix', 'lasting/')
        self.etcd.put({f'new/{key}': value for key, value in LASTING_KEYS.items()})
        self.compact_before_reads(compactions)
        self.shadow.start()
        self.expect_same_keys()
        self.assertNotIn('keeping the copy', self.shadow.log())
        self.assertIn('compact etcd less often', self.shadow.log())

    def test_one_other_key_is_noticed_if_its_revision_is_compacted_meanwhile(self):
        def compact():
            self.etcd.call('kv/compaction', {'revision': copied})

        self.etcd.put({'last': 'the-real-value'})
        copied = revision(self.etcd)
        self.wait_until_current()
        self.shadow.stop()
        self.link.forgery = b'the-real-value', b'the-fake-value'
        self.link.trigger = b'lasting/', compact  # The comparison begins with a list of keys.
        self.shadow.launch()
        wait_until(lambda: 'has other keys' in self.shadow.log(), self.shadow.log_tail)
