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
        c = self.enterContext(BackupCluster(1))
        (m,) = c.members
        m.start('--backup-to=')
        m.put({f'k{i}': 'v' * 500000 for i in range(10)})
        m.restart()
        states = {'zstd.db': c.wait_until_archived(m)}
        states['unpacked.db'] = c.save(m, {'k': 'from the log'})
        m.stop()
        subprocess.run(
            ['zstd', '-qd', *c.target.glob('*/snapshots/*.zst'), '-o', c.work / 'zstd.db'],
            check=True,
        )
        c.utl('snapshot', 'unpack', c.url, c.work / 'unpacked.db')
        c.flags, m.binary = [], ETCD
        for name, expected in states.items():
            shutil.rmtree(m.dir)
            check_output(
                m.binary.with_name('etcdutl'),
                'snapshot',
                'restore',
                c.work / name,
                *m.identity_flags(),
            )
            m.start()
            self.assertEqual(state(m), expected)
            m.stop()
        self.assertEqual(
            c.utl('snapshot', 'get', m.dir, 'k', '--print-value-only'), 'from the log\n'
        )

    def test_stock_etcd_restores_a_full_store_with_prefix_quotas(self):
        m = self.member(f'--quota-backend-bytes={16 << 20}')
        m.ctl('quota', 'set', '/a/', '--keys=1')
        expected = m.contents() | m.put({f'k{i}': 'v' * 1_000_000 for i in range(17)})
        self.assertIn(
            'database space exceeded',
            m.post('kv/put', {'key': encode('k'), 'value': encode('v' * 1_000_000)})[1],
        )
        wait_until(lambda: 'NOSPACE' in m.ctl('alarm', 'list'), m.log)
        m.ctl('snapshot', 'save', m.dir.parent / 'full.db')
        m.stop()
        shutil.rmtree(m.dir)
        m.binary = ETCD
        check_output(
            ETCD.with_name('etcdutl'),
            'snapshot',
            'restore',
            m.dir.parent / 'full.db',
            *m.identity_flags(),
        )
        m.start()
        self.assertEqual(m.contents(), expected)
        self.assertEqual(m.get('/health')[0], 200)

    def test_the_reserve_and_prefix_quotas_are_off_beside_etcd_members(self):
        c = self.cluster(3, f'--quota-backend-bytes={16 << 20}')
        mainstay, *others = c.members
        for member in others:
            member.binary = ETCD
        start_together(others, f'--quota-backend-bytes={1 << 30}')
        mainstay.start()
        wait_until(
            lambda: re.search('Reserve: +off until .*: m., m.\n', mainstay.ctl('quota', 'status')),
            c.logs,
        )
        self.assertIn('runs etcd', others[0].try_ctl('quota', 'list').stderr)
        all_voters = r'(?s)3 of 3 voters.*etcd 3.7.*etcd 3.7'
        wait_until(lambda: re.search(all_voters, mainstay.try_ctl('status').stdout), c.logs)
        mainstay.ctl('quota', 'set', 'k', '--keys=1')
        mainstay.put({f'k{i}': 'v' * 1_000_000 for i in range(16)})
        self.assertIn(
            'database space exceeded',
            mainstay.post('kv/put', {'key': encode('k'), 'value': encode('v' * 1_000_000)})[1],
        )
        wait_until(lambda: 'NOSPACE' in others[0].ctl('alarm', 'list'), c.logs)
        for member in c.members:
            self.assertIn(
                'database space exceeded',
                member.post('kv/put', {'key': encode('compact_rev_key')})[1],
            )
            self.assertEqual(member.contents(), mainstay.contents())

    def test_backups_work_in_a_cluster_with_etcd_members(self):
        c = self.enterContext(BackupCluster(3))
        saver, *others = c.members
        flags, c.flags = c.flags, []
        for member in others:
            member.binary = ETCD
        start_together(others)
        saver.start(*flags)
        c.wait_until_archived(saver)
        others[0].put({'by': 'etcd'})
        c.wait_until_archived(saver)
        self.assertRegex(saver.ctl('backup', 'now'), f'Revision: {state(others[0])[0]}\n')
        self.assertIn('Not included: m2 runs etcd', saver.ctl('backup', 'status'))
        self.assertIn('runs etcd', others[0].try_ctl('backup', 'now').stderr)
        early, early_time = state(others[0]), now()
        others[1].call('lease/grant', {'ID': 7, 'TTL': 3})
        others[1].call('kv/put', {'key': encode('expires'), 'value': encode('v'), 'lease': 7})
        wait_until(lambda: 'expires' not in saver.contents(), c.logs)
        self.assertEqual(c.wait_until_archived(others[0]), c.restored_state())
        self.assertEqual(c.restored_state('--at', early_time), early)
        token = enable_auth(others[0])
        saver.log_in('hunter2')
        others[0].put({'with': 'a token'})
        c.wait_until_archived(saver)
        self.assertIn(
            'user name is empty', others[1].post('kv/put', {'key': encode('anonymous')})[1]
        )
        others[0].put({'k': 'archived'})
        last = c.wait_until_archived(saver)
        saver.stop()
        stored = everything_on(c.target)
        self.assertEqual(
            [text for text in (token, b'hunter2', b'anonymous', b'archived') if text in stored],
            [b'archived'],
        )
        self.assertIn(f'hash {last[2]},', c.utl('snapshot', 'unpack', c.url, c.work / 'db'))


if __name__ == '__main__':
    main()
