"""Tests `mainstayctl quota`, and what an operator sees of a full store."""

import concurrent.futures
import json
import re
import shutil

from tests.harness import ALL_KEYS, FastTestCase, encode, main, run, wait_until
from tests.harness.backups import BackupCluster


class QuotaTest(FastTestCase):
    def test_a_quota_is_set_listed_enforced_and_deleted(self):
        member = self.member()
        self.assertEqual(member.ctl('quota', 'list'), '')
        member.ctl('quota', 'set', '/registry/*/', '--keys=2', '--bytes=1.5MiB')
        member.put({'/registry/pods/a': '1', '/registry/pods/b': '2', '/registry/jobs/a': '3'})
        self.assertRegex(
            member.ctl_error('put', '/registry/pods/c', '3'),
            '(?s)prefix quota exceeded.*/registry/pods/ holds 2 keys',
        )
        warning = member.wait_for_entry(
            'a write exceeds a prefix quota; delete keys under the prefix or raise the quota'
        )
        self.assertEqual(warning['prefix'], '/registry/pods/')
        self.assertRegex(
            member.ctl('quota', 'list'),
            r'(?s)/registry/pods/ +2 of 2 +\d+ B of 1.6 MB.*/registry/jobs/ +1 of 2',
        )
        (listed,) = json.loads(member.ctl('quota', 'list', '-w', 'json'))['quotas']
        self.assertEqual(listed['quota'], {'pattern': '/registry/*/', 'bytes': 1572864, 'keys': 2})
        quota_is_used_up = r'^mainstay_prefix_quota_used_ratio.* 1$'
        wait_until(lambda: re.search(quota_is_used_up, member.metrics(), re.MULTILINE))
        self.assertNotIn(
            '/registry', member.metrics(), 'metrics need no login, so they must not show keys'
        )

        member.ctl('quota', 'set', '/registry/*/', '--keys=2', '--warn-only')
        member.put({'/registry/pods/c': '3'})
        self.assertIn('\nmainstay_prefix_quota_warnings_total 1\n', member.metrics())
        member.ctl('quota', 'delete', '/registry/*/')
        self.assertIn(
            'no quota has this pattern', member.ctl_error('quota', 'delete', '/registry/*/')
        )
        wait_until(lambda: '\nmainstay_prefix_quota_used_ratio 0\n' in member.metrics())

    def test_bad_input_gets_a_clear_error(self):
        member = self.member()
        self.assertIn(
            'whole path component', member.ctl_error('quota', 'set', '/registry/*', '--keys=1')
        )
        self.assertIn('needs a positive limit', member.ctl_error('quota', 'set', '/registry/'))
        for size in '', '-1', '1X', '1.2.3', '1GiBB', '99999999T':
            self.assertIn(
                '--bytes must be a size', member.ctl_error('quota', 'set', '/a/', f'--bytes={size}')
            )
        for flag in (
            '--emergency-compaction-retention=0s',
            '--protected-prefixes=a,',
            '--protected-prefixes=/a*',
        ):
            self.assertIn(flag.split('=')[0], run('mainstay', flag).stderr)

    def test_quotas_are_not_keys(self):
        member = self.member()
        member.ctl('quota', 'set', 'b', '--keys=1')
        self.assertEqual(member.contents(), {})
        self.assertEqual(member.call('kv/deleterange', ALL_KEYS)['header']['revision'], '1')
        member.put({'b1': ''})
        self.assertIn('prefix quota exceeded', member.ctl_error('put', 'b2', ''))

    def test_simultaneous_changes_all_count(self):
        member = self.member()
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda i: member.ctl('quota', 'set', i, '--keys=1'), range(12)))
        self.assertEqual(len(json.loads(member.ctl('quota', 'list', '-w', 'json'))['quotas']), 12)

    def test_a_restore_has_the_quotas_of_its_moment(self):
        cluster = self.enterContext(BackupCluster(1))
        (member,) = cluster.start()
        cluster.wait_for_backup(member)
        for keys in 2, 3:
            member.ctl('quota', 'set', '/a/', f'--keys={keys}')
            member.put({'/a/1': ''})
        cluster.wait_until_archived(member)
        for revision in 2, 3:
            with cluster.restored('--at', revision) as restored:
                self.assertIn(f'1 of {revision}', restored.ctl('quota', 'list'))

    def test_a_repaired_member_has_the_quotas(self):
        leader, member, _ = self.cluster(3).start()
        member.stop()
        leader.ctl('quota', 'set', '/a/', '--keys=1')
        shutil.rmtree(member.dir / 'member/store')
        member.start()
        self.assertIn('/a/', member.ctl('quota', 'list'))

    def test_an_alarm_of_an_undefined_type_is_refused(self):
        member = self.member()
        for action in 'ACTIVATE', 'GET':
            request = {'action': action, 'memberID': 1, 'alarm': 1001}
            self.assertEqual(member.post('maintenance/alarm', request)[0], 400, action)

    def test_quotas_survive_a_snapshot_and_its_restore(self):
        member = self.member()
        member.ctl('quota', 'set', '/a/', '--keys=1')
        member.put({'/a/1': ''})
        snapshot = member.dir.parent / 'snapshot.db'
        member.ctl('snapshot', 'save', snapshot)
        restored = self.member_from_snapshot(snapshot)
        self.assertIn('prefix quota exceeded', restored.ctl_error('put', '/a/2', ''))

    def test_a_full_store_names_its_largest_prefix_and_keeps_a_reserve(self):
        member = self.member(f'--quota-backend-bytes={16 << 20}', '--protected-prefixes=/vital/*/')
        member.put({f'/registry/secrets/{i}': 'x' * 1_000_000 for i in range(17)})
        self.assertIn(
            'database space exceeded',
            member.ctl_error('put', '/registry/secrets/last', input='x' * 1_000_000),
        )
        wait_until(lambda: 'alarm:NOSPACE' in member.ctl('alarm', 'list'))
        self.assertIn('database space exceeded', member.ctl_error('put', '/vital/a', ''))
        member.put({'/vital/a/b': '', '/tenant/leases/team/a': ''})
        self.assertIn('ALARM NOSPACE', member.get('/health')[1])
        self.assertEqual(member.get('/health?exclude=NOSPACE')[0], 200)
        warning = member.wait_for_entry(
            'the store is almost full; compact it, delete keys or raise --quota-backend-bytes'
        )
        self.assertRegex(
            warning['largest-prefixes'], r'^/registry/secrets/ \(1\d MB live, 0 B history\)'
        )
        self.assertRegex(
            member.ctl('quota', 'status'),
            r'(?s)17 MB of 17 MB \(101%\).*NOSPACE alarm: +active.*Reserve: +1.0 MB.*'
            r'/registry/secrets/ +17 ',
        )
        self.assertRegex(member.ctl('quota', 'status', '/vital/'), r'/vital/ +1 ')
        deleted = member.call('kv/deleterange', {'key': encode('/registry/secrets/0')})
        member.ctl('compaction', '--physical', deleted['header']['revision'])
        self.assertEqual(member.ctl('alarm', 'list'), '')
        member.put({'small': ''})

    def test_a_retention_turns_emergency_compaction_off_unless_the_flag_is_set(self):
        for flags, state in (
            ([], 'off, because .*--auto-compaction-retention'),
            (['--emergency-compaction=true'], 'on'),
        ):
            member = self.member('--auto-compaction-retention=72h', *flags)
            self.assertRegex(member.ctl('quota', 'status'), f'Emergency compaction: +{state}')

    def test_a_user_without_a_role_cannot_raise_the_alarm(self):
        member = self.member('--quota-backend-bytes=100000', '--bcrypt-cost=4')
        member.ctl('user', 'add', 'guest:secret')
        member.enable_auth()
        self.assertIn(
            'permission denied',
            member.ctl_error('--user=guest:secret', 'put', 'key', input='x' * 200_000),
        )
        member.ctl('--user=root:secret', 'put', 'key', 'value')


if __name__ == '__main__':
    main()
