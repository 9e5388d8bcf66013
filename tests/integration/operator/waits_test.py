"""Tests, through mainstayctl, that the waits of the client library end."""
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
        keeper = member.spawn_ctl('--keepalive-time=1h', 'lease', 'keep-alive', member.ctl('lease', 'grant', '8').split()[1])
        keeper.expect_log('keepalived')
        member.pause()
        keeper.expect_log('expired or revoked')

    def test_a_lease_keeper_that_reaches_no_member_claims_no_expiry(self):
        done = run('mainstayctl', f'--endpoints={self.cluster(1).members[0].address}', '--command-timeout=1s', 'lease', 'keep-alive', '1')
        self.assertEqual((done.returncode, done.stdout), (2, ''))
        self.assertIn('cannot renew the lease', done.stderr)

    def test_a_waiter_whose_lease_has_ended_does_not_get_the_lock(self):
        member = self.member()
        member.put({'lock/holder': ''})
        waiter = member.spawn_ctl('lock', '--ttl=600', 'lock', 'echo', 'entered')
        key, = wait_until(lambda: set(member.contents()) - {'lock/holder'})
        member.ctl('lease', 'revoke', key.removeprefix('lock/'))
        member.ctl('del', 'lock/holder')
        self.assertNotEqual(waiter.process.wait(TIMEOUT_S), 0)
        self.assertIn('session is expired', waiter.log())


if __name__ == '__main__':
    main()
