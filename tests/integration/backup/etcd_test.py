#!/usr/bin/env python3
"""Usage: MAINSTAY_ETCD=BINARY etcd_test.py BIN_DIR [TEST...]

Tests backups together with a stock etcd, which must have etcdutl in the same directory. tools/interop runs this script.
"""
import os
import pathlib
import shutil
import subprocess
import sys

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / 'harness/python'))
from backups import BackupCluster, enable_auth, everything_on, now, state  # noqa: E402
from harness import TestCase, check_output, encode, main, wait_until  # noqa: E402

ETCD = pathlib.Path(os.environ['MAINSTAY_ETCD'])


class EtcdTest(TestCase):
    def test_stock_etcd_restores_an_unpacked_backup(self):
        c = self.enterContext(BackupCluster(1))
        m, = c.members
        m.start('--backup-to=')
        m.put({f'k{i}': 'v' * 500000 for i in range(10)})
        m.stop()
        m.start()
        states = {'zstd.db': c.wait_until_archived(m)}
        m.put({'k': 'from the log'})
        states['unpacked.db'] = c.wait_until_archived(m)
        m.stop()
        subprocess.run(['zstd', '-qd', *c.target.glob('*/snapshots/*.zst'), '-o', c.work / 'zstd.db'], check=True)
        c.utl('snapshot', 'unpack', c.url, c.work / 'unpacked.db')
        c.flags, m.binary = [], ETCD
        for name, expected in states.items():
            shutil.rmtree(m.dir)
            check_output(m.binary.with_name('etcdutl'), 'snapshot', 'restore', c.work / name, *m.identity_flags())
            m.start()
            self.assertEqual(state(m), expected)
            m.stop()
        self.assertEqual(c.utl('snapshot', 'get', m.dir, 'k', '--print-value-only'), 'from the log\n')

    def test_backups_work_in_a_cluster_with_etcd_members(self):
        c = self.enterContext(BackupCluster(3))
        (saver, *others), flags, c.flags = c.members, c.flags, []
        for member in others:
            member.binary = ETCD
            member.launch()
        self.assertTrue(all(member.wait_ready() for member in others))
        saver.start(*flags)
        c.wait_until_archived(saver)
        others[0].put({'by': 'etcd'})
        c.wait_until_archived(saver)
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
        self.assertIn('user name is empty', others[1].post('kv/put', {'key': encode('anonymous')})[1])
        others[0].put({'k': 'archived'})
        last = c.wait_until_archived(saver)
        saver.stop()
        stored = everything_on(c.target)
        self.assertEqual([text for text in (token, b'hunter2', b'anonymous', b'archived') if text in stored], [b'archived'])
        self.assertIn(f'hash {last[2]},', c.utl('snapshot', 'unpack', c.url, c.work / 'db'))


if __name__ == '__main__':
    main()
