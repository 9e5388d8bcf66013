"""What happens to a cluster beside its load, and the samples and the client that observe it."""

import collections
import concurrent.futures
import contextlib
import http.client
import json
import multiprocessing
import pathlib
import select
import shutil
import time

from tests import harness
from tests.bench.endurance.faults import make_leader
from tests.bench.endurance.run import sample_member
from tests.bench.scorecard.candidate import ONE, revision_of
from tests.bench.servers import Server, say

from .plan import SAMPLE_S

METRICS = {
    'keys': 'etcd_debugging_mvcc_keys_total',
    'in_use': 'etcd_mvcc_db_total_size_in_use_in_bytes',
    'size': 'etcd_mvcc_db_total_size_in_bytes',
    'expiry_backlog': 'mainstay_lease_expiry_backlog',
    'compacted': 'etcd_debugging_mvcc_compact_revision',
    'compactions': 'etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count',
}
RENEWAL_PAUSE_S, RENEWAL_TIMEOUT_S = 0.05, 10
OUTAGE_S, CATCH_UP_S = 180, 1800


def compact(member, revision):
    """Compacts, and waits until the versions have been removed."""
    request = {'revision': revision, 'physical': True}
    status, body = member.post('kv/compaction', request, timeout=CATCH_UP_S)
    assert status == 200, f'a compaction failed: {body}'


def await_fill(load, member, plan, compacts=False):
    """Waits until kubeload has written the initial objects, and reports the progress."""
    while not select.select([load.stdout], [], [], 15)[0]:
        keys, size = (member.metric(METRICS[name]) for name in ('keys', 'in_use'))
        say(f'filling: {keys:,.0f} of about {plan.keys:,} keys, {size / 1e9:.1f} GB')
        # A real store has been compacted while it grew. The last revision is left to kubeload.
        revision = revision_of(member) - 1
        if compacts and revision > max(0, member.metric(METRICS['compacted'])):
            member.call('kv/compaction', {'revision': revision})
    assert load.stdout.readline() == 'ready\n', 'the initial objects could not be written'


def add_sample(server, records, report, **fields):
    members = [sample_member(member, METRICS) or {} for member in server.members]
    records.add('sample', load=report, members=members, **fields)
    if report['seconds'] % 30 < SAMPLE_S:
        say(
            f'minute {report["seconds"] / 60:.1f}: '
            f'{members[0].get("keys", 0):,.0f} keys, '
            f'write p99 {report["write_p99_us"] / 1000:,.0f} ms'
        )


def renew(member, records):
    """Updates a leader-election Lease until the process is killed.

    It is a process, so that the sampling cannot delay it.
    """
    key, revision = harness.encode('/registry/election/kube-controller-manager'), 0
    connection = http.client.HTTPSConnection(
        '127.0.0.1', member.port, context=member.tls, timeout=RENEWAL_TIMEOUT_S
    )
    while True:
        began, error = time.monotonic(), None
        try:
            # A write that has failed may have been applied, so a later revision is no conflict.
            compare = {
                'key': key,
                'target': 'MOD',
                'result': 'GREATER',
                'mod_revision': revision - 1,
            }
            put = {'key': key, 'value': harness.encode(f'{began:500}')}
            request = {'compare': [compare], 'success': [{'request_put': put}]}
            response = json.loads(harness.post_on(connection, 'kv/txn', request))
            assert response.get('succeeded'), response
            revision = int(response['header']['revision'])
        except (AssertionError, OSError, http.client.HTTPException) as failure:
            error = repr(failure)
            connection.close()
        records.add('renewal', seconds=time.monotonic() - began, error=error)
        time.sleep(RENEWAL_PAUSE_S)


def thread_seconds(pid):
    """Returns the processor time of a process by the names of its threads."""
    seconds = collections.Counter()
    for task in pathlib.Path(f'/proc/{pid}/task').iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # The thread has ended.
            seconds[(task / 'comm').read_text().strip()] += (
                int((task / 'schedstat').read_text().split()[0]) / 1e9
            )
    return seconds


