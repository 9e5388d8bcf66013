"""Tests, through mainstayctl, that the waits of the client library end."""

import signal

from tests.harness import TIMEOUT_S, FastTestCase, main, run, wait_until


class WaitsTest(FastTestCase):
    def test_a_watch_that_requires_a_leader_ends_without_one(self):
        member, other = self.cluster(2).start()
        member.put({'k': 'v'})
        watch = member.spawn_ctl('watch', 'k', '--rev=1')
        watch.expect_log('PUT')
        other.kill()
        self.assertNotEqual(watch.process.wait(TIMEOUT_S), 0)
        self.assertIn('etcdserver: no leader', watch.log())

    def test_a_lease_keeper_gives_up_on_a_frozen_member(self):
        member = self.member()
        keeper = member.spawn_ctl(
            '--keepalive-time=1h',
            'lease',
            'keep-alive',
            member.ctl('lease', 'grant', '8').split()[1],
        )
        keeper.expect_log('keepalived')
        member.pause()
        keeper.expect_log('expired or revoked')

    def test_a_lease_keeper_that_reaches_no_member_claims_no_expiry(self):
        done = run(
            'mainstayctl',
            f'--endpoints={self.cluster(1).members[0].address}',
            '--command-timeout=1s',
            'lease',
            'keep-alive',
            '1',
        )
        self.assertEqual(done.returncode, 2)
        self.assertEqual(done.stdout, '')
        self.assertIn('cannot renew the lease', done.stderr)

    def test_single_lease_requests_end_at_the_command_timeout(self):
        (absent,) = self.cluster(1).members
        for command in ['keep-alive', '--once', '1'], ['timetolive', '1'], ['list']:
            done = absent.try_ctl('--command-timeout=100ms', 'lease', *command)
            self.assertEqual(done.returncode, 2)
            self.assertIn('context deadline exceeded', done.stderr)

    def test_a_signal_ends_a_lock_or_campaign_that_reaches_no_member(self):
        (absent,) = self.cluster(1).members
        commands = ['lock', 'name'], ['lock', 'name', 'true'], ['elect', 'name', 'value']
        for waiter in [absent.spawn_ctl(*command) for command in commands]:
            waiter.expect_log('nothing listens there')
            waiter.process.terminate()
            self.assertEqual(waiter.process.wait(TIMEOUT_S), -signal.SIGTERM)

    def test_one_signal_releases_a_lock_and_a_second_ends_a_release_that_hangs(self):
        member = self.member()
        first, second = holders = [member.spawn_ctl('lock', '--ttl=600', name) for name in 'ab']
        for holder, name in zip(holders, 'ab', strict=True):
            holder.expect_log(name + '/')
        first.process.terminate()
        self.assertEqual(first.process.wait(TIMEOUT_S), 0)
        self.assertEqual([key[0] for key in member.contents()], ['b'])
        member.pause()
        wait_until(lambda: second.process.terminate() or not second.is_running(), second.log)
        self.assertEqual(second.process.returncode, -signal.SIGTERM)

    def test_a_waiter_whose_lease_has_ended_does_not_get_the_lock(self):
        member = self.member()
        member.put({'lock/holder': ''})
        waiter = member.spawn_ctl('lock', '--ttl=600', 'lock', 'echo', 'entered')
        (key,) = wait_until(lambda: set(member.contents()) - {'lock/holder'})
        member.ctl('lease', 'revoke', key.removeprefix('lock/'))
        member.ctl('del', 'lock/holder')
        self.assertNotEqual(waiter.process.wait(TIMEOUT_S), 0)
        self.assertIn('session is expired', waiter.log())


if __name__ == '__main__':
    main()
