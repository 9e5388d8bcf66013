"""Usage: s3_test.py BIN_DIR [TEST...]

Tests backups to an S3 server that denies access, is full, drops connections, returns wrong data or
is slow.
"""

import collections
import contextlib
import os
import pathlib
import random
import re
import threading
import unittest.mock

from tests.harness import main, run, self_signed_certificate, wait_until
from tests.harness.backups import BackupCluster, metric, state
from tests.integration.backup.s3_servers import (
    KEY_ID,
    KEYS,
    SECRET,
    FaultyLink,
    S3TestCase,
    error,
    fill_before_backups,
    refuse,
)


class S3Test(S3TestCase):
    def setUp(self):
        self.link = self.enterContext(contextlib.closing(FaultyLink(self.s3)))
        self.c = self.enterContext(BackupCluster(1))
        self.m, self.credentials = self.c.members[0], self.c.work / 'credentials'
        self.write_credentials(SECRET)
        self.c.configure(self.link.url, access=('--backup-credentials-file', self.credentials))

    def write_credentials(self, secret):
        self.credentials.write_text(
            f'[default]\naws_access_key_id = {KEY_ID}\naws_secret_access_key={secret}\n'
            '[other]\naws_secret_access_key = no\n'
        )

    def test_the_contract_of_all_targets(self):
        done = run(
            'objstore_test',
            '--gtest_filter=*TargetContractTest*',
            env=os.environ | KEYS | {'MAINSTAY_TEST_S3_URL': self.link.url},
        )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertRegex(done.stdout, r'OK \] .*/S3')

    def test_wrong_credentials_are_reported_never_printed_and_can_be_replaced(self):
        self.write_credentials('WRONG' + SECRET)
        self.m.start('--log-level=debug')
        self.assertRegex(
            self.m.expect_log('"advice":"check the credentials'),
            'HTTP 403 SignatureDoesNotMatch.*check the secret key',
        )
        self.assertGreater(metric(self.m, 'failures_total{step="log"}'), 0)
        self.assertEqual(metric(self.m, 'age_seconds'), float('inf'))
        shown = self.c.restore_error()
        self.assertIn('HTTP 403', shown)
        self.m.put({'a': '1'})
        self.write_credentials(SECRET)
        self.assertEqual(self.c.wait_until_archived(self.m), self.c.restored_state())
        shown += (
            self.m.log()
            + self.m.metrics()
            + pathlib.Path(f'/proc/{self.m.process.pid}/cmdline').read_text()
        )
        self.assertNotRegex(shown, f'{KEY_ID}|{re.escape(SECRET)}')

    def test_https_with_credentials_from_the_environment(self):
        cert = self_signed_certificate(self.c.work, 's3')
        link = self.enterContext(contextlib.closing(FaultyLink(self.s3, cert)))
        self.enterContext(unittest.mock.patch.dict(os.environ, KEYS))
        self.c.configure(f'{link.url}&ca-file={cert}')
        self.m.start()
        self.c.wait_until_archived(self.m)
        self.c.utl('drill', '--from', self.c.url)
        self.assertIn('certificate', self.c.restore_error('--from', link.url))

    def test_a_full_bucket_loses_no_backup_and_no_revision(self):
        fill_before_backups(self.m, 2)
        self.m.start('--backup-every=1s', '--backup-keep=1s')
        before = self.c.wait_until_archived(self.m)
        self.addCleanup(self.s3.set_full, False)
        self.s3.set_full(True)
        self.m.put({'while': 'full'})
        during = state(self.m)
        self.assertTrue(self.m.wait_for_log('failed to make a backup'))
        # SeaweedFS reports a full bucket as an internal error, which gets the general advice.
        advice = 'has free space' if self.s3.weed else 'free up space'
        self.assertRegex(self.m.log(), f'failed to make a backup.*"advice":.*{advice}')
        self.assertEqual(self.c.restored_state(), before)
        self.m.put({'still': 'full'})
        self.s3.set_full(False)
        self.c.wait_for_backup(self.m)
        self.c.wait_until_archived(self.m)
        # Stop the member before restoring, because it might otherwise prune the backup that the
        # restore has just chosen.
        self.m.stop()
        self.assertEqual(self.c.restored_state('--at', during[0]), during)

    def test_a_multipart_upload_survives_a_disconnect_in_every_request_and_every_response(self):
        fill_before_backups(self.m, 6)
        attempts = collections.Counter()

        def cut(request):
            which = request.command, request.path, request.headers['range']
            attempts[which] += 1
            if attempts[which] == 1:
                request.rfile.read(int(request.headers.get('content-length', 0)) // 2)
                raise ConnectionError
            return attempts[which] == 2 and (*request.forward(), True)

        self.link.fault = cut
        self.m.start()
        self.assertEqual(self.c.wait_for_backup(self.m), self.c.restored_state())
        paths = [path for _, path, _ in list(attempts)]
        self.assertIn('partNumber=2', '\n'.join(paths))
        self.assertEqual(metric(self.m, 'failures_total{step="backup"}'), 0)

    def test_a_slow_link_delays_neither_compaction_nor_shutdown_and_leaves_no_partial_upload(self):
        fill_before_backups(self.m, 6)
        uploading, finished = threading.Event(), threading.Event()
        self.addCleanup(finished.set)

        def trickle(request):
            if 'partNumber' in request.path:
                self.upload_id = request.path.split('uploadId=')[1].encode()
                uploading.set()
                while request.rfile.read(1000) and not finished.wait(0.05):
                    pass
                raise ConnectionError

        self.link.fault = trickle
        self.m.start()
        wait_until(uploading.is_set, self.m.log)
        self.m.put({'a': '1', 'b': '2'})
        self.m.call('kv/compaction', {'revision': state(self.m)[0], 'physical': True})
        self.m.stop()
        abandoned = self.upload_id
        self.assertIn(abandoned, self.s3.call('GET', '?uploads=')[1])
        self.m.start('--backup-timeout=300ms')
        self.assertTrue(self.m.wait_for_log('raise --backup-timeout'))
        self.m.stop()

        def delay(request):
            finished.wait(0.02 + int(request.headers.get('content-length', 0)) / 5e6)

        self.link.fault = delay
        self.m.start()
        self.assertEqual(self.c.wait_for_backup(self.m), self.c.restored_state())
        self.assertNotIn(abandoned, self.s3.call('GET', '?uploads=')[1])

    def test_a_wal_backlog_is_archived_in_small_segments_over_a_slow_link(self):
        self.m.start()
        self.c.wait_until_archived(self.m)
        self.link.fault = lambda request: refuse(request, 503, 'SlowDown')
        self.m.put({f'k{i}': random.Random(i).randbytes(100000).hex() for i in range(4)})
        sizes = []

        def slow(request):
            if request.command == 'PUT' and '/log/' in request.path:
                sizes.append(int(request.headers['content-length']))
                threading.Event().wait(0.3)

        self.link.fault = slow
        self.assertEqual(self.c.wait_until_archived(self.m), self.c.restored_state())
        self.assertLess(max(sizes), 150000)

    def test_the_drill_fails_while_the_wal_cannot_be_archived(self):
        self.m.start()
        self.c.wait_until_archived(self.m)

        def refuse_log_segments(request):
            if request.command == 'PUT' and '/log/' in request.path and request.read_body():
                return error(403, 'AccessDenied')

        self.link.fault = refuse_log_segments
        self.m.put({'k': 'v'})
        wait_until(lambda: metric(self.m, 'failures_total{step="log"}') > 2, self.m.log)
        self.assertRegex(self.c.attempt('drill', '--from', self.c.url).stdout, 'later log.*FAILED')

    def test_a_stale_listing_does_not_cause_a_backup_to_be_deleted(self):
        self.m.start()
        self.c.wait_until_archived(self.m)
        self.m.stop()
        (first,) = self.c.backups()

        def hide_manifest(request):
            status, body, etag = request.forward()
            return status, body.replace(f'{first}.json<'.encode(), b'hidden<'), etag

        self.link.fault = hide_manifest
        self.m.start('--backup-every=100ms')
        wait_until(lambda: metric(self.m, 'successes_total') > 1, self.m.log)
        self.m.stop()
        self.link.heal()
        self.c.utl('snapshot', 'ls', self.c.url, '--backup', first)

    def test_a_backup_that_fails_verification_does_not_count(self):
        def flip(request):
            if request.command == 'GET' and '.db.' in request.path:
                status, body, _ = request.forward()
                return status, body[:-1] + bytes([body[-1] ^ 1])

        self.link.fault = flip
        self.m.start()
        self.assertTrue(self.m.wait_for_log('is damaged: frame 0'))
        self.assertEqual(metric(self.m, 'successes_total'), 0)
        self.assertEqual(self.c.backups(), [])
        self.link.heal()
        self.c.wait_for_backup(self.m)
        self.assertNotIn('has no manifest', self.m.log())

    def test_backups_succeed_in_a_bucket_that_forbids_deletion(self):
        def deny_deletion(request):
            if request.command == 'DELETE' or 'uploads=' in request.path:
                return error(403, 'AccessDenied')

        self.link.fault = deny_deletion
        self.m.start('--backup-every=200ms')
        wait_until(lambda: metric(self.m, 'successes_total') > 3, self.m.log)
        self.assertGreater(metric(self.m, 'failures_total{step="prune"}'), 0)

    def test_malformed_responses_fail_with_specific_errors(self):
        endless = (
            '<ListBucketResult><IsTruncated>true</IsTruncated>'
            '<NextContinuationToken>a</NextContinuationToken></ListBucketResult>'
        )
        for response, text in (
            ((200, endless), 'does not end'),
            ((200, '<html/>'), 'the response lacks'),
            ((200, '<a>' * 999), 'not the XML'),
            ((200, ' ' * (5 << 20)), 'responded with more than'),
            (error(403, KEY_ID), 'HTTP 403 (hidden); check'),
        ):
            self.link.fault = lambda request, response=response: response
            self.assertIn(text, self.c.restore_error())


if __name__ == '__main__':
    main()
