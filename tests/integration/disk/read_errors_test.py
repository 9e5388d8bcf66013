"""Usage: read_errors_test.py BIN_DIR LIBRARY [TEST...]

Tests temporary read errors, and files that come from a diverged copy of the data directory. LIBRARY
is the shared library that is built from read_faults.cc.
"""

import json
import shutil
import sys

from tests.harness import TestCase, encode, main, wait_until

LIBRARY = sys.argv.pop(2)
RETRIES = 'a disk operation failed'


def store(member):
    return member.dir / 'member' / 'store'


def control_file(member):
    return member.cluster.work / f'{member.name}.faults'


def fail_reads(member, how, suffix):
    part = control_file(member).with_suffix('.part')
    part.write_text(f'{how} {suffix}')
    part.rename(control_file(member))


def flip_a_bit_in(member, value):
    (path,) = (path for path in store(member).glob('*.rec') if value.encode() in path.read_bytes())
    content = bytearray(path.read_bytes())
    content[content.index(value.encode())] ^= 1
    path.write_bytes(content)


def catch_up(member):
    """Makes a linearizable read that needs no value, and returns the revision."""
    return member.call('kv/range', {'key': encode('absent')})['header']['revision']


def compact(member):
    member.call('kv/compaction', {'revision': catch_up(member), 'physical': True})


class Fixture(TestCase):
    def members(self, size):
        cluster = self.cluster(size)
        for member in cluster.members:
            member.environment = {'LD_PRELOAD': LIBRARY, 'READ_FAULTS': str(control_file(member))}
        return cluster.start()

    def members_with_values_on_disk(self, size):
        """Restarts the members after the writes, so that no value is in a cache. Returns them, the
        leader first.
        """
        members = self.members(size)
        self.written = members[0].put({'a': 'first', 'b': 'second'})
        # Restart one at a time, so that no member falls behind and receives a snapshot.
        for member in members:
            catch_up(member)
            member.restart()
        for member in members:
            catch_up(member)
        return sorted(members, key=lambda member: not member.is_leader())

    def assert_no_data_was_discarded(self, *members):
        for member in members:
            self.assertEqual(member.contents(), self.written)
            discarded = [
                *member.dir.rglob('store.faulty'),
                *member.dir.rglob('store-*'),
                *member.dir.rglob('*.damaged'),
            ]
            self.assertEqual(discarded, [], member.log())
            self.assertNotIn('the store is faulty', member.log())


