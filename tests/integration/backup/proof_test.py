"""Usage: proof_test.py BIN_DIR [TEST...]

Tests that the tools act on a history only with proof, and on a doubtful backup only with consent.
The shadows follow Mainstay, so no etcd is needed.
"""

import json
import shutil
import time
import uuid

from tests.harness import Cluster, TestCase, main, wait_until
from tests.harness.backups import BackupCluster, moment
from tests.harness.member_state import revision
from tests.harness.shadow import Shadow, client_url

KEEPS_COPY = 'etcd has another history; keeping the copy'


def flat(text):
    return ' '.join(text.split())


def expect_backups_ok(writer):
    def verdict():
        return flat(writer.try_ctl('backup', 'status').stdout)

    wait_until(lambda: 'Backups: ok' in verdict(), verdict, interval=0.1)


def expect_backups_fail(writer, problem):
    def fails():
        done = writer.try_ctl('backup', 'status')
        return done.returncode == 1 and problem in flat(done.stdout)

    wait_until(fails, lambda: writer.try_ctl('backup', 'status').stdout, interval=0.1)


class ProofTestCase(TestCase):
    def setUp(self):
        self.site = self.enterContext(BackupCluster(1))
        (self.server,) = self.site.members
        self.backup_flags, self.site.flags = self.site.flags, ['--unsafe-no-fsync']

    def read_backups(self, key, *flags):
        return self.site.utl('snapshot', 'get', self.site.url, key, '--print-value-only', *flags)


