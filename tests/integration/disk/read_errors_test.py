"""read_errors_test.py BIN_DIR LIBRARY [TEST...]: reads that fail for a while, and files from a copy of the data directory.

LIBRARY is the build of read_faults.cc.
"""
import json
import shutil
import sys
import unittest

from members import Cluster, encode, until

BIN_DIR, LIBRARY = sys.argv.pop(1), sys.argv.pop(1)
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
    path, = (path for path in store(member).glob('*.rec') if value.encode() in path.read_bytes())
    content = bytearray(path.read_bytes())
    content[content.index(value.encode())] ^= 1
    path.write_bytes(content)


def catch_up(member):
    """Makes a linearizable read that needs no value, and returns the revision."""
    return member.call('kv/range', {'key': encode('absent')})['header']['revision']


def compact(member):
    member.call('kv/compaction', {'revision': catch_up(member), 'physical': True})


class Fixture(unittest.TestCase):
    def members(self, size):
        cluster = Cluster(BIN_DIR, size)
        self.addCleanup(cluster.close)
        for member in cluster.members:
            member.environment = {'LD_PRELOAD': LIBRARY, 'READ_FAULTS': str(control_file(member))}
        return cluster.start()

    def members_with_values_on_disk(self, size):
        """Restarts the members after the writes, so that no value is in a cache. Returns them, the leader first."""
        members = self.members(size)
        self.written = members[0].put({'a': 'first', 'b': 'second'})
        for member in members:  # one at a time, so that none falls behind and gets a snapshot
            catch_up(member)
            member.stop()
            member.start()
        for member in members:
            catch_up(member)
        return sorted(members, key=lambda member: not member.leads())

    def assert_nothing_was_given_up(self, *members):
        for member in members:
            self.assertEqual(member.contents(), self.written)
            self.assertEqual([*member.dir.rglob('store.faulty'), *member.dir.rglob('store-*'), *member.dir.rglob('*.damaged')], [], member.log())
            self.assertNotIn('the store is faulty', member.log())