class ReadErrorTest(Fixture):
    def test_reads_and_writes_succeed_when_errors_on_all_members_stop(self):
        members = self.members_with_values_on_disk(3)
        for member in members:
            fail_reads(member, 'eio', '.rec')
        reads = [
            member.begin_call('kv/range', {'key': encode('a'), 'serializable': True})
            for member in members
        ]
        write = members[0].begin_call(
            'kv/put', {'key': encode('b'), 'value': encode('second'), 'prev_kv': True}
        )
        from_the_start = {'create_request': {'key': encode('a'), 'start_revision': 1}}
        watch = members[1].begin_call('watch', from_the_start).getresponse()
        for member in members:
            self.assertTrue(member.wait_for_log(RETRIES), member.log())
        for member in members:
            control_file(member).unlink()
        for read in reads:
            self.assertEqual(json.load(read.getresponse())['kvs'][0]['value'], encode('first'))
        self.assertEqual(json.load(write.getresponse())['prev_kv']['value'], encode('second'))
        self.assertIn(encode('first').encode(), watch.readline() + watch.readline())
        self.assert_no_data_was_discarded(*members)

    def test_a_member_restarts_itself_when_read_errors_keep_blocking_an_entry(self):
        (member,) = self.members_with_values_on_disk(1)
        member.restart('--force-new-cluster')
        fail_reads(member, 'eio', '.rec')
        member.begin_call('kv/put', {'key': encode('b'), 'value': encode('third'), 'prev_kv': True})
        self.assertTrue(
            member.wait_for_log('failed to read the data directory; trying again'), member.log()
        )
        control_file(member).unlink()
        wait_until(lambda: member.log().count('ready to serve client requests') == 2, member.log)
        self.assertEqual(member.log().count('forcing restart member'), 1)
        self.written['b'] = 'third'
        self.assert_no_data_was_discarded(member)

    def test_a_leader_whose_values_stay_unreadable_replaces_its_store(self):
        leader, *_ = self.members_with_values_on_disk(3)
        fail_reads(leader, 'eio', f'/store/{0:016x}.z.rec')
        response = leader.begin_call('kv/range', {'key': encode('a')}).getresponse()
        self.assertEqual(response.status, 503)
        self.assertIn(b'cannot read its store', response.read())
        self.assertTrue(leader.wait_for_log('the faulty store has been replaced'), leader.log())
        self.assertEqual(leader.contents(), self.written)

    def test_startup_waits_for_errors_to_stop(self):
        (member,) = self.members_with_values_on_disk(1)
        for suffix in '.rec', '.sst', '.wal', '/CURRENT', '/flushed', '/log.synced', '/member.id':
            with self.subTest(suffix):
                member.kill()
                fail_reads(member, 'eio', suffix)
                member.launch()
                self.assertTrue(member.wait_for_log(RETRIES), member.log())
                control_file(member).unlink()
                self.assertTrue(member.wait_ready(), member.log())
                self.assert_no_data_was_discarded(member)

    def test_a_single_read_that_returns_wrong_bytes_is_not_treated_as_damage(self):
        (member,) = self.members_with_values_on_disk(1)
        fail_reads(member, 'zeros', '.rec')
        self.assert_no_data_was_discarded(member)
        for suffix in '.rec', '.sst', '.wal', '/CURRENT':
            self.assertFalse(control_file(member).exists())
            member.kill()
            fail_reads(member, 'zeros', suffix)
            member.start()
            self.assert_no_data_was_discarded(member)

    def test_garbage_collection_does_not_keep_wrong_bytes(self):
        (member,) = self.members_with_values_on_disk(1)
        self.written |= member.put({'b': 'third'})
        compact(member)
        fail_reads(member, 'zeros', '.rec')
        member.begin_call('maintenance/defragment', {}).getresponse()
        self.assertFalse(control_file(member).exists())
        member.call('maintenance/defragment', {})
        member.restart()
        self.assert_no_data_was_discarded(member)

    def test_a_flush_waits_until_it_can_read_its_new_sst_file(self):
        (member,) = self.members_with_values_on_disk(1)
        self.written |= member.put({'b': 'third'})
        # Hash the store so that RocksDB opens its existing SST files now. The injected error then
        # hits the new SST file that the flush writes.
        member.call('maintenance/hashkv', {})
        fail_reads(member, 'eio', '.sst')
        flush = member.begin_call('maintenance/defragment', {})
        self.assertTrue(member.wait_for_log(RETRIES), member.log())
        control_file(member).unlink()
        self.assertEqual(flush.getresponse().status, 200)
        self.written |= member.put({'b': 'fourth'})
        self.assert_no_data_was_discarded(member)

    def test_a_rocksdb_compaction_that_fails_does_not_stop_writes(self):
        (member,) = self.members_with_values_on_disk(1)
        member.put({'b': 'third'})
        member.restart()
        # Hash the store so that RocksDB opens all SST files now. The injected error then hits the
        # RocksDB compaction rather than the opening of a file.
        member.call('maintenance/hashkv', {})
        member.put({'b': 'fourth'})
        oldest = min(store(member).glob('*.sst'))
        fail_reads(member, 'eio', oldest.name)
        self.assertEqual(member.begin_call('maintenance/defragment', {}).getresponse().status, 500)
        control_file(member).unlink()
        self.written |= member.put({'b': 'fifth'})
        member.call('maintenance/defragment', {})
        self.assert_no_data_was_discarded(member)

    def test_intact_stores_that_are_marked_as_faulty_are_used_again(self):
        members = self.members_with_values_on_disk(3)
        for member in members:
            member.kill()
            (member.dir / 'member' / 'store.faulty').write_text(
                f'store store: {store(member)}/{0:016x}.z.rec cannot be read at offset 0: '
                'Input/output error'
            )
        self.assert_no_data_was_discarded(*members[0].cluster.start())

    def test_damage_in_a_compacted_value_does_not_matter(self):
        # Test both a clean stop and a kill. After a kill, the compaction is recorded only in the
        # WAL, so the store on disk still refers to the damaged value. The member must keep that
        # store anyway, because replaying the compaction makes the value obsolete.
        for end in 'stop', 'kill':
            with self.subTest(end):
                (member,) = self.members_with_values_on_disk(1)
                self.written |= member.put({'a': 'third'})
                compact(member)
                getattr(member, end)()
                flip_a_bit_in(member, 'first')
                member.start()
                if end == 'kill':
                    self.assertTrue(
                        member.wait_for_log('all files of the store match their checksums'),
                        member.log(),
                    )
                self.assert_no_data_was_discarded(member)


