"""The shadow is an ordinary client that only reads, and it follows whatever etcd does."""

import os
import pathlib
import stat

from tests.harness import binary, encode, paused, run, wait_until
from tests.harness.member_state import disarm, membership, revision
from tests.harness.shadow import Shadow, client_url

from .fixture import (
    FULL,
    LASTING_KEYS,
    NO_FULL_HASHES,
    SEED,
    ShadowTestCase,
    compact,
    key_values,
    member_id,
    snapshot_calls,
)
from .workload import Workload, fill

READS = {
    'Auth/AuthStatus',
    'Cluster/MemberList',
    'KV/Range',
    'Lease/LeaseTimeToLive',
    'Maintenance/HashKV',
    'Maintenance/Snapshot',
    'Maintenance/Status',
    'Watch/Watch',
}
REQUESTS = 1000 if FULL else 80  # The random requests between two comparisons.


def listening_ports(process):
    """Returns the TCP ports on which a Process listens."""
    directory = pathlib.Path(f'/proc/{process.process.pid}')
    listing = run('/usr/bin/find', directory / 'fd', '-lname', 'socket:*', '-printf', '%l\n')
    sockets = listing.stdout.split()
    assert sockets, listing
    ports = []
    for table in (directory / 'net').glob('tcp*'):
        for line in table.read_text().splitlines()[1:]:
            _, local, _, state, *_, inode = line.split()[:10]
            if state == '0A' and f'socket:[{inode}]' in sockets:
                ports.append(int(local.rpartition(':')[2], 16))
    return ports


