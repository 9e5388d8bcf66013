"""Fills a cluster, puts it under load, and records what happens.

In a run with incidents, all clients use the first member.
"""

import collections
import concurrent.futures
import contextlib
import dataclasses
import http.client
import json
import multiprocessing
import pathlib
import select
import shutil
import time
import traceback

from tests import harness
from tests.bench.endurance.faults import make_leader
from tests.bench.endurance.run import sample_member
from tests.bench.scorecard.candidate import ONE, revision_of
from tests.bench.scorecard.reads import time_lists
from tests.bench.servers import Server, build_of, machine, say, version_of

from .plan import ALONE, INCIDENTS, MEAN_WRITE_BYTES, SAMPLE_S, STEADY

METRICS = {
    'keys': 'etcd_debugging_mvcc_keys_total',
    'in_use': 'etcd_mvcc_db_total_size_in_use_in_bytes',
    'size': 'etcd_mvcc_db_total_size_in_bytes',
    'expiry_backlog': 'mainstay_lease_expiry_backlog',
    'compacted': 'etcd_debugging_mvcc_compact_revision',
    'compactions': 'etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count',
}
SCHEDULER_LEASE = '/registry/leases/kube-system/kube-scheduler'
RENEWAL_PAUSE_S, RENEWAL_TIMEOUT_S = 0.05, 10
OUTAGE_S, CATCH_UP_S = 180, 1800
# A steady run ends early when requests have failed in this many samples.
FAILING_SAMPLES_MAX = 6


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
        learner = {'peerURLs': [member.peer_url], 'isLearner': True}
        new = self.insist('cluster/member/add', learner)['member']['ID']
        self.catch_up(member, 'join', '--initial-cluster-state=existing')
        self.insist('cluster/member/promote', {'ID': new})

    def back_up(self):
        with self.timed('backup'):
            self.server.load(work='snapshot', seconds=0, port=self.steady.port, **ONE)


def measure_alone(server, records):
    """Measures a list of all pods and the applier, each without other requests."""
    steady, capacity = server.members[0], {}
    make_leader(server, steady)
    server.leader = steady
    listed = time_lists(server, 0, work='paged-list', limit=10_000)
    before = thread_seconds(server.pid)['apply']
    updates = server.load(
        work='txn', keys=100_000, value_bytes=MEAN_WRITE_BYTES, noise=1, seconds=5
    )['requests']
    if used := thread_seconds(server.pid)['apply'] - before:  # etcd has no such thread.
        capacity['The applier'] = updates / used
    records.add('alone', list=listed, capacity=capacity)


def compact(member, revision):
    """Compacts, and waits until the versions have been removed."""
    request = {'revision': revision, 'physical': True}
    status, body = member.post('kv/compaction', request, timeout=CATCH_UP_S)
    assert status == 200, f'a compaction failed: {body}'


def await_fill(load):
    assert load.stdout.readline() == 'ready\n', 'the initial objects could not be written'


def add_sample(server, plan, records, report, **fields):
    members = [sample_member(member, METRICS) or {} for member in server.members]
    records.add('sample', load=report, members=members, **fields)
    if report['seconds'] % 30 < SAMPLE_S:
        say(
            f'minute {report["seconds"] / 60:.1f} of {plan.minutes:.0f}: '
            f'{members[0].get("keys", 0):,.0f} keys, '
            f'write p99 {report["write_p99_us"] / 1000:,.0f} ms'
        )


def _drive_alone(server, plan, records):
    member, removed = server.members[0], 'etcd_debugging_mvcc_db_compaction_keys_total'
    flags = plan.kubeload_flags() | {'history': 60 * plan.minutes, 'seconds': 0}
    load = server.start_kubeload(**flags)
    await_fill(load)
    load.kill()
    # A real store has been compacted while it grew. The history begins by creating this key.
    first = member.call('kv/range', {'key': harness.encode(SCHEDULER_LEASE)})['kvs'][0]
    compact(member, first['create_revision'])
    server.settle()
    began, before, cpu_seconds = time.monotonic(), member.metric(removed), server.cpu_seconds()
    compact(member, revision_of(member))
    records.add(
        'compaction',
        seconds=time.monotonic() - began,
        cpu_seconds=server.cpu_seconds() - cpu_seconds,
        versions=member.metric(removed) - before,
        keys=member.metric(METRICS['keys']),
    )