class DivergedCopyTest(Fixture):
    def setUp(self):
        """Creates a stopped member, and the store of a copy of that member that received different
        writes of the same size.
        """
        self.member = member = self.members(1)[0]
        self.written = member.put({'common': '0'})
        member.stop()
        original, copy = member.dir, shutil.copytree(member.dir, member.cluster.work / 'copy')
        for member.dir, pairs in (
            (copy, {'x': '1', 'last': '2'}),
            (original, {'a': '3', 'last': '2'}),
        ):
            member.start()
            member.put(pairs)
            member.stop()
        self.written |= pairs
        self.foreign = copy / 'member' / 'store'

    def take(self, pattern):
        paths = [*self.foreign.glob(pattern)]
        self.assertTrue(paths)
        for path in paths:
            shutil.copyfile(path, store(self.member) / path.name)

    def test_a_foreign_value_log_segment_is_rejected(self):
        self.take('*.rec')
        self.assertIn('may be from a copy of the data directory', self.member.startup_error())

    def test_a_value_log_segment_that_is_overwritten_while_the_member_runs_is_not_served(self):
        self.member.start()
        self.take('*.rec')
        self.assertEqual(
            self.member.begin_call('kv/range', {'key': encode('a')}).getresponse().status, 503
        )
        wait_until(
            lambda: 'may be from a copy of the data directory' in self.member.log(), self.member.log
        )

    def test_a_foreign_index_checkpoint_is_ignored(self):
        self.take('key-index')
        self.member.start()
        self.assertIn('this store did not write it', self.member.log())
        self.assertEqual(self.member.contents(), self.written)

    def test_a_foreign_sst_file_is_rejected(self):
        self.take('*.sst')
        self.assertIn('no other member has the data', self.member.startup_error())

    def test_a_foreign_store_is_rejected(self):
        shutil.rmtree(store(self.member))
        shutil.copytree(self.foreign, store(self.member))
        self.assertIn('is from a copy of the data directory', self.member.startup_error())


class InitialCheckTest(Fixture):
    def test_the_check_covers_all_peers_after_a_compaction_that_the_store_lacks(self):
        leader, member, other = self.members(3)
        for while_it_runs in True, False:
            member.put({'a': '1'})
            if while_it_runs:
                compact(member)
            member.kill()
            if not while_it_runs:
                leader.put({'a': '2'})
                compact(leader)
            for peer in leader, other:
                catch_up(peer)
            member.start('--feature-gates=InitialCorruptCheck=true')
            self.assertRegex(
                member.log(), 'initial corruption checking passed.*"number-of-peers-checked":2'
            )


if __name__ == '__main__':
    main()
