#!/usr/bin/env python3
"""takeover_test.py BIN: the programs on directories that real etcds left after kill -9.

Each etcd-X.Y.tar.gz holds such a directory and what that etcd answered last. `tests/conformance/migration fixture` makes them.
"""
import fcntl
import json
import pathlib
import shutil
import socket
import subprocess
import sys
import unittest

from member_state import cluster_version, describe, disarm, files, log_in, logged
from members import Cluster, until

BIN = sys.argv.pop(1)


class TakeoverTest(unittest.TestCase):
    def cluster(self, size):
        cluster = Cluster(BIN, size)
        self.addCleanup(cluster.close)
        return cluster

    def unpack(self, version):
        cluster = self.cluster(1)
        shutil.unpack_archive(pathlib.Path(__file__).with_name(f'etcd-{version}.tar.gz'), cluster.work)
        for path in cluster.work.rglob('*'):
            shutil.chown(path, cluster.work.stat().st_uid)
        return cluster.members[0], json.loads((cluster.work / 'state.json').read_text())

    def export(self, member, version, *flags):
        out = member.dir.with_name(member.dir.name + '.out')
        member.cluster.run('mainstayutl', 'export', '--data-dir', member.dir, '--output-dir', out, '--storage-version', version, *flags)
        member.dir = out

    def test_each_version_is_served_and_exported(self):
        for version in ('3.5', '3.6', '3.7'):
            with self.subTest(version):
                member, state = self.unpack(version)
                snap, wal = files(member.dir / 'member/snap'), files(member.wal)
                member.start()
                self.assertGreater(logged(member, 'converted the data of etcd')['entries-only-in-log'], 3)
                self.assertEqual(describe(member), state)
                self.assertEqual(files(member.dir / 'member/snap.etcd'), snap)
                self.assertEqual(files(member.wal / 'wal.etcd'), wal)
                disarm(member)
                member.put({'new': 'not flushed'})
                state = describe(member)
                member.kill()
                self.export(member, version)
                member.start()
                self.assertEqual(describe(member), state)
                self.assertEqual(cluster_version(member), version)

    def test_log_in_a_folder_of_its_own(self):
        member, state = self.unpack('3.6')
        wal = member.wal.rename(member.cluster.work / 'wal')
        before = files(member.dir)
        self.assertIn('check --wal-dir', member.refusal())
        self.assertEqual(files(member.dir), before)
        member.start('--wal-dir', wal)
        self.assertEqual(describe(member), state)
        member.kill()
        self.assertRaisesRegex(AssertionError, 'check --wal-dir', self.export, member, '3.6')
        self.export(member, '3.6', '--wal-dir', wal)

    def test_a_start_that_fails_on_its_configuration_takes_nothing_over(self):
        member, _ = self.unpack('3.5')
        work, before = member.cluster.work, files(member.dir)
        busy = socket.create_server(('127.0.0.1', 0))
        self.addCleanup(busy.close)
        busy_url, free = f'http://127.0.0.1:{busy.getsockname()[1]}', '127.0.0.1:0'
        for name, days in ('good', '1'), ('expired', '-1'):
            subprocess.run(f'openssl req -new -newkey ed25519 -nodes -keyout {name}.key -subj /CN=a | '
                           f'openssl x509 -req -key {name}.key -days {days} -out {name}',
                           shell=True, cwd=work, check=True, capture_output=True)

        def tls(name):
            return [f'--listen-metrics-urls=https://{free}', f'--cert-file={work / name}', f'--key-file={work / name}.key']
        for words, flags in (('address already in use', [f'--listen-client-urls={busy_url}']),
                             ('no-such-key', [f'--backup-to=file://{work}/backups', '--backup-key-file=no-such-key']),
                             ('needs an empty data directory', [f'--listen-migration-urls=http://{free}']),
                             ('malformed crl', [*tls('good'), f'--trusted-ca-file={work}/good', f'--client-crl-file={work}/good']),
                             ('has expired', tls('expired'))):
            self.assertIn(words, member.refusal(*flags))
            self.assertEqual(files(member.dir), before, words)

    def test_both_locks_of_etcd_are_respected(self):
        member, _ = self.unpack('3.7')
        before = files(member.dir)
        for lock, path in ((fcntl.flock, member.dir / 'member/snap/db'), (fcntl.lockf, member.segments()[-1])):
            with open(path, 'r+b') as file:
                lock(file, fcntl.LOCK_EX)
                self.assertIn(f'{path} is locked by another process', member.refusal())
        self.assertEqual(files(member.dir), before)

    def test_the_operator_raises_the_cluster_version(self):
        member, _ = self.unpack('3.5')
        member.start('--enable-v2=false', '--proxy=off', '--experimental-initial-corrupt-check=true')
        log_in(member)
        for learner in member.call('cluster/member/list', {})['members']:
            if learner.get('isLearner'):  # it never ran, so its version is unknown
                member.call('cluster/member/remove', {'ID': learner['ID']})
        member.stop()
        member.start()
        self.assertTrue(member.says('the cluster version stays as it was found'))
        self.assertEqual(cluster_version(member), '3.5')
        member.stop()
        member.start('--raise-cluster-version')
        until(lambda: cluster_version(member) == '3.7', member.log)
        member.stop()
        member.start()
        log_in(member)
        for action, version in (('ENABLE', '3.6'), ('CANCEL', '3.7')):  # a cancelled downgrade needs no flag
            member.call('maintenance/downgrade', {'action': action, 'version': '3.6'})
            until(lambda: cluster_version(member) == version, member.log)

    def test_export_refuses_what_etcd_must_not_get(self):
        member, state = self.unpack('3.7')
        member.start()
        self.assertRaisesRegex(AssertionError, 'held by another process', self.export, member, '3.7')
        member.stop()
        self.assertRaisesRegex(AssertionError, 'must be 3.5', self.export, member, '3.4')
        self.assertRaisesRegex(AssertionError, 'cluster version is above 3.5', self.export, member, '3.5')
        self.assertRaisesRegex(AssertionError, 'is not empty', self.export, member, '3.7', '--output-dir', member.dir)
        (member.dir / 'member/log.incomplete').touch()
        self.assertRaisesRegex(AssertionError, 'has lost entries', self.export, member, '3.7')
        (member.dir / 'member/log.incomplete').unlink()
        self.export(member, '3.5', '--whole-cluster')
        member.start()
        self.assertEqual((describe(member), cluster_version(member)), (state, '3.5'))


unittest.main()
