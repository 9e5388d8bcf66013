"""Usage: MAINSTAY_ETCD=BINARY etcd_test.py BIN_DIR [TEST...]

Tests backups, snapshots and a full store together with a stock etcd, which must have etcdutl in the
same directory. tools/dev interop runs this script.
"""

import os
import pathlib
import re
import shutil
import subprocess

from tests.harness import TestCase, check_output, encode, main, start_together, wait_until
from tests.harness.backups import BackupCluster, enable_auth, everything_on, now, state

ETCD = pathlib.Path(os.environ['MAINSTAY_ETCD'])


class EtcdTest(TestCase):
    def test_stock_etcd_restores_an_unpacked_backup(self):
        cluster = self.enterContext(BackupCluster(1))
        (member,) = cluster.members
        member.start('--backup-to=')
        member.put({f'k{i}': 'v' * 500000 for i in range(10)})
        member.restart()
        states = {'zstd.db': cluster.wait_until_archived(member)}
        states['unpacked.db'] = cluster.save(member, {'k': 'from the log'})
        member.stop()
        subprocess.run(
            [
                'zstd',
                '-qd',
                *cluster.target.glob('*/snapshots/*.zst'),
                '-o',
                cluster.work / 'zstd.db',
            ],
            check=True,
        )
        cluster.utl('snapshot', 'unpack', cluster.url, cluster.work / 'unpacked.db')
        cluster.flags, member.binary = [], ETCD
        for name, expected in states.items():
            shutil.rmtree(member.dir)
            check_output(
                member.binary.with_name('etcdutl'),
                'snapshot',
                'restore',
                cluster.work / name,
                *member.identity_flags(),
            )
            member.start()
            self.assertEqual(state(member), expected)
            member.stop()
        self.assertEqual(
            cluster.utl('snapshot', 'get', member.dir, 'k', '--print-value-only'), 'from the log\n'
        )

    def test_stock_etcd_restores_a_full_store_with_prefix_quotas(self):
        member = self.member(f'--quota-backend-bytes={16 << 20}')
        member.ctl('quota', 'set', '/a/', '--keys=1')
        expected = member.contents() | member.put({f'k{i}': 'v' * 1_000_000 for i in range(17)})
        self.assertIn(
            'database space exceeded',
            member.post('kv/put', {'key': encode('k'), 'value': encode('v' * 1_000_000)})[1],
        )
        wait_until(lambda: 'NOSPACE' in member.ctl('alarm', 'list'), member.log)
        member.ctl('snapshot', 'save', member.dir.parent / 'full.db')
        member.stop()
        shutil.rmtree(member.dir)
        member.binary = ETCD
        check_output(
            ETCD.with_name('etcdutl'),
            'snapshot',
            'restore',
            member.dir.parent / 'full.db',
            *member.identity_flags(),
        )
        member.start()
        self.assertEqual(member.contents(), expected)
        self.assertEqual(member.get('/health')[0], 200)

    def test_the_reserve_and_prefix_quotas_are_off_beside_etcd_members(self):
        cluster = self.cluster(3, f'--quota-backend-bytes={16 << 20}')
        mainstay, *others = cluster.members
        for member in others:
            member.binary = ETCD
        start_together(others, f'--quota-backend-bytes={1 << 30}')
        mainstay.start()
        wait_until(
            lambda: re.search('Reserve: +off until .*: m., m.\n', mainstay.ctl('quota', 'status')),
            cluster.logs,
        )
        self.assertIn('runs etcd', others[0].try_ctl('quota', 'list').stderr)
        all_voters = r'(?s)3 of 3 voters.*etcd 3.7.*etcd 3.7'
        wait_until(lambda: re.search(all_voters, mainstay.try_ctl('status').stdout), cluster.logs)
        mainstay.ctl('quota', 'set', 'k', '--keys=1')
        mainstay.put({f'k{i}': 'v' * 1_000_000 for i in range(16)})
        self.assertIn(
            'database space exceeded',
            mainstay.post('kv/put', {'key': encode('k'), 'value': encode('v' * 1_000_000)})[1],
        )
        wait_until(lambda: 'NOSPACE' in others[0].ctl('alarm', 'list'), cluster.logs)
        for member in cluster.members:
            self.assertIn(
                'database space exceeded',
                member.post('kv/put', {'key': encode('compact_rev_key')})[1],
            )
            self.assertEqual(member.contents(), mainstay.contents())

    def test_backups_work_in_a_cluster_with_etcd_members(self):
        cluster = self.enterContext(BackupCluster(3))
        saver, *others = cluster.members
        flags, cluster.flags = cluster.flags, []
        for member in others:
            member.binary = ETCD
        start_together(others)
        saver.start(*flags)
        cluster.wait_until_archived(saver)
        others[0].put({'by': 'etcd'})
        cluster.wait_until_archived(saver)
        self.assertRegex(saver.ctl('backup', 'now'), f'Revision: {state(others[0])[0]}\n')
        self.assertIn('Not included: m2 runs etcd', saver.ctl('backup', 'status'))
        self.assertIn('runs etcd', others[0].try_ctl('backup', 'now').stderr)
        early, early_time = state(others[0]), now()
        others[1].call('lease/grant', {'ID': 7, 'TTL': 3})
        others[1].call('kv/put', {'key': encode('expires'), 'value': encode('v'), 'lease': 7})
        wait_until(lambda: 'expires' not in saver.contents(), cluster.logs)
        self.assertEqual(cluster.wait_until_archived(others[0]), cluster.restored_state())
        self.assertEqual(cluster.restored_state('--at', early_time), early)
        token = enable_auth(others[0])
        saver.log_in('hunter2')
        others[0].put({'with': 'a token'})
        cluster.wait_until_archived(saver)
        self.assertIn(
            'user name is empty', others[1].post('kv/put', {'key': encode('anonymous')})[1]
        )
        others[0].put({'k': 'archived'})
        last = cluster.wait_until_archived(saver)
        saver.stop()
        stored = everything_on(cluster.target)
        self.assertEqual(
            [text for text in (token, b'hunter2', b'anonymous', b'archived') if text in stored],
            [b'archived'],
        )
        self.assertIn(
            f'hash {last[2]},', cluster.utl('snapshot', 'unpack', cluster.url, cluster.work / 'db')
        )


if __name__ == '__main__':
    main()