class FollowingTest(ShadowTestCase):
    def test_it_needs_only_a_url_and_only_reads(self):
        self.start_etcd()
        link = self.create_link()
        members, first_revision = membership(self.etcd), revision(self.etcd)
        self.shadow = Shadow(self.site, [], name='shadow.etcd')
        self.shadow.spawn(binary('mainstay'), '--shadow', link.url, cwd=self.site.work)
        self.shadow.wait_for_state('equal')
        self.assertEqual(listening_ports(self.shadow), [])
        self.assertIn(self.etcd.port, listening_ports(self.etcd))
        self.assertEqual(stat.S_IMODE((self.shadow.dir / 'shadow.sock').stat().st_mode), 0o600)
        self.assertEqual(stat.S_IMODE(self.shadow.dir.stat().st_mode), 0o700)

        for command in (
            'put k v',
            'del old',
            'compaction 2',
            'lease grant 9',
            'role add r',
            'quota set k --keys=1',
            'member add m2 --peer-urls=http://127.0.0.1:1',
        ):
            self.assertIn('only holds a copy', self.shadow.ctl_error(*command.split()))
        self.expect_same_keys()
        self.assertEqual(membership(self.etcd), members)
        self.assertEqual(revision(self.etcd), first_revision)

        Workload([self.etcd], SEED).send(100)
        self.wait_until_current()
        self.assertLessEqual({call.method for call in link.calls}, READS)
        self.assertEqual([call for call in link.calls if call.timeout is None], [])
        self.assertEqual(link.count('Maintenance/Snapshot'), 1)
        self.assertEqual(self.shadow.stop(), -15)

    def slow_test_it_waits_for_an_etcd_that_starts_later_and_is_empty(self):
        self.create_etcd()
        self.create_shadow().launch()
        self.shadow.expect_log('cannot follow etcd')
        self.etcd.start()
        self.assertTrue(self.shadow.wait_ready(), self.shadow.log())
        self.expect_equal()

    def test_it_follows_mainstay(self):
        self.create_etcd()
        self.etcd.binary = binary('mainstay')
        self.etcd.start()
        load = Workload([self.etcd], SEED)
        load.send(REQUESTS)
        self.start_shadow()
        load.send(REQUESTS)
        self.expect_equal()
        self.assertEqual(self.shadow.verdict()['snapshots'], 1)

    def test_it_prefers_a_follower_and_changes_endpoints(self):
        members = self.start_etcd(size=3)
        leader = self.leader()
        followers = {client_url(member): member for member in members if member is not leader}
        nobody = f'http://127.0.0.1:{self.site.reserve_port()}'
        self.start_shadow(urls=[nobody, client_url(leader), *followers])
        self.assertEqual(snapshot_calls(leader), (0, 0))
        self.etcd = leader

        first = followers.pop(self.shadow.verdict()['endpoint'])
        first.kill()
        leader.put({'after': 'the death of the endpoint'})
        self.expect_equal()
        self.assertIn(self.shadow.verdict()['endpoint'], followers)

        first.start()
        with paused(*followers.values()):
            leader.put({'after': 'the endpoint has frozen'})
            self.expect_same_keys()
        self.assertEqual(self.shadow.verdict()['snapshots'], 1)
        self.expect_same_lineage()

    def test_random_requests_leader_changes_and_an_upgrade_leave_it_equal(self):
        members = self.start_etcd(size=3)
        # etcd drops requests while it changes its leader.
        with Workload(members, SEED, members_may_fail=True) as load:
            load.advance(50)
            self.start_shadow()
            for member in self.random.sample(members, 2):
                load.advance(REQUESTS)
                self.move_leader(member)
                self.compact_both()
            self.expect_equal()
            for member in members:
                self.move_leader(self.random.choice([m for m in members if m is not member]))
                member.stop()
                member.binary = pathlib.Path(
                    os.environ.get('MAINSTAY_NEXT_ETCD', binary('mainstay'))
                )
                member.start()
                load.advance(REQUESTS)
                self.compact_both()
                self.expect_equal()
        self.expect_same_lineage()

    def test_it_has_every_revision_of_random_requests(self):
        self.start_etcd()
        self.start_shadow(NO_FULL_HASHES)
        load = Workload([self.etcd], SEED)
        for is_running in True, False:
            first = revision(self.etcd)
            if not is_running:
                self.shadow.kill()
            load.send(2 * REQUESTS)
            if not is_running:
                self.shadow.start()
            last = revision(self.etcd)
            self.wait_until_current()
            for at in self.random.sample(range(first, last), 20 if FULL else 3):
                flag = f'--rev={at}'
                self.assertEqual(key_values(self.shadow, flag), key_values(self.etcd, flag))
        self.expect_equal(meanwhile=self.compact_both)
        self.assertEqual(snapshot_calls(self.etcd), (1, 1))
        self.expect_same_lineage()

    def slow_test_it_follows_a_compaction_at_the_first_revision_that_it_lacks(self):
        # Such a compaction removes some events of that revision, but a watch from there succeeds.
        self.start_etcd()
        self.etcd.put(LASTING_KEYS | {'x1': 'a', 'x2': 'b'})
        self.start_shadow()
        self.shadow.stop()
        operations = [
            {'request_put': {'key': encode('x3'), 'value': encode('c')}},
            {'request_delete_range': {'key': encode('x'), 'range_end': encode('\0')}},
        ]
        self.etcd.call('kv/txn', {'success': operations})
        self.etcd.call('kv/compaction', {'revision': revision(self.etcd), 'physical': True})
        self.shadow.start()
        self.expect_equal()
        self.expect_same_lineage()

    def slow_test_it_follows_revisions_that_are_larger_than_any_request(self):
        self.start_etcd('--max-request-bytes=10000000')
        self.start_shadow()
        self.etcd.put({'huge': 'v' * 9_000_000})
        self.etcd.put({f'long/{number}/{"k" * 500_000}': 'v' for number in range(24)})
        self.etcd.call('kv/deleterange', {'key': encode('long/'), 'range_end': encode('long0')})
        self.expect_equal()
        self.assertEqual(self.shadow.verdict()['snapshots'], 1)

    def slow_test_it_reports_the_size_of_etcd_and_outlasts_its_alarm(self):
        quota = 3_000_000
        self.start_etcd(f'--quota-backend-bytes={quota}')
        fill(self.etcd, self.random, 1)
        alarm = {'action': 'ACTIVATE', 'alarm': 'NOSPACE', 'memberID': member_id(self.etcd)}
        self.etcd.call('maintenance/alarm', alarm)
        self.start_shadow()

        def has_size():
            size = int(self.etcd.call('maintenance/status', {})['dbSize'])
            return self.shadow.metric('mainstay_shadow_etcd_size_bytes') == size

        wait_until(has_size, self.shadow.metrics)
        reports_quota = 'dbSizeQuota' in self.etcd.call('maintenance/status', {})
        self.assertEqual(self.shadow.verdict().get('etcd_quota', 0), quota if reports_quota else 0)

        self.etcd.ctl('del', '--prefix', 'large/')
        self.etcd.call('kv/compaction', {'revision': revision(self.etcd), 'physical': True})
        self.etcd.ctl('defrag')
        disarm(self.etcd)
        compact(self.etcd)
        self.expect_equal()
        self.assertNotIn('NOSPACE', self.shadow.try_ctl('status').stdout)

    def slow_test_it_takes_a_snapshot_where_catching_up_would_cost_more(self):
        self.start_etcd()
        self.start_shadow()
        self.shadow.stop()
        for _ in range(20_000):
            self.etcd.put({'counter': 'x'})
        self.shadow.start()
        self.assertEqual(self.shadow.verdict()['snapshots'], 1)
        self.expect_equal()
        self.expect_same_lineage()

    def move_leader(self, target):
        def has_moved():
            request = {'targetID': member_id(target)}
            self.leader().post('maintenance/transfer-leadership', request)
            return target.is_leader()

        wait_until(has_moved, self.site.logs)
