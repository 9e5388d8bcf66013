"""faults_test.py BIN_DIR [TEST...]: operators' mistakes and damaged directories, tried on the real programs."""
import contextlib
import http.client
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import unittest

from member_state import files, log_in
from members import Cluster, encode, until

BIN_DIR = sys.argv.pop(1)


def pairs(prefix, count, size=100):
    return {f'{prefix}{i}': 'v' * size for i in range(count)}


def history_id(member):
    return until(lambda: re.search(r'mainstay_history_info\{history_id="(\w+)"', member.metrics()), member.log)[1]


def zero_a_block(path):
    with open(path, 'r+b') as file:
        file.seek(8192)
        file.write(bytes(4096))


class DiskFaultTest(unittest.TestCase):
    def cluster(self, size, *flags):
        cluster = Cluster(BIN_DIR, size, *flags)
        self.addCleanup(cluster.close)
        return cluster

    def killed_member(self):
        member, = self.cluster(1).start()
        written = member.put(pairs('k', 150))
        member.kill()
        return member, written

    def test_M30_a_hole_is_refused_until_it_is_repaired(self):
        member, written = self.killed_member()
        segment = member.segments()[-1]
        zero_a_block(segment)
        self.assertRegex(member.repair_log('--dry-run'), r'Lost: +entries \d+ to \d+')
        self.assertRegex(member.refusal(), f'{segment} at offset .* may be lost.*mainstayutl log repair')
        member.repair_log()
        self.assertTrue(segment.with_suffix('.wal.damaged').exists())
        member.start()
        kept = member.contents()
        self.assertTrue(10 < len(kept) < len(written))
        self.assertEqual(kept, pairs('k', len(kept)))

    def test_M30_a_hole_is_filled_by_the_cluster(self):
        leader, follower, _ = self.cluster(3).start()
        written = follower.put(pairs('k', 150))
        follower.kill()
        zero_a_block(follower.segments()[-1])
        follower.start()
        self.assertTrue(follower.says('the log is whole again'))
        leader.kill()
        self.assertEqual(follower.contents(), written)

    def test_M31_a_log_folder_from_an_older_copy_is_refused(self):
        member, _ = self.killed_member()
        older = shutil.copytree(member.wal, member.cluster.work / 'older')
        member.start()
        member.put(pairs('later', 1))
        member.kill()
        self.assertIn('may be lost', member.refusal('--wal-dir', older))

    def test_M32_a_log_folder_that_is_not_mounted_is_refused(self):
        member, written = self.killed_member()
        elsewhere = member.wal.rename(member.cluster.work / 'elsewhere')
        self.assertIn('holds data, but there is no log', member.refusal())
        member.start('--wal-dir', elsewhere)
        self.assertEqual(member.contents(), written)

    def test_M32_log_and_store_of_a_twin_with_equal_flags_are_foreign(self):
        member, _ = self.killed_member()
        twin = member.dir.rename(member.cluster.work / 'twin') / 'member'
        self.assertIn('of the backend is missing', member.refusal('--wal-dir', twin / 'wal'))
        member.start()
        member.kill()
        self.assertIn('foreign', member.refusal('--wal-dir', twin / 'wal'))
        shutil.rmtree(member.dir / 'member' / 'store')
        (twin / 'store').rename(member.dir / 'member' / 'store')
        self.assertIn('foreign', member.refusal())

    def test_M32_a_log_folder_serves_one_process(self):
        member, written = self.killed_member()
        twin, = self.cluster(1).members
        shutil.copytree(member.dir, twin.dir)
        member.start()
        self.assertIn('in use by another process', twin.refusal('--wal-dir', member.wal))
        self.assertEqual(member.contents(), written)

    def test_M32_a_copy_of_another_members_directory_is_refused(self):
        leader, follower, _ = self.cluster(3).start()
        until(lambda: (leader.dir / 'member' / 'members.copy').read_text().count('clientURLs') == 3, leader.log)
        leader.stop()
        follower.kill()
        shutil.rmtree(follower.dir)
        shutil.copytree(leader.dir, follower.dir)
        self.assertRegex(follower.refusal(), f'directory of member {leader.name} .* flags are those of member {follower.name}')

    def test_M32_a_mistake_in_all_stores_can_be_taken_back(self):
        members = self.cluster(3).start()
        written = members[0].put(pairs('k', 3))
        stores = [member.dir / 'member' / 'store' for member in members]
        for member, store in zip(members, stores):
            member.stop()
            (store / 'CURRENT').rename(store / 'away')
        for member in members:
            member.launch()
            self.assertTrue(member.says('the store is faulty'))
        for member, store in zip(members, stores):
            member.kill()
            (store / 'away').rename(store / 'CURRENT')
        self.assertEqual(members[0].cluster.start()[0].contents(), written)

    def test_a_member_that_waits_for_a_store_sends_watches_away_and_keeps_locks_waiting(self):
        leader, follower, other = self.cluster(3).start()
        leader.put({'large': 'v' * 100000})
        held = leader.call('lock/lock', {'name': encode('lock')})
        follower.contents()
        follower.stop()  # so that the value is in no cache
        follower.start()
        waiter = follower.begin('lock/lock', {'name': encode('lock')})
        until(lambda: len(leader.contents()) == 3, leader.log)
        until(lambda: '\netcd_debugging_mvcc_watcher_total 2\n' in follower.metrics(), follower.log)
        watch = follower.begin('watch', {'create_request': {'key': encode('k')}}).getresponse()
        self.assertIn(b'"created":true', watch.readline())
        for member in leader, other:  # no store is to be had
            member.process.send_signal(signal.SIGSTOP)
        zero_a_block(next(follower.dir.rglob('*.rec')))
        follower.begin('kv/range', {'key': encode('large'), 'serializable': True}).getresponse()
        self.assertIn(b'store is faulty and being replaced', watch.readline())
        for member in leader, other:
            member.process.send_signal(signal.SIGCONT)
        self.assertTrue(follower.says('the faulty store has been replaced'))
        leader.call('lock/unlock', {'key': held['key']})
        self.assertEqual(waiter.getresponse().status, 200)

    def test_a_faulty_store_ends_its_snapshots_and_is_not_kept_by_a_reader_that_has_stopped(self):
        leader, follower, other = self.cluster(3).start()
        leader.put({'first': 'v' * 100000, **pairs('large', 24, 1 << 20)})  # more than sockets hold
        follower.contents()
        follower.stop()  # so that no value is in a cache
        follower.start()
        snapshot = follower.begin('maintenance/snapshot', {}).getresponse()
        self.assertIn(b'"blob"', snapshot.readline())
        follower.stall_range()
        for member in leader, other:  # no store is to be had
            member.process.send_signal(signal.SIGSTOP)
        zero_a_block(min(follower.dir.rglob('*.rec')))  # both calls have passed it
        follower.begin('kv/range', {'key': encode('first'), 'serializable': True}).getresponse()
        until(lambda: '\nmainstay_store_faulty 1\n' in follower.metrics(), follower.log)
        self.assertIn(b'store is faulty and being replaced', snapshot.readlines()[-1][:200])
        for member in leader, other:
            member.process.send_signal(signal.SIGCONT)
        self.assertTrue(follower.says('the faulty store has been replaced'))
        self.assertTrue(follower.says('ended a call whose client hardly reads'))
        self.assertTrue(follower.says('keeping a faulty store for inspection'))

    def test_M33_a_list_of_tables_that_is_cut_costs_no_table(self):
        member, written = self.killed_member()
        member.start()
        store = member.dir / 'member' / 'store'
        manifest = store / (store / 'CURRENT').read_text().strip()
        before_the_flush = manifest.read_bytes()
        member.stop()
        whole, files = manifest.read_bytes(), sorted(store.iterdir())
        manifest.write_bytes(before_the_flush)
        self.assertRegex(member.refusal(), 'MANIFEST.* ends at index')
        self.assertEqual(sorted(store.iterdir()), files)
        manifest.write_bytes(whole)
        member.start()
        self.assertEqual(member.contents(), written)

    def test_M34_members_that_began_with_different_data_refuse_each_other(self):
        cluster = self.cluster(3)
        *restored, odd = cluster.start()
        images = [cluster.work / 'older.db', cluster.work / 'newer.db']
        for image in images:
            written = odd.put({'k': image.name})
            cluster.run('mainstayctl', f'--endpoints=127.0.0.1:{odd.port}', 'snapshot', 'save', image)
        for odd_image in None, images[0]:
            for member in cluster.members:
                member.kill()
                shutil.rmtree(member.dir)
            if odd_image:
                cluster.run('mainstayutl', 'snapshot', 'restore', odd_image, *odd.identity_flags())
            odd.launch()
            self.assertTrue(odd.says('added remote peer'))
            for member in restored:
                cluster.run('mainstayutl', 'snapshot', 'restore', images[1], *member.identity_flags())
                member.launch()
            self.assertTrue(odd.says('began with different data'))
            self.assertTrue(restored[0].serves())
            self.assertEqual(restored[0].contents(), written)
            self.assertNotIn('ready to serve', odd.log())
        odd.kill()
        shutil.rmtree(odd.dir)
        odd.start('--initial-cluster-state', 'existing')
        self.assertEqual(odd.contents(), written)

    def test_an_old_member_does_not_undo_a_restore(self):
        cluster = self.cluster(3)
        *restored, old = cluster.start()
        snapshot = cluster.work / 'snapshot.db'
        saved = old.put(pairs('saved', 5))
        cluster.run('mainstayctl', f'--endpoints=127.0.0.1:{old.port}', 'snapshot', 'save', snapshot)
        old.put(pairs('later', 100))
        old_id = history_id(old)
        for member in cluster.members:
            member.stop()
        for member in restored:
            shutil.rmtree(member.dir)
            cluster.run('mainstayutl', 'snapshot', 'restore', snapshot, *member.identity_flags(),
                        '--bump-revision=1000000000', '--mark-compacted')
            member.launch()
        self.assertTrue(restored[0].serves() and restored[1].serves())
        written = saved | restored[0].put(pairs('new', 20))
        new_id = history_id(restored[0])
        self.assertNotEqual(new_id, old_id)
        old.launch()
        self.assertTrue(old.says('refusing a member of another history'))
        self.assertRegex(old.log(), f'{old_id}, bootstrapped.*{new_id}, restored.*--initial-cluster-state existing')
        old.stop()
        (old.dir / 'member' / 'history').unlink()  # as if etcd or an older Mainstay had written the directory
        old.launch()
        self.assertTrue(old.says('but never in the history of the other'))
        until(lambda: 'mainstay_history_refused_peers 1' in restored[0].metrics(), restored[0].log)
        self.assertEqual(restored[0].contents(), written)
        old.stop()
        shutil.rmtree(old.dir)
        old.start('--initial-cluster-state', 'existing')
        self.assertEqual((old.contents(), history_id(old)), (written, new_id))
        self.assertIn('mainstay_history_refused_peers 0', restored[0].metrics())

    def test_members_without_a_history_id_agree_on_one(self):
        cluster = self.cluster(3)
        for member in cluster.start():
            member.stop()
            (member.dir / 'member' / 'history').unlink()
        self.assertEqual(len({history_id(member) for member in cluster.start()}), 1)

    def test_M01_the_peer_port_promotes_only_for_root(self):
        member, = self.cluster(1, '--bcrypt-cost=4').start()
        member.call('auth/user/add', {'name': 'root', 'password': 'secret'})
        member.call('auth/user/grant', {'user': 'root', 'role': 'root'})
        member.call('auth/enable', {})
        log_in(member)
        named = {'X-Server-From': f"{int(member.call('maintenance/status', {})['leader']):x}"}
        for headers, status in ({}, 500), ({'Authorization': 'forged.1'}, 500), (named, 500), (member.headers, 404):
            with contextlib.closing(http.client.HTTPConnection(member.peer_url.removeprefix('http://'))) as peer:
                peer.request('POST', '/members/promote/1', headers=headers)
                self.assertEqual(peer.getresponse().status, status)

    def test_a_frozen_member_is_inactive_and_a_refused_removal_names_it(self):
        leader, frozen, follower = self.cluster(3).start()
        ids = {m['name']: f"{int(m['ID']):x}" for m in leader.call('cluster/member/list', {'linearizable': True})['members']}
        gauge = f'etcd_network_active_peers{{Local="{ids[leader.name]}",Remote="{ids[frozen.name]}"}}'
        until(lambda: f'{gauge} 1' in leader.metrics(), leader.log)
        frozen.process.send_signal(signal.SIGSTOP)
        until(lambda: f'{gauge} 0' in leader.metrics(), leader.log)
        removal = subprocess.run([f'{BIN_DIR}/mainstayctl', f'--endpoints=127.0.0.1:{leader.port}', '--command-timeout=60s',
                                  'member', 'remove', ids[follower.name]], capture_output=True, text=True)
        cause = f'member {frozen.name} ({ids[frozen.name]}) is not responding'
        self.assertIn('Error: etcdserver: unhealthy cluster: ', removal.stderr)
        self.assertIn(cause, removal.stderr)
        self.assertTrue(leader.says(cause))

    def test_M33_a_folder_that_cannot_be_listed_is_not_empty(self):
        member, written = self.killed_member()
        for folder in member.wal, member.dir / 'member' / 'store', member.dir / 'member', member.dir:
            for mode in 0o300, 0o000:
                folder.chmod(mode)
                refusal = member.refusal()
                folder.chmod(0o700)
                self.assertRegex(refusal, f'{folder}.*Permission denied')
        member.start()
        self.assertEqual(member.contents(), written)

    def test_M36_a_directory_from_an_older_copy_is_named(self):
        # No election may come between: a new leader does not know what was acknowledged to the old one.
        leader, follower, third = self.cluster(3, '--election-timeout', '10000').start()
        follower.stop()
        older = shutil.copytree(follower.dir, follower.cluster.work / 'older')
        follower.start()
        written = follower.put(pairs('k', 5))
        follower.kill()
        shutil.rmtree(follower.dir)
        older.rename(follower.dir)
        self.assertRegex(follower.refusal(), 'older than what the member has acknowledged.*member remove')
        follower.start()
        self.assertEqual(follower.contents(), written)

    def test_M37_a_forced_member_and_the_healthy_ones_leave_each_other_alone(self):
        leader, forced, third = self.cluster(3).start()
        before = forced.put(pairs('a', 10))
        forced.put({'a9': before['a9']})  # its sync takes the commit index of the others along
        forced.kill()
        after = leader.put(pairs('b', 3))
        forced.start('--force-new-cluster')
        self.assertEqual(forced.contents(), before)
        leader.kill()
        third.kill()
        for member in leader, third:
            member.launch()
            self.assertTrue(member.says('belong to different histories'))
        for member in leader, third:
            self.assertTrue(member.serves())
            self.assertEqual(member.contents(), before | after)
            self.assertNotIn('it ends in a moment', member.log())

    def empty_the_second_copy(self, *flags):
        m1, m2, m3 = self.cluster(3).start()
        m3.contents()
        m3.stop()
        written = m1.put(pairs('k', 10))
        m2.kill()
        m1.stop()
        shutil.rmtree(m2.dir)
        m3.launch()
        self.assertTrue(m3.says('added remote peer'))
        m2.launch('--initial-cluster-state', 'existing', *flags)
        return m1, m2, written

    def test_M38_an_emptied_member_does_not_vote(self):
        m1, m2, written = self.empty_the_second_copy()
        self.assertTrue(m2.says('does not vote until it has caught up'), m2.log())
        m1.start()
        self.assertTrue(m2.serves())
        self.assertEqual(m2.contents(), written)

    def test_M38_a_member_that_is_ahead_keeps_its_writes(self):
        m1, m2, written = self.empty_the_second_copy('--force-vote')
        self.assertTrue(m2.serves(), m2.log())
        self.assertIn('holds committed writes that the leader lacks', m1.refusal())
        m1.start('--force-new-cluster')
        self.assertEqual(m1.contents(), written)

    def test_M58_max_wals_keeps_segments(self):
        member, = self.cluster(1, '--snapshot-count', '1', '--snapshot-catchup-entries', '1', '--max-wals', '2').start()
        for _ in range(2):  # each start soon goes on in a new segment
            member.kill()
            member.start()
            newest = member.segments()[-1]
            until(lambda: member.put(pairs('k', 1, 10000)) and member.segments()[-1] != newest, member.log)
        member.put(pairs('k', 1100, 1))  # a start that replays so many flushes the store
        member.kill()
        member.start()
        self.assertTrue(member.says('purged'))
        member.stop()
        self.assertEqual(len(member.segments()), 2)

    def test_space_comes_back_and_the_index_is_saved_without_being_asked_for(self):
        member, = self.cluster(1).members
        member.start()
        store = member.dir / 'member' / 'store'
        for i in range(70):  # a long key counts as thousands of changes of the index
            written = member.put({'k' * 1000000: str(i)})
        until((store / 'key-index').exists, member.log)
        member.call('kv/compaction', {'revision': 71, 'physical': True})
        until(lambda: not (store / f'{0:016x}.rec').exists(), member.log)
        written |= member.put(pairs('later', 3))
        member.kill()
        member.start()
        self.assertNotIn('of no use', member.log())
        self.assertTrue(member.contents() == written)

    def test_a_directory_of_each_format_opens(self):
        """Each holds stored0..2 in its store and, after kill -9, logged0..2 in its log alone."""
        for number in 1, 2, 3:
            member, = self.cluster(1).members
            with tarfile.open(pathlib.Path(__file__).with_name(f'format{number}.tar.gz')) as archive:
                archive.extractall(member.dir)
            before = files(member.dir)
            look = subprocess.run([member.cluster.bin / 'mainstayutl', 'snapshot', 'get', member.dir, 'logged2'], capture_output=True, text=True)
            self.assertEqual(look.stdout.split(), ['logged2', 'v' * 100], look.stderr)
            self.assertEqual(files(member.dir), before)
            for _ in range(2):
                member.start()
                self.assertEqual(member.contents(), pairs('stored', 3) | pairs('logged', 3))
                member.kill()
            self.assertTrue((member.dir / 'member' / 'member.id').read_text().startswith('format 3 '))


unittest.main()
