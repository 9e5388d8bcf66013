"""Usage: MAINSTAY_OLD_BIN=DIR MAINSTAY_ETCDS=BINARY:... full_store_test.py BIN_DIR [TEST...]

Tests that a cluster with a full store and prefix quotas can be upgraded from release 0.2.0, and rolled back to each of
the etcd binaries. tools/dev upgrade_tests runs this script.
"""
import json
import os
import pathlib
import re
import signal

from tests.harness import FastTestCase, Member, binary, check_output, encode, main, run, wait_until
from tests.harness.backups import BackupCluster, now, state

OLD = pathlib.Path(os.environ['MAINSTAY_OLD_BIN']).resolve() / 'mainstay'
ETCDS = [pathlib.Path(path) for path in os.environ['MAINSTAY_ETCDS'].split(':')]
SMALL_STORE = f'--quota-backend-bytes={16 << 20}'
LEASE = '/registry/leases/kube-system/kube-scheduler'
OLD_KEY = '__mainstay/quota//limited/'
FLOOD = {'key': encode('/flood/'), 'range_end': encode('/flood0')}
LARGE = 'v' * 1_000_000


def new():
    return binary('mainstay')


def release_of(etcd):
    return re.search(r'Version: (\d+\.\d+)', check_output(etcd, '--version'))[1]


def switch(member, server, *flags):
    member.stop()
    member.binary = server
    member.start(*flags)


def put(member, key, value=''):
    """Returns the text of the response, which may be an error."""
    return member.post('kv/put', {'key': encode(key), 'value': encode(value)})[1]


def has_key(member, key):
    return 'kvs' in member.call('kv/range', {'key': encode(key)})


def alarms(member):
    return {alarm['alarm'] for alarm in member.call('maintenance/alarm', {}).get('alarms', [])}


def quotas(member):
    listed = json.loads(member.ctl('quota', 'list', '-w', 'json')).get('quotas', [])
    return {entry['quota']['pattern']: entry['quota']['keys'] for entry in listed}


def set_quota(member, pattern):
    return run('mainstayctl', '--endpoints', member.address, 'quota', 'set', pattern, '--keys=1')


def limit(member):
    member.ctl('quota', 'set', '/limited/', '--keys=1')
    member.put({'/limited/1': 'v'})


def fill(member):
    member.put({LEASE: 'held'} | {f'/flood/{i}': LARGE for i in range(16)})
    top_up(member)


def top_up(member):
    wait_until(lambda: 'database space exceeded' in put(member, f'/flood/{now()}', LARGE) and alarms(member), member.log)


def free(member):
    revision = member.call('kv/deleterange', FLOOD)['header']['revision']
    member.call('kv/compaction', {'revision': revision, 'physical': True})


def export(member, etcd, *flags):
    check_output('mainstayutl', 'export', '--in-place', '--data-dir', member.dir, '--storage-version', release_of(etcd), *flags)
    member.binary = etcd


def start_together(members):
    for member in members:
        member.launch()
    for member in members:
        assert member.wait_ready(), member.log()


def join(leader, server):
    """Adds a learner that runs `server`, and returns it once it has caught up."""
    cluster = leader.cluster
    member = Member(cluster, f'm{len(cluster.members) + 1}')
    cluster.members.append(member)
    leader.call('cluster/member/add', {'peerURLs': [member.peer_url], 'isLearner': True})
    switch(member, server, '--initial-cluster-state=existing')
    return member


def promote(leader, learner):
    request = {'ID': learner.call('maintenance/status', {})['header']['member_id']}
    wait_until(lambda: leader.post('cluster/member/promote', request)[0] == 200, leader.log)


class Fixture(FastTestCase):
    cluster_flags = (SMALL_STORE, '--strict-reconfig-check=false')

    def start(self, size, server):
        members = self.cluster(size).members
        for member in members:
            member.binary = server
        start_together(members)
        wait_until(lambda: members[0].version()['etcdcluster'] not in ('not_decided', '3.0.0'), members[0].log)
        return list(members)

    def assert_agreement(self, members):
        """Checks the keys, and waits until the Mainstay members have had time to compare their state hashes."""
        wait_until(lambda: len({state(member) for member in members}) == 1, members[0].cluster.logs)
        lease = {'ID': members[0].call('lease/grant', {'TTL': 3})['ID']}
        wait_until(lambda: members[0].call('lease/timetolive', lease).get('TTL') == '-1', interval=0.2)
        for member in members:
            self.assertNotIn('CORRUPT', alarms(member))
            self.assertNotRegex(member.log(), 'diverge|differ')


