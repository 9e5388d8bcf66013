#!/usr/bin/env python3
"""Usage: restore_test.py BIN_DIR [TEST...]

mainstayutl takes its settings from the server's variables, and restores all members of a cluster to the same state.
"""
import datetime
import os
import pathlib
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / 'harness/python'))
from backups import BackupCluster, now  # noqa: E402
from harness import TestCase, main, run, wait_until  # noqa: E402


class RestoreTestCase(TestCase):
    size = 1

    def setUp(self):
        self.c = self.enterContext(BackupCluster(self.size))
        self.m = self.c.members[0]
        self.c.configure(self.c.url, access=('--backup-key-file', self.c.key_file))
        self.variables = {'ETCD_BACKUP_TO': self.c.url, 'ETCD_BACKUP_KEY_FILE': str(self.c.key_file)}
        self.c.wait_until_archived(self.c.start()[0])

    def save(self, pairs):
        self.m.put(pairs)
        return self.c.wait_until_archived(self.m)

    def attempt(self, *arguments, **variables):
        """Runs mainstayutl with the backup settings in its environment instead of its flags."""
        environment = {'PATH': os.environ['PATH'], 'TMPDIR': str(self.c.scratch), **self.variables, **variables}
        return run('mainstayutl', *arguments, env=environment, cwd=self.c.work)

    def utl(self, *arguments, **variables):
        done = self.attempt(*arguments, **variables)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def error(self, *arguments, **variables):
        done = self.attempt(*arguments, **variables)
        self.assertEqual(done.returncode, 1, done.stdout + done.stderr)
        return done.stderr


class SourceTest(RestoreTestCase):
    def test_the_commands_read_the_servers_variables_and_flags_win(self):
        c = self.c
        self.save({'/a/k': 'v'})
        self.assertEqual(self.utl('snapshot', 'get', '/a/k'), '/a/k\nv\n')
        self.assertIn('/a/k', self.utl('snapshot', 'ls'))
        self.assertIn(c.backups()[0], self.utl('snapshot', 'ls', '--backups'))
        self.assertIn('added', self.utl('snapshot', 'diff', '--revision=1'))
        self.assertIn('Unpacked revision 2', self.utl('snapshot', 'unpack', 'db'))
        self.utl('drill')
        self.utl('drill', '--from', c.url, *c.access, ETCD_BACKUP_TO='file:///missing', ETCD_BACKUP_KEY_FILE='/missing')
        self.assertIn('needs --backup-key-file', self.error('drill', '--backup-key-file='))
        self.assertIn('/missing', self.error('drill', ETCD_BACKUP_TO='s3://bucket', ETCD_BACKUP_CREDENTIALS_FILE='/missing'))
        self.assertIn('--from must be', self.error('drill', '--from='))
        self.assertIn('give --from URL or set ETCD_BACKUP_TO', self.error('drill', ETCD_BACKUP_TO=''))
        self.assertIn('and a file name', self.error('snapshot', 'unpack', c.url))

    def test_a_relative_time_counts_back_from_now(self):
        self.save({'k': 'v'})
        written = now()
        wait_until(lambda: self.attempt('snapshot', 'ls', '--at', written).returncode == 0, self.c.logs)
        wait_until(lambda: self.attempt('snapshot', 'get', 'k', '--at', ago(written)).stdout == 'k\nv\n', self.c.logs)
        self.assertIn('the oldest backup is', self.error('snapshot', 'get', 'k', '--at', '-24h'))
        self.assertIn('a negative duration such as -10m', self.error('snapshot', 'get', 'k', '--at', '10m'))


def ago(time):
    """Returns the relative time that lies halfway between `time` and now."""
    elapsed = datetime.datetime.fromisoformat(now()) - datetime.datetime.fromisoformat(time)
    return f'-{elapsed.total_seconds() / 2:.6f}s'


if __name__ == '__main__':
    main()