class ShadowTest(ProofTestCase):
    def setUp(self):
        super().setUp()
        self.server.start()
        self.server.put({'init': 'done', 'uid': str(uuid.uuid4()), 'password': 'first'})

    def start_shadow(self, *flags, name='shadow'):
        urls = [client_url(self.server)]
        shadow = Shadow(self.site, urls, '--compact-hash-check-time=250ms', *flags, name=name)
        shadow.start()
        shadow.wait_for_state('equal')
        return shadow

    def restart_empty(self):
        self.server.lose_disk()
        self.server.start()
        self.server.put({'init': 'done'})

    def expect_kept_copy(self, shadow):
        wait_until(lambda: shadow.verdict().get('other_history'), shadow.log_tail, interval=0.1)
        status = shadow.try_ctl('status')
        self.assertEqual(status.returncode, 1)
        self.assertRegex(flat(status.stdout), 'snapshot save.*from the backups.*backup accept')
        self.assertEqual(shadow.metric('mainstay_shadow_other_history'), 1)
        self.assertEqual(shadow.ctl('get', 'password', '--consistency=s'), 'password\nfirst\n')

    def test_the_copy_outlasts_an_empty_cluster_and_is_followed_again_after_its_restore(self):
        shadow = self.start_shadow()
        self.restart_empty()
        shadow.expect_log(KEEPS_COPY)
        shadow.kill()
        self.server.put({f'new{i}': 'v' for i in range(20)})  # It overtakes the copy.
        self.server.call('kv/compaction', {'revision': revision(self.server)})
        shadow.launch()
        self.expect_kept_copy(shadow)

        saved = self.site.work / 'saved.db'
        shadow.ctl('snapshot', 'save', saved)
        self.server.lose_disk()
        self.site.utl('snapshot', 'restore', saved, *self.server.identity_flags())
        self.server.start()
        self.server.put({'password': 'second'})
        wait_until(
            lambda: shadow.try_ctl('get', 'password').stdout == 'password\nsecond\n',
            shadow.log_tail,
        )
        self.assertNotIn('other_history', shadow.verdict())

    def test_a_very_early_snapshot_displaces_the_copy_only_if_it_is_accepted(self):
        early = self.site.work / 'early.db'
        self.server.ctl('snapshot', 'save', early)
        self.server.put({f'later{i}': 'v' for i in range(10)})
        shadow = self.start_shadow()
        self.server.lose_disk()
        bump = '--bump-revision=1000', '--mark-compacted'
        self.site.utl('snapshot', 'restore', early, *bump, *self.server.identity_flags())
        self.server.start()
        self.expect_kept_copy(shadow)
        self.assertEqual(shadow.ctl('get', 'later0', '--consistency=s'), 'later0\nv\n')

        shadow.ctl('backup', 'accept')
        self.assertEqual(shadow.ctl('get', 'later0'), '')

    def test_a_stranger_that_has_overtaken_and_compacted_is_no_gap(self):
        shadow = self.start_shadow()
        shadow.stop()
        self.restart_empty()
        for _ in range(3):  # Its Raft term and index pass those of the lost cluster.
            self.server.restart()
            self.server.put({f'new{i}': 'v' for i in range(5)})
        self.server.call('kv/compaction', {'revision': revision(self.server)})
        shadow.launch()
        self.expect_kept_copy(shadow)

        shadow.ctl('backup', 'accept')
        self.assertEqual(shadow.ctl('get', 'password'), '')

    def test_a_stranger_that_is_compacted_at_the_last_revision_is_not_followed(self):
        shadow = self.start_shadow()
        last = revision(self.server)
        shadow.stop()
        self.restart_empty()
        for _ in range(3):
            self.server.restart()
            self.server.put({f'new{i}': 'v' for i in range(5)})
        self.server.call('kv/compaction', {'revision': last})
        shadow.launch()
        self.expect_kept_copy(shadow)

    def test_a_stranger_with_the_same_last_revision_is_not_followed(self):
        self.server.put({'heartbeat': 'up'})
        shadow = self.start_shadow()
        shadow.stop()
        self.restart_empty()
        self.server.put({'uid': str(uuid.uuid4()), 'password': 'other', 'heartbeat': 'up'})
        for _ in range(3):
            self.server.restart()
            self.server.put({f'new{i}': 'v' for i in range(5)})
        shadow.launch()
        self.expect_kept_copy(shadow)
        self.assertEqual(shadow.verdict()['other_history'], 'revision 5 has other keys')

    def test_the_deletion_of_a_key_that_the_copy_lacks_is_a_difference(self):
        uid = self.server.contents()['uid']
        self.server.put({'a': '1', 'heartbeat': 'up'})
        shadow = self.start_shadow()
        shadow.stop()
        # The same history is written again, with one more key in an earlier revision.
        self.restart_empty()
        self.server.put({'uid': uid, 'password': 'first'})
        self.assertEqual(self.server.try_ctl('txn', input='\nput a 1\nput b 1\n\n\n').returncode, 0)
        self.server.put({'heartbeat': 'up'})
        self.server.ctl('del', 'b')
        self.server.put({f'new{i}': 'v' for i in range(15)})
        self.server.restart()
        shadow.launch()
        self.assertIn('lacks a key', shadow.wait_for_state('different')['difference'])

    def test_status_says_why_the_shadow_cannot_connect(self):
        shadow = self.start_shadow()
        shadow.kill()
        self.server.kill()
        shadow.launch()
        problem = wait_until(lambda: shadow.verdict().get('problem'), shadow.log_tail, interval=0.1)
        self.assertIn(client_url(self.server), problem)

    def test_an_accepted_history_becomes_the_default_but_gets_no_past(self):
        shadow = self.start_shadow(*self.backup_flags)
        expect_backups_ok(shadow)
        then, lost = moment(), shadow.lineage_id()
        self.restart_empty()
        self.expect_kept_copy(shadow)
        self.assertEqual(self.read_backups('password'), 'first\n')

        self.assertIn('A restore now uses lineage', shadow.ctl('backup', 'accept'))
        expect_backups_ok(shadow)
        self.assertEqual(self.read_backups('password'), '')
        self.assertEqual(self.read_backups('password', '--lineage', lost), 'first\n')
        self.assertIn('--lineage', self.site.restore_error('--at', then))
        self.assertIn('--lineage', shadow.ctl_error('get', 'password', '--at', then))

    def test_a_new_shadow_of_another_cluster_with_equal_flags_reads_nothing_of_the_first(self):
        first = self.start_shadow(*self.backup_flags)
        expect_backups_ok(first)
        first.stop()
        self.restart_empty()
        self.server.put({f'new{i}': 'v' for i in range(6)})
        self.server.call('kv/compaction', {'revision': revision(self.server)})
        second = self.start_shadow(*self.backup_flags, name='second')
        expect_backups_fail(second, 'a restore needs --lineage')
        self.assertIn('choose one with --lineage', self.site.restore_error())
        second.ctl_error('undelete', 'password', '--yes')
        self.assertNotIn('password', self.server.contents())

    def test_outdated_users_fail_status_and_stop_a_restore(self):
        shadow = self.start_shadow(*self.backup_flags)
        self.server.ctl('role', 'add', 'first')
        changed = time.time()

        def has_copied():
            return shadow.verdict().get('users_time', 0) > changed

        wait_until(has_copied, shadow.log_tail, interval=0.1)
        self.server.ctl('role', 'add', 'second')  # The shadow takes one snapshot an hour for that.
        # The target may still record the first change as missing, so the time must be the second's.
        wait_until(lambda: shadow.verdict().get('users_outdated'), shadow.log_tail, interval=0.1)
        since = time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(shadow.verdict()['users_time']))
        expect_backups_fail(shadow, f"change of etcd's users or roles that was made after {since}")
        self.assertIn('--despite-doubts', self.site.restore_error())
        self.assertEqual(self.read_backups('password', '--despite-doubts'), 'first\n')


