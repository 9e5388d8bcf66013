"""Tests `mainstayctl recover-quorum`, by following the steps that it prints."""

import os
import re
import shutil
import subprocess

from tests.harness import (
    TIMEOUT_S,
    FastTestCase,
    binary,
    check_output,
    encode,
    main,
    run,
    wait_until,
)
from tests.harness.backups import BackupCluster
from tests.harness.docs import recovery_commands

WRITES = {f'k{i}': 'v' for i in range(20)}
NO_BACKUPS = '--without-backups'


def recover(members, *arguments):
    return run(
        'mainstayctl',
        '--endpoints',
        ','.join(member.address for member in members),
        '--dial-timeout=60s',
        'recover-quorum',
        *arguments,
    )


class QuorumLossTest(FastTestCase):
    def plan(self, members, *arguments):
        """Waits until the members have noticed the loss of their quorum, and returns the command's
        output.
        """
        return wait_until(
            lambda: recover(members, *arguments).stdout,
            lambda: recover(members, *arguments).stderr,
            interval=0.2,
        )

    def assert_refused(self, text, members, *arguments):
        def refusal():
            done = recover(members, *arguments)
            return done if text in done.stderr else None

        done = wait_until(refusal, lambda: recover(members, *arguments), interval=0.2)
        self.assertEqual(done.returncode, 1)
        self.assertEqual(done.stdout, '')

    def follow(self, plan, first):
        """Performs the steps 1 to 3 of the plan on the member `first`. Returns the log of the
        commands.
        """
        for member in first.cluster.members:
            member.stop()
        variables = {'DATA_DIR': first.dir, 'NAME': first.name, 'PEER_URL': first.peer_url}
        done = subprocess.run(
            ['sh', '-ec', recovery_commands(plan)],
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            env={
                'PATH': f'{binary("")}:{os.defpath}',
                **{name: value for name, value in variables.items() if name in plan},
            },
        )
        self.assertEqual(done.returncode, 0, plan + done.stderr)
        self.assertTrue(list(first.dir.glob('member.before-*/wal/*.wal')))
        first.start()
        self.assertGreater(first.metric('etcd_debugging_mvcc_current_revision'), 10**6)
        return done.stderr

    def test_the_newest_survivor_is_found_and_the_cluster_regrows(self):
        leader, behind, newest, *others = self.cluster(5).start()
        behind.contents()
        behind.stop()
        newest.put(WRITES)
        self.assert_refused('has a quorum', [newest])
        for member in *others, leader:
            member.kill()
        self.assert_refused('3 of 5 voters have survived', [newest], behind.dir, leader.dir)
        self.assertIn(f'Newest:  {newest.name}', self.plan([behind], behind.dir, NO_BACKUPS))
        behind.launch()
        behind.ctl('endpoint', 'status')
        plan = self.plan([behind])
        self.assertRegex(plan, rf'(?s)\n{behind.name} [^\n]* 2\d\n.*Newest:  {newest.name}')
        self.assertIn(f'force-new-cluster={newest.name}', self.plan([behind], '--helm'))
        self.follow(plan, newest)
        behind.dir.rename(behind.dir.with_suffix('.old'))
        behind.start(re.search(r'--join=\S+', plan)[0])
        behind.expect_log('this member is now a voter')
        self.assertEqual(behind.contents(), WRITES)

    def test_a_cluster_of_two_that_loses_a_disk_is_recovered_with_all_writes(self):
        emptied, survivor = self.cluster(2).start()
        emptied.put(WRITES)
        emptied.lose_disk()
        self.assertIn('has already been bootstrapped', emptied.startup_error())
        self.assertIn('as in a cluster of two, run `mainstayctl recover-quorum`', emptied.log())

        # Telling the emptied member to join does not bring the quorum back.
        shutil.rmtree(emptied.dir)
        emptied.launch('--initial-cluster-state=existing')
        emptied.expect_log('run `mainstayctl recover-quorum`')
        survivor.expect_log('the quorum is lost: run `mainstayctl recover-quorum`')
        status = survivor.try_ctl('status')
        self.assertEqual(status.returncode, 1)
        self.assertIn('no quorum', status.stdout)
        self.assertIn('recover-quorum', status.stdout)

        emptied.stop()
        plan = self.plan([survivor])
        self.assertIn(f'Newest:  {survivor.name}', plan)
        self.follow(plan, survivor)
        self.assertEqual(survivor.contents(), WRITES)
        shutil.rmtree(emptied.dir)
        emptied.start(re.search(r'--join=\S+', plan)[0])
        emptied.expect_log('this member is now a voter')
        written = WRITES | emptied.put({'new': 'v'})
        for member in survivor, emptied:
            self.assertEqual(member.contents(), written)

    def test_entries_after_the_commit_index_are_kept_and_no_login_is_needed(self):
        cluster = self.cluster(2, '--election-timeout=3000')
        leader, other = cluster.start()
        leader.enable_auth()
        leader.log_in()
        other.pause()
        leader.begin_call('kv/put', {'key': encode('last'), 'value': encode('v')})

        def has_uncommitted_entries():
            last_index = leader.metric('mainstay_raft_last_entry_index')
            return last_index > leader.metric('etcd_server_proposals_committed_total')

        wait_until(has_uncommitted_entries)
        other.kill()
        # While the member still leads, the command would try to log in until its dial timeout.
        wait_until(lambda: leader.metric('etcd_server_has_leader') == 0)
        self.follow(self.plan([leader], '--user=root:secret'), leader)
        leader.log_in()
        self.assertEqual(leader.contents(), {'last': 'v'})

    def test_survivors_that_have_all_lost_entries_are_recovered_with_a_warning(self):
        members = self.cluster(3).start()
        members[0].put(WRITES)
        for member in members:
            member.contents()
        for member in members:
            member.stop()
            shutil.rmtree(member.dir / 'member/wal')
            self.assertIn(
                'recover-quorum',
                run('mainstayutl', 'log', 'repair', '--data-dir', member.dir).stdout,
            )
        plan = self.plan(members, *(member.dir for member in members), NO_BACKUPS)
        self.assertEqual(plan.count('has lost entries of its WAL'), 3, plan)
        (newest,) = (member for member in members if f'Newest:  {member.name}' in plan)
        self.assertIn('acknowledged writes may be missing', self.follow(plan, newest))
        self.assertEqual(newest.contents(), WRITES)

    def test_a_member_that_was_restored_beside_the_only_survivor_is_no_quorum(self):
        sound, restored, dead = self.cluster(3).start()
        snapshot = sound.cluster.work / 'snapshot.db'
        restored.ctl('snapshot', 'save', snapshot)
        sound.put(WRITES)
        dead.kill()
        restored.lose_disk()
        check_output('mainstayutl', 'snapshot', 'restore', snapshot, *restored.identity_flags())
        restored.launch()
        sound.expect_log('the other one may hold later writes')
        self.follow(self.plan([sound, restored]), sound)
        self.assertEqual(sound.contents(), WRITES)

    def test_a_learner_that_remembers_a_leader_is_no_quorum(self):
        voter, learner = self.cluster(2).members
        voter.start(f'--initial-cluster={voter.name}={voter.peer_url}')
        voter.call('cluster/member/add', {'peerURLs': [learner.peer_url], 'isLearner': True})
        learner.start('--initial-cluster-state=existing')
        voter.kill()
        self.follow(self.plan([learner], '--dial-timeout=2s'), learner)

    def test_the_plan_of_a_learner_names_the_members(self):
        voter, learner = self.cluster(2).members
        voter.start(f'--initial-cluster={voter.name}={voter.peer_url}')
        voter.call('cluster/member/add', {'peerURLs': [learner.peer_url], 'isLearner': True})
        learner.start('--initial-cluster-state=existing')
        voter.kill()
        plan = ' '.join(self.plan([learner], '--dial-timeout=2s').split())
        self.assertIn(f'Newest: {learner.name} ', plan)
        self.assertIn(f'only the missing members have ({voter.name})', plan)

    def test_a_longer_log_of_an_earlier_term_is_not_the_newest(self):
        cluster = self.cluster(4, '--election-timeout=3000')
        deposed, *others = cluster.start()
        for member in others:
            member.pause()
        committed = deposed.metric('etcd_server_proposals_committed_total')
        for key in WRITES:
            deposed.begin_call('kv/put', {'key': encode(key)})
        wait_until(
            lambda: deposed.metric('mainstay_raft_last_entry_index') >= committed + len(WRITES)
        )
        deposed.stop()
        for member in others:
            member.kill()
            member.launch('--election-timeout=1000')
        newest = others[0]
        newest.wait_ready()
        for member in others[1:]:
            member.kill()
        self.assertIn(f'Newest:  {newest.name}', self.plan([newest], deposed.dir, NO_BACKUPS))

    def test_a_survivor_without_metrics_is_not_taken_for_a_sound_etcd(self):
        cluster = self.cluster(2)
        survivor, lost = cluster.start()
        lost.kill()
        survivor.stop()
        survivor.launch(f'--listen-client-http-urls=http://127.0.0.1:{cluster.reserve_port()}')
        self.assert_refused('its /metrics cannot be read', [survivor])

    def test_a_connected_survivor_cannot_be_left_out(self):
        first, second, *others = self.cluster(4).start()
        # The member list will need a login, so the command cannot find the second survivor.
        first.enable_auth()
        for member in others:
            member.kill()
        self.assert_refused('which could not be compared', [first])
        self.assertIn('Newest:', self.plan([first, second]))
        self.assertIn('Newest:', self.plan([first], f'http://{second.address}'))

    def test_an_archive_that_is_ahead_of_the_survivors_is_restored(self):
        cluster = self.enterContext(BackupCluster(3))
        target = cluster.target
        leader, other, behind = cluster.start()
        behind.stop()
        leader.put(WRITES)
        leader.ctl('backup', 'now')
        other.kill()
        self.assert_refused('--without-backups', [leader])
        self.assertIn(f'Newest:  {leader.name}', self.plan([leader], '--from', target))
        leader.kill()
        self.assert_refused('--without-backups', [behind], behind.dir)
        plan = self.plan([behind], behind.dir, '--from', target)
        self.assertIn('Newest:  the backup archive', plan)
        self.follow(plan, behind)
        self.assertEqual(behind.contents(), WRITES)

        behind.ctl('backup', 'now')
        behind.stop()
        self.assert_refused('already recovered', [other], other.dir, '--from', target)

    def reverted_cluster(self, makes_backups):
        """Returns a cluster of two that has archived writes, was reverted to before them, and has
        taken a new write.
        """
        cluster = self.enterContext(BackupCluster(2))
        cluster.save(cluster.start()[0], {'k': 'common'})
        first, _ = members = cluster.members

        def restart_after(action):
            for member in members:
                member.kill()
            for member in members:
                action(member.dir, member.dir.with_suffix('.copy'))
            cluster.start()

        restart_after(shutil.copytree)
        for key in WRITES:
            first.put({key: 'discarded'})
        cluster.wait_until_archived(first)
        if not makes_backups:
            cluster.flags = []
        restart_after(lambda own, copy: (shutil.rmtree(own), copy.rename(own)))
        first.put({'k': 'new'})
        return cluster

    def test_a_revert_is_noticed_before_the_cluster_has_written_to_the_target(self):
        cluster = self.reverted_cluster(makes_backups=False)
        first, second = cluster.members
        backups = '--from', cluster.target
        second.kill()
        self.assert_refused('of another history', [first], *backups)
        first.stop()
        self.assert_refused('of another history', [first], first.dir, *backups)
        first.launch()
        self.assert_refused('of another history', [first], *backups)
        self.follow(self.plan([first], *backups, NO_BACKUPS), first)
        self.assertEqual(first.contents(), {'k': 'new'})

    def test_an_archive_is_proved_to_continue_a_survivor(self):
        cluster = self.enterContext(BackupCluster(3))
        leader, other, behind = cluster.start()
        cluster.save(leader, {'k': 'common'})
        leader.put({'k': 'archived'})
        behind.contents()
        behind.stop()
        leader.put(WRITES)
        cluster.wait_until_archived(leader)
        leader.kill()
        other.kill()
        stopped = self.plan([behind], behind.dir, '--from', cluster.target)
        behind.launch()
        for plan in stopped, self.plan([behind], '--from', cluster.target):
            self.assertIn('Newest:  the backup archive', plan)
            self.assertNotIn('could not be compared', plan)

    def test_writes_that_a_revert_has_discarded_are_not_taken_for_the_newest(self):
        cluster = self.reverted_cluster(makes_backups=True)
        first, second = cluster.members
        wait_until(lambda: len(cluster.lineages()) == 2, cluster.logs)
        second.kill()
        self.assert_refused('diverged copies', [first], '--from', cluster.target)
        plan = self.plan([first], '--from', cluster.target, '--lineage', cluster.lineages()[-1])
        self.assertIn(f'Newest:  {first.name}', plan)


if __name__ == '__main__':
    main()
