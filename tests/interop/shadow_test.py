"""Usage: MAINSTAY_ETCD=BINARY shadow_test.py BIN_DIR [TEST...]

Tests a shadow beside three members of etcd 3.5, 3.6 or 3.7 with authentication. It needs user
namespaces, and etcdutl beside etcd.
"""

import base64
import concurrent.futures
import contextlib
import json
import os
import pathlib
import threading

from tests.harness import (
    Member,
    TestCase,
    binary,
    check_output,
    encode,
    main,
    paused,
    start_together,
    wait_until,
)
from tests.harness.backups import BackupCluster, moment
from tests.harness.member_state import cluster_version, files, revision

ETCD = pathlib.Path(os.environ['MAINSTAY_ETCD'])
ROOT_USER = '--user=root:secret'


def member_id(member):
    return member.call('maintenance/status', {})['header']['member_id']


class ShadowTest(TestCase):
    def setUp(self):
        self.backup_cluster = cluster = self.enterContext(BackupCluster(3))
        self.voters = list(cluster.members)
        self.etcd = cluster.members[0]
        self.shadow = Member(cluster, 'shadow')
        (cluster.work / 'credentials').write_text('root:secret')
        self.shadow.flags += [
            *cluster.flags,
            f'--shadow=http://{self.etcd.address}',
            '--join-credentials-file',
            cluster.work / 'credentials',
            '--compact-hash-check-time=1s',
        ]
        # A long election timeout keeps the leader in place on a loaded machine.
        cluster.flags = [
            '--unsafe-no-fsync',
            '--bcrypt-cost=4',
            '--strict-reconfig-check=false',
            '--election-timeout=3000',
        ]
        for voter in self.voters:
            voter.binary = ETCD
        prefix = 'experimental-' if 'Version: 3.5' in check_output(ETCD, '--version') else ''
        start_together(self.voters, f'--{prefix}corrupt-check-time=1s')
        wait_until(lambda: cluster_version(self.etcd) not in ('not', '3.0'), cluster.logs)
        self.etcd.put({'old': 'from before the shadow'})
        self.etcd.enable_auth()
        for voter in self.voters:
            voter.log_in()
        cluster.members.append(self.shadow)
        self.start_shadow()
        wait_until((self.shadow.dir / 'member/shadow.json').exists, self.shadow.log)
        self.wait_for_verdict(1)

    def start_shadow(self, *flags):
        self.shadow.start(*flags)
        self.shadow.log_in()

    def wait_for_verdict(self, value):
        wait_until(lambda: self.shadow.metric('mainstay_shadow_verdict') == value, self.shadow.log)

    def ctl(self, *arguments):
        return self.shadow.ctl(ROOT_USER, *arguments)

    def status(self, *flags):
        return self.shadow.try_ctl(ROOT_USER, 'status', *flags).stdout

    def leader(self):
        return wait_until(
            lambda: next(filter(Member.is_leader, self.voters), None), self.backup_cluster.logs
        )

    def compact(self):
        self.etcd.put({'tick': 'x'})
        self.etcd.call('kv/compaction', {'revision': revision(self.etcd), 'physical': True})

    def expect_equal(self):
        """Compacts until the shadow has compared a revision from after this call."""

        def compared():
            self.compact()
            self.assertEqual(self.shadow.metric('mainstay_shadow_verdict'), 1, self.shadow.log())
            return self.verdict()['last_equal_revision'] > goal

        goal = revision(self.etcd)
        wait_until(compared, self.shadow.log, interval=0.3)

    def verdict(self):
        return json.loads(self.status('-w', 'json'))['members'][-1]['shadow']

    @contextlib.contextmanager
    def load(self, may_retry=False):
        """Writes, deletes and reads through all voters.

        Yields a function that waits for more such requests.
        """

        def run():
            while not stop.wait(0.01):
                n = len(done)
                for path, key in (
                    ('kv/put', n % 50),
                    ('kv/deleterange', n * 7 % 50),
                    ('kv/range', 0),
                ):
                    request = {'key': encode(f'load/{key}')}
                    if path == 'kv/put':
                        request['value'] = encode(str(n))
                    status, body = self.voters[n % 3].post(path, request)
                    assert status == 200 or may_retry, body
                done.append(n)

        def advance():
            goal = len(done) + 100
            wait_until(lambda: len(done) > goal or job.done(), self.backup_cluster.logs)

        stop, done = threading.Event(), []
        with concurrent.futures.ThreadPoolExecutor() as pool:
            job = pool.submit(run)
            try:
                yield advance
            finally:
                stop.set()
        job.result()

    def test_it_stays_equal_and_its_faults_fail_no_request(self):
        since = self.verdict()['first_equal_time']
        with self.load(may_retry=True):  # etcd drops requests while it changes its leader.
            for voter in self.voters[:2]:
                self.leader().call(
                    'maintenance/transfer-leadership', {'targetID': member_id(voter)}
                )
                self.expect_equal()
        with self.load() as advance:
            with paused(self.shadow):
                # These fill the sockets' buffers.
                self.etcd.put({f'large{i}': 'v' * 1_000_000 for i in range(12)})
                self.etcd.call(
                    'kv/deleterange', {'key': encode('large'), 'range_end': encode('largf')}
                )
                advance()
            self.expect_equal()
            self.shadow.kill()
            advance()
            self.start_shadow()
            self.wait_for_verdict(1)
            self.expect_equal()
        self.assertEqual(self.verdict()['first_equal_time'], since)
        self.assertRegex(self.status(), r'Shadow: +equal for \w+ and \d{3,} revisions')

    def test_its_full_disk_fails_no_request(self):
        self.etcd.ctl(ROOT_USER, 'member', 'remove', 'shadow')
        small = self.backup_cluster.close_later(Member(self.backup_cluster, 'small'))
        small.dir.mkdir()
        small.flags, small.binary = self.shadow.flags, self.backup_cluster.work / 'on-small-disk'
        small.binary.write_text(
            '#!/usr/bin/env -S unshare --map-root-user --mount sh -e\n'
            f'mount -t tmpfs -o size=80m,mode=700 small {small.dir}\n'
            f'exec {binary("mainstay")} "$@"\n'
        )
        small.binary.chmod(0o755)
        small.start()
        with self.load() as advance:
            self.etcd.put(
                {f'large{i}': base64.b64encode(os.urandom(750_000)).decode() for i in range(100)}
            )
            small.expect_log('the disk is full')
            advance()
        self.assertNotIn('alarms', self.etcd.call('maintenance/alarm', {}))
        self.etcd.call('kv/range', {'key': encode('old'), 'revision': 2})  # Nothing was compacted.

    def test_it_changes_nothing_in_the_cluster(self):
        self.assertIn('kubeadm join', self.shadow.log())
        self.shadow.stop()
        self.start_shadow('--quota-backend-bytes=1000')
        self.etcd.put({f'k{i}': 'v' * 5000 for i in range(3)})
        index = self.etcd.call('maintenance/status', {})['raftIndex']
        for command in (
            'put k v',
            'del old',
            'compaction 2',
            'lease grant 9',
            'role add r',
            'quota set k --keys=1',
            'member remove m3',
        ):
            self.assertIn(
                'not supported for learner', self.shadow.ctl_error(ROOT_USER, *command.split())
            )
        self.assertIn(
            'authentication failed', self.shadow.ctl_error('--user=root:wrong', 'get', 'old')
        )
        self.assertIn('user name is empty', self.shadow.ctl_error('get', 'old'))
        self.assertEqual(self.etcd.call('maintenance/status', {})['raftIndex'], index)
        self.assertNotIn('alarms', self.etcd.call('maintenance/alarm', {}))

        second = self.backup_cluster.close_later(Member(self.backup_cluster, 'second'))
        stopped = self.voters[2]
        second.flags = self.shadow.flags
        self.assertIn('no free learner slot', second.startup_error())
        stopped.stop()
        self.assertIn('replaces only a learner', second.startup_error('--replace=m3'))
        before, second.dir = files(stopped.dir), stopped.dir
        self.assertIn("etcd's data directory", second.startup_error())
        self.assertEqual(files(stopped.dir), before)

    def test_the_tools_work_through_it(self):
        def write_with_known_time():
            self.etcd.put({'/app/config': 'good'})
            self.shadow.contents()
            at = moment()
            self.etcd.put({'/app/config': 'bad'})
            read = self.shadow.try_ctl(ROOT_USER, 'get', '/app/config', '--at', at)
            return read.stdout == '/app/config\ngood\n' and at

        # A starved shadow records no times.
        at = wait_until(write_with_known_time, self.shadow.log)
        self.assertIn('root', self.ctl('history', '/app/config'))
        self.assertIn('/app/', self.ctl('du'))
        self.ctl('revert', '/app/config', '--at', at, '--yes')
        self.backup_cluster.wait_until_archived(self.shadow)
        self.etcd.ctl(ROOT_USER, 'del', '/app/config')
        self.compact()
        self.backup_cluster.wait_until_archived(self.shadow)
        # This comes from the backups.
        self.assertEqual(self.ctl('get', '/app/config', '--at', at), '/app/config\ngood\n')
        self.ctl('undelete', '/app/config', '--yes', '--scratch-dir', self.backup_cluster.work)
        self.assertEqual(self.etcd.contents()['/app/config'], 'good')

        last_revision, compacted_revision, expected_hash = self.backup_cluster.wait_until_archived(
            self.shadow
        )
        self.etcd.ctl(ROOT_USER, 'member', 'remove', 'shadow')
        wait_until(lambda: not self.shadow.is_running(), self.shadow.log)
        (restored,) = self.cluster(1).members
        self.backup_cluster.utl(
            'snapshot', 'unpack', self.backup_cluster.url, self.backup_cluster.work / 'unpacked.db'
        )
        check_output(
            ETCD.with_name('etcdutl'),
            'snapshot',
            'restore',
            self.backup_cluster.work / 'unpacked.db',
            *restored.identity_flags(),
        )
        restored.binary = ETCD
        restored.start()
        restored.log_in()
        found = restored.call('maintenance/hashkv', {})
        self.assertEqual(revision(restored), last_revision)
        self.assertEqual(int(found['compact_revision']), compacted_revision)
        self.assertEqual(found['hash'], expected_hash)

    def test_a_planted_difference_is_reported_and_stays_out_of_etcd(self):
        self.backup_cluster.wait_until_archived(self.shadow)
        self.shadow.stop()
        check_output('damage_store', self.shadow.dir, 'key', 'old')
        self.start_shadow('--corrupt-check-time=1s')
        self.wait_for_verdict(-1)
        checked = 'finished peer corruption check'
        self.leader().expect_log(checked, self.leader().log().count(checked) + 2)
        self.assertNotIn('alarms', self.etcd.call('maintenance/alarm', {}))
        evidence = self.shadow.dir / 'member/shadow-evidence.db'
        wait_until(evidence.exists, self.shadow.log)
        self.assertEqual(
            self.backup_cluster.utl('snapshot', 'get', evidence, 'old'), self.ctl('get', 'old')
        )
        self.shadow.stop()
        self.start_shadow()
        self.assertRegex(
            self.status(), 'FAILURE +shadow +first differed from etcd between revisions 2 and 2'
        )
        self.etcd.put({'old': 'new'})
        self.assertIn(
            'has differed',
            self.shadow.try_ctl(ROOT_USER, 'revert', 'old', '--at=2', '--yes').stderr,
        )
        self.assertEqual(self.etcd.contents(), {'old': 'new'})
        self.backup_cluster.wait_until_archived(self.shadow)
        marked = self.backup_cluster.work / 'marked.db'
        done = self.backup_cluster.attempt('snapshot', 'unpack', self.backup_cluster.url, marked)
        self.assertIn('differed from etcd', done.stderr)

    def test_a_promoted_shadow_votes_but_does_not_lead(self):
        target = member_id(self.shadow)
        self.leader().call('cluster/member/promote', {'ID': target})
        self.shadow.expect_log('was promoted')
        self.assertRegex(self.status(), 'FAILURE +shadow +shadow was promoted')
        self.assertIn(
            'not supported for learner', self.shadow.ctl_error(ROOT_USER, 'put', 'k', 'v')
        )
        term = int(self.etcd.call('maintenance/status', {})['raftTerm'])
        self.leader().begin_call('maintenance/transfer-leadership', {'targetID': target})
        wait_until(
            lambda: int(self.leader().call('maintenance/status', {})['raftTerm']) >= term + 2,
            self.backup_cluster.logs,
        )
        self.voters[2].stop()
        self.etcd.put({'k': 'needs the vote of the shadow'})


if __name__ == '__main__':
    main()