class MemberTest(ProofTestCase):
    def restore(self, name, *flags):
        self.server.dir = self.site.work / name
        self.site.utl('restore', '--from', self.site.url, *self.server.identity_flags(), *flags)
        self.server.start(*self.backup_flags)

    def test_a_rehearsal_copy_is_no_part_of_the_past(self):
        self.server.start(*self.backup_flags)
        self.site.save(self.server, {'db': 'production'})
        production, directory = self.server.lineage_id(), self.server.dir
        self.server.stop()
        self.restore('copy')
        self.site.save(self.server, {'db': 'rehearsal'})
        then = moment()
        self.site.save(self.server, {'other': 'x'})
        self.server.stop()

        self.server.dir = directory
        self.server.start(*self.backup_flags)
        self.site.save(self.server, {'other': 'y'})
        expect_backups_fail(self.server, f'a restore needs --lineage {production}')
        self.server.stop()
        self.restore('restored', '--lineage', production)
        self.site.save(self.server, {'db': 'accident'})
        expect_backups_ok(self.server)
        self.server.ctl('revert', 'db', '--at', then, '--yes')
        self.assertEqual(self.server.contents()['db'], 'production')
        self.assertEqual(self.read_backups('db', '--at', then), 'production\n')

    def test_a_member_accepts_its_history_only_in_place_of_one_that_has_stopped(self):
        (other,) = self.enterContext(Cluster(1, '--backup-unencrypted')).members
        other.start(*self.backup_flags)
        other.put({'k': 'other'})
        expect_backups_ok(other)
        self.server.start(*self.backup_flags)
        self.site.save(self.server, {'k': 'own'})
        expect_backups_fail(self.server, 'mainstayctl backup accept')

        def is_refused():  # A starved cluster can miss the rounds for which the command waits.
            return 'stop the other cluster' in self.server.try_ctl('backup', 'accept').stderr

        wait_until(is_refused, self.server.log_tail)
        other.stop()
        accepted = self.server.ctl('backup', 'accept')
        self.assertRegex(accepted, r'will be deleted as their backups expire:\n  \w{16} in ')
        self.server.restart(*self.backup_flags)
        expect_backups_ok(self.server)
        self.assertEqual(self.read_backups('k'), 'own\n')

    def test_an_alarm_fails_status_and_the_drill_and_stops_a_restore_until_consent(self):
        self.server.start(*self.backup_flags)
        self.site.save(self.server, {'k': 'v'})
        self.server.call('maintenance/alarm', {'action': 1, 'memberID': 1, 'alarm': 'CORRUPT'})
        expect_backups_fail(self.server, 'the cluster has raised the CORRUPT alarm')
        self.server.stop()
        self.assertEqual(self.site.attempt('drill', '--from', self.site.url).returncode, 1)
        for flags in (), ('--at', 'latest'), ('--at', 2):
            self.assertIn('CORRUPT alarm; add --despite-doubts', self.site.restore_error(*flags))

        shutil.rmtree(self.server.dir)
        restore = 'restore', '--from', self.site.url, *self.server.identity_flags()
        plan = json.loads(self.site.utl(*restore, '--despite-doubts', '--dry-run', '-w', 'json'))
        self.assertIn('--despite-doubts', plan['members'][0]['command'])
        done = self.site.attempt(*restore, '--plan', plan['plan'], '--despite-doubts')
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn('Warning: the cluster has raised', done.stderr)


if __name__ == '__main__':
    main()
