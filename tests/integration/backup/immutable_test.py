"""Usage: immutable_test.py BIN_DIR [TEST...]

Tests backups to a bucket whose objects can be neither replaced nor deleted.
"""

import contextlib
import os
import unittest.mock

from tests.harness import main, wait_until
from tests.harness.backups import BackupCluster, metric, state
from tests.integration.backup.s3_servers import KEYS, S3TestCase, error, fill_before_backups
from tests.integration.backup.write_once import ALIBABA, CLOUDFLARE, NO_REASON, WriteOnceLink

STEPS = 'backup', 'log', 'prune'


def failures(member):
    return {
        step: count
        for step in STEPS
        if (count := metric(member, f'failures_total{{step="{step}"}}'))
    }


def wait_for_undeleted_objects(member, matches):
    wait_until(lambda: matches(metric(member, 'undeleted_objects')), member.log)


def lose_each_first_response():
    """Returns a hook for FaultyLink that forwards the first write to each path, but disconnects
    instead of responding.
    """
    answered = set()

    def lose_response(request):
        if request.command in ('PUT', 'POST') and request.path not in answered:
            answered.add(request.path)
            request.forward()
            raise ConnectionError

    return lose_response


class ImmutableTest(S3TestCase):
    def setUp(self):
        self.enterContext(unittest.mock.patch.dict(os.environ, KEYS))

    def backup_cluster(self, size, *flags, **lock):
        self.link = self.enterContext(contextlib.closing(WriteOnceLink(self.s3, **lock)))
        c = self.enterContext(BackupCluster(size))
        c.configure(self.link.url, *flags, access=('--backup-key-file', c.key_file))
        return c

    def wait_until_deleted(self, names, member):
        wait_until(lambda: not names & set(self.link.names('/')), member.log)

    def test_the_lease_is_handed_over_without_a_gap_and_every_revision_is_restored(self):
        c = self.backup_cluster(3)
        first = c.start()[0]
        c.wait_until_archived(first)
        before = c.save(first, {'a': '1'})
        holder = wait_until(
            lambda: next((m for m in c.members if metric(m, 'on_duty')), None), c.logs
        )
        holder.kill()
        survivor = c.running()[0]
        after = c.save(survivor, {'b': '2', 'c': '3'})
        self.assertEqual(c.restored_state(), after)
        self.assertEqual(c.restored_state('--at', before[0]), before)
        c.utl('drill', '--from', c.url)
        self.assertEqual({name[:8] for name in c.backups()}, {'00000001'})
        self.assertEqual([failures(m) for m in c.running()], [{}, {}])

    def test_a_bucket_in_use_is_locked_and_retention_catches_up_without_a_failure(self):
        for refusal in (CLOUDFLARE, NO_REASON):
            with self.subTest(refusal):
                c = self.backup_cluster(
                    1,
                    '--backup-every=300ms',
                    '--backup-keep=1s',
                    '--backup-keep-log=0',
                    period=0,
                    refusal=refusal,
                )
                (m,) = c.start()
                c.wait_for_backup(m)
                self.assertEqual(self.link.names('/lease/'), [])
                self.link.period = float('inf')
                m.put({'a': '1'})
                wait_for_undeleted_objects(m, lambda count: count > 1)
                self.assertEqual(c.wait_for_backup(m), c.restored_state())
                locked = set(self.link.names('/lease/') + self.link.names('/snapshots/'))
                self.link.period = 1
                self.wait_until_deleted(locked, m)
                self.link.period = 0
                wait_for_undeleted_objects(m, lambda count: count == 0)
                self.assertEqual(m.log().count('expired backups are still immutable'), 1)
                self.assertEqual(m.log().count('the backup target is immutable'), 1)
                self.assertIn(refusal[1], m.log())
                # Without a reason, a refused deletion is a failure until the first lease record
                # exists.
                self.assertLessEqual(
                    failures(m).keys(), {'prune'} if refusal == NO_REASON else set()
                )
                m.stop()

    def test_the_drill_notices_writes_that_are_missing_from_the_end_of_the_archive(self):
        c = self.backup_cluster(1)
        (m,) = c.start()
        c.wait_until_archived(m)

        def refuse_log_segments(request):
            if request.command == 'PUT' and '/log/' in request.path and request.read_body():
                return error(*NO_REASON)

        self.link.fault = refuse_log_segments
        m.put({'k': 'v'})
        wait_until(lambda: failures(m).get('log', 0) > 2, m.log)
        m.kill()
        self.assertRegex(c.attempt('drill', '--from', c.url).stdout, 'later log.*FAILED')

    def test_a_cluster_that_kept_running_after_a_restore_is_not_taken_for_replaced(self):
        c = self.backup_cluster(1)
        (m,) = c.start()
        c.wait_until_archived(m)
        with c.restored() as copy:
            copy.restart(*c.flags)
            wait_until(lambda: metric(copy, 'revision'), copy.log)
        # The original cluster is idle, so only its lease records show that it is still running.
        records = len(self.link.names('/lease/'))
        wait_until(lambda: len(self.link.names('/lease/')) > records + 2, m.log)
        self.assertIn('may have been in use after', c.restore_error())

    def test_writes_succeed_although_each_first_response_is_lost(self):
        for mebibytes in (0, 6):
            with self.subTest(mebibytes=mebibytes):
                c = self.backup_cluster(1, refusal=ALIBABA)
                m = c.members[0]
                fill_before_backups(m, mebibytes)
                self.link.fault = lose_each_first_response()
                m.start()
                c.wait_for_backup(m)
                self.assertEqual(c.save(m, {'k': 'v'}), c.restored_state())
                self.assertEqual(failures(m), {})
                if mebibytes > 0:  # Only a multipart upload uses POST.
                    self.assertGreater(self.link.refused['POST'], 0)
                else:
                    self.assertEqual(self.link.refused['POST'], 0)
                m.stop()

    def test_objects_that_fail_verification_stay_without_confusing_a_restore(self):
        c = self.backup_cluster(1)
        damaged = set()

        def damage_first_of_each_kind(request):
            kind = request.path.rpartition('.')[2]
            if request.command == 'PUT' and kind in ('enc', 'log') and kind not in damaged:
                damaged.add(kind)
                path = request.path.removeprefix('/bucket')
                self.assertEqual(self.s3.call('PUT', path, request.read_body()[:-1])[0], 200)
                self.link.stored_at[request.path] = 0
                return 200, b''

        self.link.fault = damage_first_of_each_kind
        (m,) = c.start()
        c.wait_for_backup(m)
        m.put({'a': '1'})
        middle = state(m)
        self.assertEqual(c.save(m, {'b': '2'}), c.restored_state())
        self.assertEqual(c.restored_state('--at', middle[0]), middle)
        self.assertEqual(failures(m), {'backup': 1, 'log': 1})
        self.assertEqual(len(c.backups()), 1)
        self.assertEqual(len(self.link.names('.db.enc')), 2)


if __name__ == '__main__':
    main()