class UpgradeTest(Fixture):
    def test_a_full_cluster_is_upgraded(self):
        members = first, second, _ = self.start(3, OLD)
        limit(first)
        fill(first)
        for upgraded in members:
            self.assertTrue(has_key(first, OLD_KEY))
            switch(upgraded, new(), '--emergency-compaction-retention=1s')
            for member in members:
                top_up(member)
                member.put({LEASE: upgraded.name})
                self.assertEqual(quotas(member), {'/limited/': 1})
            self.assert_agreement(members)
        wait_until(lambda: not has_key(first, OLD_KEY), first.cluster.logs)
        first.ctl('quota', 'set', '/other/', '--keys=2')
        first.call('kv/deleterange', FLOOD)
        for member in members:
            wait_until(lambda: 'header' in put(member, 'after', LARGE), member.log, interval=0.2)
            self.assertEqual(alarms(member), set())
            self.assertIn('prefix quota exceeded', put(member, '/limited/2'))
        first.put({OLD_KEY: '{"keys":9}'})
        for member in members:
            member.stop()
        start_together(members)
        self.assert_agreement(members)
        self.assertTrue(has_key(second, OLD_KEY))
        self.assertEqual(quotas(second), {'/limited/': 1, '/other/': 2})

    def test_old_members_accept_writes_again_after_the_alarms_owner_was_upgraded(self):
        members = first, _, last = self.start(3, OLD)
        limit(first)
        fill(first)
        switch(first, new())
        free(first)
        wait_until(lambda: not alarms(last), last.log)
        last.put({'after': 'v'})
        wait_until(lambda: '0.2.0' in run('mainstayctl', '--endpoints', first.address, 'quota', 'delete', 'none').stderr)
        self.assertIn('permission denied', put(first, OLD_KEY))
        last.ctl('quota', 'set', '/limited/', '--keys=2')
        self.assertEqual(quotas(first), {'/limited/': 2})
        first.put({'/limited/2': 'v'})
        for member in members:
            self.assertTrue(has_key(member, '/limited/2'))
            self.assertIn('prefix quota exceeded', put(member, '/limited/3'))
        self.assert_agreement(members)

    def test_an_old_member_replays_everything_and_gets_the_quotas_after_its_upgrade(self):
        first, = self.start(1, OLD)
        limit(first)
        fill(first)
        switch(first, new())
        wait_until(lambda: not has_key(first, OLD_KEY), first.log)
        free(first)
        second = join(first, OLD)
        promote(first, second)
        first.ctl('quota', 'set', '/limited/', '--keys=2')
        self.assert_agreement([first, second])
        switch(second, new())
        put(second, OLD_KEY)
        wait_until(lambda: set_quota(second, '/other/').returncode == 0, second.log)
        for member in first, second:
            self.assertEqual(quotas(member), {'/limited/': 2, '/other/': 1})
        self.assert_agreement([first, second])

    def test_the_quotas_stay_in_their_keys_while_an_old_member_is_down(self):
        first, second, last = self.start(3, OLD)
        limit(first)
        for member in last, second, first:
            member.stop()
        first.binary = second.binary = new()
        start_together([first, second])
        self.assertIn('does not report its quotas', set_quota(first, '/other/').stderr)

    def test_the_largest_number_of_quotas_is_carried_over_and_other_keys_stay(self):
        member, = self.start(1, OLD)
        member.put({f'__mainstay/quota/{i}': '{"keys":1}' for i in range(255)})
        malformed = member.put({OLD_KEY: 'not JSON'})
        switch(member, new(), '--max-request-bytes=10000')
        wait_until(lambda: member.contents() == malformed, member.log)
        for keys in 1, 2:
            member.ctl('quota', 'set', 'last', f'--keys={keys}')
        refused = run('mainstayctl', '--endpoints', member.address, 'quota', 'set', 'more', '--keys=1')
        self.assertIn('already 256 quotas', refused.stderr)

    def test_an_old_backup_keeps_its_quotas_and_loses_its_alarm(self):
        cluster = self.enterContext(BackupCluster(1))
        member, = cluster.members
        switch(member, OLD, SMALL_STORE, '--backup-to=')
        limit(member)
        fill(member)
        switch(member, OLD, SMALL_STORE)
        cluster.wait_for_backup(member)
        member.ctl('snapshot', 'save', cluster.work / 'old.db')
        member.kill()
        cluster.utl('snapshot', 'unpack', cluster.url, cluster.work / 'unpacked.db', '--backup', cluster.backups()[-1])
        for name, has_alarm in ('old.db', True), ('unpacked.db', False):
            restored, = self.cluster(1).members
            check_output('mainstayutl', 'snapshot', 'restore', cluster.work / name, *restored.identity_flags())
            switch(restored, OLD)
            self.assertEqual(bool(alarms(restored)), has_alarm)
            switch(restored, new(), f'--quota-backend-bytes={1 << 30}')
            self.assertEqual(alarms(restored), set())
            wait_until(lambda: not has_key(restored, OLD_KEY), restored.log)
            self.assertIn('prefix quota exceeded', put(restored, '/limited/2'))


