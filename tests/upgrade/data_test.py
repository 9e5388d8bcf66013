"""Usage: MAINSTAY_OLD_BIN=DIR data_test.py BIN_DIR [TEST...]

Tests that this version reads the data directories, snapshots and backups of the release in MAINSTAY_OLD_BIN,
and that the command-line client of each works with the members of the other. tools/dev upgrade_tests runs this script.
"""

import os
import pathlib
import signal

from tests.harness import TestCase, binary, check_output, encode, main, run, wait_until
from tests.harness.backups import BackupCluster, now, state
from tests.harness.member_state import describe, disarm, write_history

OLD = pathlib.Path(os.environ['MAINSTAY_OLD_BIN']).resolve()
# This value is large enough to be compressed in the WAL, the value log and on peer links.
LARGE = ''.join(f'line {n}\n' for n in range(5000))


def new():
    return binary('mainstay').parent


def switch(member, binaries, how=signal.SIGKILL):
    """Ends the member with the signal `how`, and starts it with the server in the directory `binaries`."""
    member.kill(how)
    member.binary = binaries / 'mainstay'
    member.start()


class DataTest(TestCase):
    def backup_cluster(self, size, binaries):
        """Starts a cluster that runs the server in the directory `binaries` and writes encrypted backups."""
        cluster = self.enterContext(BackupCluster(size, encrypted=True))
        for member in cluster.members:
            member.binary = binaries / 'mainstay'
        cluster.start()
        return cluster

    def test_the_two_versions_are_different_builds(self):
        self.assertNotEqual(
            check_output(OLD / 'mainstay', '--version'), check_output('mainstay', '--version')
        )

    def test_a_data_directory_keeps_every_kind_of_state(self):
        for how in signal.SIGTERM, signal.SIGKILL:
            with self.subTest(signal=how.name):
                (member,) = self.cluster(1).members
                member.binary = OLD / 'mainstay'
                write_history(member)
                expected = describe(member)
                switch(member, new(), how)
                self.assertEqual(describe(member), expected)
                disarm(member)
                member.put({'after': LARGE})
                expected = describe(member)
                switch(member, new(), how)
                self.assertEqual(describe(member), expected)

    def test_an_old_snapshot_is_restored(self):
        (source,) = self.cluster(1).members
        switch(source, OLD)
        source.put({'small': 'v', 'large': LARGE})
        path = source.cluster.work / 'snapshot.db'
        check_output(OLD / 'mainstayctl', '--endpoints', source.address, 'snapshot', 'save', path)
        restored = self.member_from_snapshot(path)
        self.assertEqual((state(restored), restored.contents()), (state(source), source.contents()))

    def test_old_backups_are_restored(self):
        cluster = self.backup_cluster(1, OLD)
        (member,) = cluster.members
        member.put({'in the full backup': LARGE})
        check_output(OLD / 'mainstayctl', '--endpoints', member.address, 'backup', 'now')
        member.put({'in the archived WAL': LARGE})
        early, early_time = cluster.wait_until_archived(member), now()
        member.call('lease/grant', {'ID': 7, 'TTL': 3600})
        member.call('kv/put', {'key': encode('leased'), 'lease': 7})
        member.call('kv/deleterange', {'key': encode('in the full backup')})
        last, contents = cluster.wait_until_archived(member), member.contents()
        member.kill()
        self.assertEqual(cluster.restored_state('--at', early_time), early)
        restored = self.enterContext(cluster.restored('--at', 'latest'))
        self.assertEqual((state(restored), restored.contents()), (last, contents))
        self.assertEqual(
            restored.call('lease/timetolive', {'ID': 7, 'keys': True})['keys'], [encode('leased')]
        )

    def test_backups_continue_through_an_upgrade(self):
        cluster = self.backup_cluster(3, OLD)
        states = [cluster.wait_until_archived(cluster.members[0])]
        for member in cluster.members:
            switch(member, new(), signal.SIGTERM)
            states.append(cluster.save(member, {f'key{len(states)}': LARGE}))
        for member in cluster.members:
            member.stop()
        self.assertEqual(len(cluster.lineages()), 1)
        for expected in states[1:]:
            self.assertEqual(cluster.restored_state('--at', expected[0]), expected)

    def test_a_prefix_quota_holds_on_members_of_both_versions(self):
        cluster = self.cluster(3)
        for member in cluster.members:
            member.binary = OLD / 'mainstay'
        first, *_ = cluster.start()
        check_output(
            OLD / 'mainstayctl',
            '--endpoints',
            first.address,
            'quota',
            'set',
            '/limited/',
            '--keys=1',
        )
        first.put({'/limited/1': 'v'})
        for upgraded in cluster.members:
            switch(upgraded, new())
            for member in cluster.members:

                def refuses():
                    key = {'key': encode('/limited/2')}
                    member.call('kv/deleterange', key)
                    return 'quota' in member.post('kv/put', key)[1]

                wait_until(refuses, cluster.logs)

    def test_the_client_of_each_version_inspects_a_mixed_cluster(self):
        cluster = self.cluster(3)
        cluster.members[0].binary = OLD / 'mainstay'
        cluster.start()[0].put({'key': 'value'})
        for binaries in new(), OLD:
            for member in cluster.members[:2]:

                def output(*arguments):
                    done = run(binaries / 'mainstayctl', '--endpoints', member.address, *arguments)
                    return done.stdout + done.stderr

                with self.subTest(client=binaries, member=member.binary):
                    wait_until(
                        lambda: '3 of 3 voters healthy' in output('status'),
                        lambda: output('status'),
                    )
                    wait_until(
                        lambda: (
                            'have the same hash'
                            in output('endpoint', 'hashkv', '--cluster', '--compare')
                        ),
                        cluster.logs,
                    )
                    self.assertIn('written at revision 2', output('history', 'key'))


if __name__ == '__main__':
    main()