class Incidents:
    """What happens to the cluster. Each incident adds a record when it ends."""

    def __init__(self, server, plan, records):
        self.server, self.plan, self.records, self.steady = server, plan, records, server.members[0]
        self.canceled = multiprocessing.Event()

    def run(self):
        began = time.monotonic()
        for share, incident in (
            (0.04, self.kill_leader),
            (0.2, self.stop_follower),
            (0.4, self.replace_member),
            (0.7, self.back_up),
        ):
            if self.canceled.wait(began + share * 60 * self.plan.minutes - time.monotonic()):
                return
            incident()

    def run_beside(self, load, when_done=lambda: None):
        """Lets the waiting kubeload `load` begin, and calls run() and then `when_done` beside it.

        Samples the members until the load ends, and returns its exit status.
        """
        load.stdin.close()
        self.records.begin()
        context = multiprocessing.get_context('fork')
        elector = context.Process(target=renew, args=(self.steady, self.records))
        elector.start()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            job = pool.submit(lambda: (self.run(), when_done()))
            try:
                for report in map(json.loads, load.stdout):
                    threads = thread_seconds(self.steady.process.pid)
                    add_sample(self.server, self.records, report, threads=threads)
                    if job.done():
                        job.result()  # Raises the job's exception, if it had one.
                assert elector.is_alive(), 'the leader-election client has ended'
            finally:
                self.canceled.set()
                elector.kill()
        job.result()
        return load.wait()

    @contextlib.contextmanager
    def timed(self, name):
        began, facts = time.monotonic(), {}
        yield facts
        self.records.add('incident', name=name, seconds=time.monotonic() - began, **facts)
        say(f'{name}: {time.monotonic() - began:.1f} s')

    def wait_until(self, condition, member):
        def poll():
            assert member.is_running(), f'{member.name} has ended:\n{member.log_tail()}'
            assert not self.canceled.is_set(), f'the load has ended:\n{member.log_tail()}'
            return condition()

        return harness.wait_until(poll, member.log_tail, timeout=CATCH_UP_S, interval=0.2)

    def insist(self, path, request):
        """Repeats a membership change, which the cluster refuses shortly after another one."""

        def attempt():
            status, body = self.steady.post(path, request)
            return status == 200 and json.loads(body)

        return self.wait_until(attempt, self.steady)

    def catch_up(self, member, name, *flags):
        def has_caught_up():
            return revision_of(self.steady) - revision_of(member) < self.plan.writes_per_second

        with self.timed(name) as facts:
            member.launch(*flags)
            self.wait_until(lambda: harness.READY in member.log(), member)
            self.wait_until(has_caught_up, member)
            metrics = Server.get(member, '/metrics')
            facts['snapshot'] = '\netcd_network_snapshot_receive_success{' in metrics

    def follower(self):
        return next(member for member in self.server.members[1:] if not member.is_leader())

    def kill_leader(self):
        leader = self.server.members[1]
        make_leader(self.server, leader)
        old = self.steady.call('maintenance/status', {})['leader']
        with self.timed('election'):
            leader.kill()
            self.wait_until(
                lambda: self.steady.call('maintenance/status', {}).get('leader', old) != old,
                self.steady,
            )
        self.catch_up(leader, 'restart')

    def stop_follower(self):
        follower = self.follower()
        with self.timed('outage'):
            follower.stop()
            self.canceled.wait(min(OUTAGE_S, 60 * self.plan.minutes / 10))
        self.catch_up(follower, 'catch-up')

    def replace_member(self):
        member = self.follower()
        old = member.call('maintenance/status', {})['header']['member_id']
        member.kill()
        self.insist('cluster/member/remove', {'ID': old})
        shutil.rmtree(member.dir)
        self.insist('cluster/member/promote', {'ID': self.add_learner(member)})

    def add_learner(self, member):
        """Starts `member` as a new learner, and returns its ID when it has caught up."""
        learner = {'peerURLs': [member.peer_url], 'isLearner': True}
        new = self.insist('cluster/member/add', learner)['member']['ID']
        self.catch_up(member, 'join', '--initial-cluster-state=existing')
        return new

    def back_up(self):
        with self.timed('backup'):
            self.server.load(work='snapshot', seconds=0, port=self.steady.port, **ONE)