class RollbackTest(Fixture):
    def for_each_etcd(self, test, *arguments):
        for etcd in ETCDS:
            with self.subTest(etcd=etcd, arguments=arguments):
                test(etcd, *arguments)
            self.doCleanups()

    def roll_back(self, etcd, filler, upgrade, how):
        members = first, *_ = self.start(3, filler)
        limit(first)
        fill(first)
        if upgrade:
            for member in members:
                switch(member, new())
            wait_until(lambda: not has_key(first, OLD_KEY), first.log)
        expected = first.contents()
        for member in members:
            member.kill(how)
        for member in members:
            export(member, etcd, '--whole-cluster')
        start_together(members)
        self.assertEqual(members[-1].contents(), expected)
        self.assertLessEqual(alarms(first), {'NOSPACE'})
        free(first)
        for member in members:
            self.assertFalse(has_key(member, '/flood/0'))
            member.call('maintenance/defragment', {})
        first.ctl('alarm', 'disarm')
        first.put({'after': 'v'})
        for member in members:
            switch(member, new())
        self.assertEqual(quotas(first), {'/limited/': 1})

    def test_a_full_cluster_is_rolled_back_and_taken_over_again(self):
        self.for_each_etcd(self.roll_back, new(), False, signal.SIGKILL)

    def test_a_cluster_that_the_old_release_filled_is_rolled_back(self):
        self.for_each_etcd(self.roll_back, OLD, False, signal.SIGKILL)
        self.for_each_etcd(self.roll_back, OLD, False, signal.SIGTERM)
        self.for_each_etcd(self.roll_back, OLD, True, signal.SIGTERM)

    def test_a_member_that_has_lost_the_private_alarm_agrees_with_the_others(self):
        members = first, _, last = self.start(3, OLD)
        fill(first)
        self.assertTrue(alarms(last))
        last.stop()
        export(last, ETCDS[-1])
        switch(last, new())
        switch(first, new())
        first.wait_for_entry('alarm disarmed', lambda entry: entry['alarm'] == '1001')
        free(first)
        self.assert_agreement(members)

    def catch_up(self, etcd, by_snapshot):
        """An etcd member is down while the old release raises its alarm, and returns after the upgrade."""
        *others, lagging = members = self.start(3, etcd)

        def restart_others(server):
            for member in others:
                # After a clean stop, a member would no longer send its applied entries.
                member.kill(signal.SIGTERM if by_snapshot else signal.SIGKILL)
                member.binary = server
            start_together(others)
        if not by_snapshot:
            restart_others(OLD)
            lagging.put({'after the takeover': ''})
        lagging.stop()
        others[0].put({'missed': ''})
        restart_others(OLD)
        fill(others[0])
        restart_others(new())
        others[0].wait_for_entry('alarm disarmed', lambda entry: entry['alarm'] == '1001')
        others[0].ctl('quota', 'set', '/limited/', '--keys=1')
        lagging.start(f'--quota-backend-bytes={1 << 30}')
        self.assertEqual('applying snapshot' in lagging.log(), by_snapshot)
        self.assertNotIn('"1001"', lagging.metrics() + lagging.log())
        for member in others:
            member.stop()
            export(member, etcd)
            member.start()
        for member in members:
            self.assertTrue(has_key(member, '/flood/15'))
            self.assertLessEqual(alarms(member), {'NOSPACE'})

    def test_etcd_catches_up_with_a_full_cluster_which_is_then_rolled_back_member_by_member(self):
        for by_snapshot in False, True:
            self.for_each_etcd(self.catch_up, by_snapshot)


if __name__ == '__main__':
    main()