class ReadErrorTest(Fixture):
    def test_reads_and_writes_succeed_when_errors_on_all_members_stop(self):
        members = self.members_with_values_on_disk(3)
        for member in members:
            fail_reads(member, 'eio', '.rec')
        reads = [member.begin('kv/range', {'key': encode('a'), 'serializable': True}) for member in members]
        write = members[0].begin('kv/put', {'key': encode('b'), 'value': encode('second'), 'prev_kv': True})
        watch = members[1].begin('watch', {'create_request': {'key': encode('a'), 'start_revision': 1}}).getresponse()
        for member in members:
            self.assertTrue(member.says(RETRIES), member.log())
        for member in members:
            control_file(member).unlink()
        for read in reads:
            self.assertEqual(json.load(read.getresponse())['kvs'][0]['value'], encode('first'))
        self.assertEqual(json.load(write.getresponse())['prev_kv']['value'], encode('second'))
        self.assertIn(encode('first').encode(), watch.readline() + watch.readline())
        self.assert_nothing_was_given_up(*members)

    def test_a_member_restarts_itself_when_it_cannot_apply_an_entry_for_long(self):
        member, = self.members_with_values_on_disk(1)
        member.stop()
        member.start('--force-new-cluster')
        fail_reads(member, 'eio', '.rec')
        member.begin('kv/put', {'key': encode('b'), 'value': encode('third'), 'prev_kv': True})
        self.assertTrue(member.says('failed to read the data directory; trying again'), member.log())
        control_file(member).unlink()
        until(lambda: member.log().count('ready to serve client requests') == 2, member.log)
        self.assertEqual(member.log().count('forcing restart member'), 1)
        self.written['b'] = 'third'
        self.assert_nothing_was_given_up(member)

    def test_a_leader_whose_values_stay_unreadable_gets_another_store(self):
        leader, *_ = self.members_with_values_on_disk(3)
        fail_reads(leader, 'eio', f'/store/{0:016x}.rec')
        response = leader.begin('kv/range', {'key': encode('a')}).getresponse()
        self.assertEqual(response.status, 503)
        self.assertIn(b'cannot read its store', response.read())
        self.assertTrue(leader.says('the faulty store has been replaced'), leader.log())
        self.assertEqual(leader.contents(), self.written)

    def test_startup_waits_for_errors_to_stop(self):
        member, = self.members_with_values_on_disk(1)
        for suffix in '.rec', '.sst', '.wal', '/CURRENT', '/flushed', '/log.synced', '/member.id':
            with self.subTest(suffix):
                member.kill()
                fail_reads(member, 'eio', suffix)
                member.launch()
                self.assertTrue(member.says(RETRIES), member.log())
                control_file(member).unlink()
                self.assertTrue(member.serves(), member.log())
                self.assert_nothing_was_given_up(member)

    def test_a_read_that_returns_wrong_bytes_once_is_no_damage(self):
        member, = self.members_with_values_on_disk(1)
        fail_reads(member, 'zeros', '.rec')
        self.assert_nothing_was_given_up(member)
        for suffix in '.rec', '.sst', '.wal', '/CURRENT':
            self.assertFalse(control_file(member).exists())
            member.kill()
            fail_reads(member, 'zeros', suffix)
            member.start()
            self.assert_nothing_was_given_up(member)

    def test_garbage_collection_does_not_keep_wrong_bytes(self):
        member, = self.members_with_values_on_disk(1)
        self.written |= member.put({'b': 'third'})
        compact(member)
        fail_reads(member, 'zeros', '.rec')
        member.begin('maintenance/defragment', {}).getresponse()
        self.assertFalse(control_file(member).exists())
        member.call('maintenance/defragment', {})
        member.stop()
        member.start()
        self.assert_nothing_was_given_up(member)

    def test_a_flush_waits_until_it_can_read_its_new_table(self):
        member, = self.members_with_values_on_disk(1)
        self.written |= member.put({'b': 'third'})
        member.call('maintenance/hashkv', {})  # opens the tables that exist
        fail_reads(member, 'eio', '.sst')
        flush = member.begin('maintenance/defragment', {})
        self.assertTrue(member.says(RETRIES), member.log())
        control_file(member).unlink()
        self.assertEqual(flush.getresponse().status, 200)
        self.written |= member.put({'b': 'fourth'})
        self.assert_nothing_was_given_up(member)

    def test_a_rocksdb_compaction_that_fails_does_not_stop_writes(self):
        member, = self.members_with_values_on_disk(1)
        member.put({'b': 'third'})
        member.stop()
        member.start()
        member.call('maintenance/hashkv', {})  # opens all tables
        member.put({'b': 'fourth'})
        oldest = min(store(member).glob('*.sst'))
        fail_reads(member, 'eio', oldest.name)
        self.assertEqual(member.begin('maintenance/defragment', {}).getresponse().status, 500)
        control_file(member).unlink()
        self.written |= member.put({'b': 'fifth'})
        member.call('maintenance/defragment', {})
        self.assert_nothing_was_given_up(member)

    def test_intact_stores_that_are_marked_as_faulty_are_used_again(self):
        members = self.members_with_values_on_disk(3)
        for member in members:
            member.kill()
            (member.dir / 'member' / 'store.faulty').write_text(
                f'store store: {store(member)}/{0:016x}.rec cannot be read at offset 0: Input/output error')
        self.assert_nothing_was_given_up(*members[0].cluster.start())

    def test_damage_in_a_compacted_value_does_not_matter(self):
        for end in 'stop', 'kill':  # after kill, the compaction is only in the WAL
            with self.subTest(end):
                member, = self.members_with_values_on_disk(1)
                self.written |= member.put({'a': 'third'})
                compact(member)
                getattr(member, end)()
                flip_a_bit_in(member, 'first')
                member.start()
                if end == 'kill':
                    self.assertTrue(member.says('all files of the store fit their checksums'), member.log())
                self.assert_nothing_was_given_up(member)


class DivergedCopyTest(Fixture):
    def setUp(self):
        """Leaves a stopped member, and the store of a copy that took other writes of the same size."""
        self.member = member = self.members(1)[0]
        self.written = member.put({'common': '0'})
        member.stop()
        original, copy = member.dir, shutil.copytree(member.dir, member.cluster.work / 'copy')
        for member.dir, pairs in (copy, {'x': '1', 'last': '2'}), (original, {'a': '3', 'last': '2'}):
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

    def test_a_value_file_is_refused(self):
        self.take('*.rec')
        self.assertIn('may be from a copy of the data directory', self.member.refusal())

    def test_a_value_file_that_is_overwritten_while_the_member_runs_is_not_served(self):
        self.member.start()
        self.take('*.rec')
        self.assertEqual(self.member.begin('kv/range', {'key': encode('a')}).getresponse().status, 503)
        until(lambda: 'may be from a copy of the data directory' in self.member.log(), self.member.log)

    def test_an_index_checkpoint_is_not_used(self):
        self.take('key-index')
        self.member.start()
        self.assertIn('this store did not write it', self.member.log())
        self.assertEqual(self.member.contents(), self.written)

    def test_a_table_is_refused(self):
        self.take('*.sst')
        self.assertIn('no other member has the data', self.member.refusal())

    def test_the_whole_store_is_refused(self):
        shutil.rmtree(store(self.member))
        shutil.copytree(self.foreign, store(self.member))
        self.assertIn('is from a copy of the data directory', self.member.refusal())


class InitialCheckTest(Fixture):
    def test_it_compares_with_all_peers_after_a_compaction_that_the_store_lacks(self):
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
            self.assertRegex(member.log(), 'initial corruption checking passed.*"number-of-peers-checked":2')


unittest.main()
