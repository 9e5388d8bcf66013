"""Fills a cluster, puts it under load, and records what happens.

In a run with incidents, all clients use the first member.
"""

import dataclasses
import json
import shutil
import time
import traceback

from tests import harness
from tests.bench.endurance.faults import make_leader
from tests.bench.scorecard.candidate import revision_of
from tests.bench.scorecard.reads import time_lists
from tests.bench.servers import Server, build_of, machine, say, version_of

from . import largest, threads
from .incidents import METRICS, Incidents, add_sample, await_fill, compact, thread_seconds
from .plan import ALONE, INCIDENTS, LARGEST, MEAN_WRITE_BYTES, SAMPLE_S, STEADY, THREADS

SCHEDULER_LEASE = '/registry/leases/kube-system/kube-scheduler'
# A steady run ends early when requests have failed in this many samples.
FAILING_SAMPLES_MAX = 6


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


def _drive_alone(server, plan, records):
    member, removed = server.members[0], 'etcd_debugging_mvcc_db_compaction_keys_total'
    flags = plan.kubeload_flags() | {'history': 60 * plan.minutes, 'seconds': 0}
    load = server.start_kubeload(**flags)
    await_fill(load, member, plan)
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
    await_fill(load, server.leader, plan)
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
        add_sample(server, records, report, cpu_seconds=server.cpu_seconds() - cpu_seconds)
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
    await_fill(load, steady, plan, compacts=True)
    status = Incidents(server, plan, records).run_beside(load)
    measure_alone(server, records)
    records.add('end', load_status=status)


def replay(bench, binary, plan, records):
    """Makes one run, and leaves the logs beside the records.

    If the run cannot go on, for example because a member has exited, the last record says why.
    """
    drive, members = {
        INCIDENTS: (_drive_incidents, 3),
        STEADY: (_drive_steady, 3),
        ALONE: (_drive_alone, 1),
        LARGEST: (largest.drive, 1),
        THREADS: (threads.drive, 3),
    }[plan.kind]
    records.add(
        'conditions',
        plan=dataclasses.asdict(plan),
        version=version_of(binary),
        date=time.strftime('%F'),
        machine=machine(),
        build=build_of(binary),
    )
    with Server(bench, binary, members, tls=True) as server:
        server.cluster.flags = [f'--quota-backend-bytes={round(plan.disk_bytes())}']
        if plan.kind == LARGEST:
            server.cluster.flags += largest.backup_flags(server)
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