def _drive_steady(server, plan, records):
    began, load = time.monotonic(), server.start_kubeload(**plan.kubeload_flags())
    await_fill(load)
    say(f'filled in {time.monotonic() - began:.0f} s')
    # A real store has been compacted while it grew. kubeload first compacts to its last write, so
    # this stays below that, even if some leases have expired since.
    compact(server.leader, revision_of(server.leader) - 10)
    server.bench.sync()
    server.settle(seconds_max=10)
    cpu_seconds, failing = server.cpu_seconds(), 0
    load.stdin.close()
    records.begin()
    for report in map(json.loads, load.stdout):
        add_sample(server, plan, records, report, cpu_seconds=server.cpu_seconds() - cpu_seconds)
        failing += report['retries'] > 0
        assert failing < FAILING_SAMPLES_MAX, (
            f'requests had failed in {failing} intervals of {SAMPLE_S} s'
        )
    status = load.wait()
    assert status in (0, 3), 'the load generator lost a connection or a watch'
    records.add('end', load_status=status)


def _drive_incidents(server, plan, records):
    steady = server.members[0]
    make_leader(server, server.members[1])
    load = server.start_kubeload(ports=steady.port, **plan.kubeload_flags())
    while not select.select([load.stdout], [], [], 15)[0]:
        say(f'filling: {steady.metric(METRICS["keys"]):,.0f} of about {plan.keys:,} keys')
        # A real store has been compacted while it grew. The last revision is left to kubeload.
        if (revision := revision_of(steady) - 1) > max(0, steady.metric(METRICS['compacted'])):
            steady.call('kv/compaction', {'revision': revision})
    await_fill(load)
    load.stdin.close()
    records.begin()
    incidents = Incidents(server, plan, records)
    elector = multiprocessing.get_context('fork').Process(target=renew, args=(steady, records))
    elector.start()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        job = pool.submit(incidents.run)
        try:
            for report in map(json.loads, load.stdout):
                threads = thread_seconds(steady.process.pid)
                add_sample(server, plan, records, report, threads=threads)
                if job.done():
                    job.result()  # Raises the job's exception, if it had one.
            assert elector.is_alive(), 'the leader-election client has ended'
        finally:
            incidents.canceled.set()
            elector.kill()
    job.result()
    status = load.wait()
    measure_alone(server, records)
    records.add('end', load_status=status)


def replay(bench, binary, plan, records):
    """Makes one run, and leaves the logs beside the records.

    If the run cannot go on, for example because a member has exited, the last record says why.
    """
    drive = {INCIDENTS: _drive_incidents, STEADY: _drive_steady, ALONE: _drive_alone}[plan.kind]
    records.add(
        'conditions',
        plan=dataclasses.asdict(plan),
        version=version_of(binary),
        date=time.strftime('%F'),
        machine=machine(),
        build=build_of(binary),
    )
    with Server(bench, binary, members=1 if plan.kind == ALONE else 3, tls=True) as server:
        server.cluster.flags = [f'--quota-backend-bytes={round(plan.disk_bytes())}']
        try:
            server.start()
            drive(server, plan, records)
        except (AssertionError, OSError, RuntimeError) as error:
            traceback.print_exc()
            exits = [
                f'{member.name} had exited with status {member.process.returncode}'
                for member in server.members
                if member.process and not member.is_running()
            ]
            records.add('abort', reason=' and '.join([str(error).partition('\n')[0], *exits]))
        finally:
            for log in server.dir.glob('*.log'):
                shutil.copy(log, records.path.parent)
