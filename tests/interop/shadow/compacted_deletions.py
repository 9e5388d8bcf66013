"""Before 3.5.16, a compaction of etcd also removes the deletions at its own revision."""

from tests.harness import encode, wait_until
from tests.harness.member_state import revision

from .fixture import LASTING_KEYS, NO_FULL_HASHES, ShadowTestCase

WATCH_BATCH = 1000  # etcd sends a watch that is behind this many revisions at a time.


class CompactedDeletionsTest(ShadowTestCase):
    def compact_at(self, at):
        self.etcd.call('kv/compaction', {'revision': at, 'physical': True})

    def slow_test_a_compaction_that_leaves_no_key_is_no_difference(self):
        def has_compacted():
            return 'compacted' in self.shadow.try_ctl('get', 'any', f'--rev={at - 1}').stderr

        self.start_etcd()
        self.start_shadow(NO_FULL_HASHES)
        for command in 'put old again', 'del old', 'put new key':
            self.etcd.ctl(*command.split())
            self.wait_until_current()
            at = revision(self.etcd)
            self.compact_at(at)
            wait_until(has_compacted, self.shadow.log_tail, interval=0.1)
        self.expect_equal(meanwhile=self.compact_both)

    def slow_test_a_compaction_between_two_batches_of_a_watch_loses_no_deletion(self):
        self.start_etcd()
        self.etcd.put(LASTING_KEYS)
        link = self.create_link()
        self.start_shadow(NO_FULL_HASHES, urls=[link.url])
        operations = [
            {'request_put': {'key': encode('moved')}},
            {'request_delete_range': {'key': encode('old')}},
        ]
        for has_later_revision in True, False:
            self.etcd.put({'old': 'again'})
            self.wait_until_current()
            self.shadow.stop()
            for _ in range(WATCH_BATCH - 1):
                self.etcd.put({'filler': 'x'})
            at = int(self.etcd.call('kv/txn', {'success': operations})['header']['revision'])
            if has_later_revision:
                self.etcd.put({'later': 'revision'})
            # etcd reads the second batch 100 ms after the first.
            link.trigger = b'filler', lambda at=at: self.compact_at(at)
            self.shadow.start()
            self.assertIsNone(link.trigger)
            self.expect_same_keys()
