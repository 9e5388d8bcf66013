"""The shadow follows through a proxy and over a slow link, and spares etcd when it falls behind."""

import itertools

from tests.harness import Process, paused, wait_until
from tests.harness.shadow import client_url

from .backups import put_with_lease
from .fixture import ETCD, NO_FULL_HASHES, ShadowTestCase, compact, snapshot_calls
from .workload import fill


class DistanceTest(ShadowTestCase):
    def test_it_compacts_and_compares_behind_the_grpc_proxy(self):
        self.start_etcd()
        address = f'127.0.0.1:{self.site.reserve_port()}'
        proxy = self.site.close_later(Process(self.site.work / 'proxy.log'))
        flags = f'--endpoints={client_url(self.etcd)}', f'--listen-addr={address}'
        proxy.spawn(ETCD, 'grpc-proxy', 'start', *flags, cwd=self.site.work)
        self.start_shadow(NO_FULL_HASHES, urls=[f'http://{address}'])
        self.etcd.put({'new': 'key'})
        self.expect_equal(meanwhile=self.compact_both)
        self.assertEqual(self.shadow.verdict()['equal_members'], 1)

    def test_new_leases_share_their_round_trips(self):
        self.start_etcd()
        link = self.create_link()
        self.start_shadow(NO_FULL_HASHES, urls=[link.url])
        leases = 600
        with paused(self.shadow):
            for lease in range(1, leases + 1):
                put_with_lease(self.etcd, f'leased/{lease}', lease, ttl=1000 + lease)
            link.delay = 0.2  # One round trip for each lease would outlast the test's patience.
        self.expect_same_keys()
        self.assertEqual(snapshot_calls(self.etcd), (1, 1))
        link.delay = 0
        self.wait_until_archived()
        restored = self.restore_backups_into_etcd()
        for lease in range(1, leases + 1, 37):
            granted = restored.call('lease/timetolive', {'ID': lease})['grantedTTL']
            self.assertEqual(int(granted), 1000 + lease)

    def test_it_takes_a_snapshot_instead_of_many_large_revisions(self):
        self.start_etcd()
        self.start_shadow(NO_FULL_HASHES)
        for megabytes, snapshots in (5, 1), (40, 2):
            self.shadow.stop()
            fill(self.etcd, self.random, megabytes)
            self.etcd.ctl('defrag')  # etcd updates its size only when it commits.
            self.shadow.start()
            self.assertEqual(snapshot_calls(self.etcd)[0], snapshots)

    def slow_test_snapshots_on_a_slow_link_share_one_part_of_the_quota(self):
        def write(count):
            for number in itertools.islice(numbers, count):
                self.etcd.put({f'key/{number}': 'v' * 20_000})

        quota, numbers = 32_000_000, itertools.cycle(range(750))
        self.start_etcd(f'--quota-backend-bytes={quota}')
        write(750)
        link = self.create_link()
        link.delay = 0.1
        self.create_shadow(urls=[link.url]).launch()
        # etcd gets 1.5 MB whenever the shadow has looked at its size, however slow the machine is.
        for _ in range(30):
            seen = link.count('Maintenance/Status')
            wait_until(
                lambda seen=seen: link.count('Maintenance/Status') > seen, self.shadow.log_tail
            )
            write(75)
            compact(self.etcd)
        self.assertIn('canceled the snapshot', self.shadow.log())
        self.assertLess(int(self.etcd.call('maintenance/status', {})['dbSize']), quota * 0.9)
