"""The trials of a Kubernetes control plane whose store has slow disks."""

import contextlib
import functools
import json

from tests.bench.servers import Server, finish
from tests.harness import wait_until
from tests.harness.process import Process

from .candidate import ONE, QUIET_PREFIX
from .reads import api_server, find_kube
from .sync_delay import SyncDelay

DELAY_SECONDS = 1.5
REQUESTS_PER_SECOND = 20  # Of reads, and also of writes.
PODS_PER_SECOND = 100
POD_BYTES = 14_000
# The light load writes WAL_BYTES_LEFT in about ten seconds.
WAL_SEGMENT_BYTES, WAL_BYTES_LEFT, FILLER_BYTES = 64_000_000, 150_000, 5000
LEASES = '/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/'


@contextlib.contextmanager
def control_plane(kube, server):
    """Runs an API server, a controller manager and a scheduler.

    Yields the processes of the last two once they lead. Each exits if it loses its leadership.
    """
    programs = {
        'kube-controller-manager': ['--flex-volume-plugin-dir', server.dir / 'flex'],
        'kube-scheduler': [],
    }
    with api_server(kube, server) as api, contextlib.ExitStack() as stack:
        kubeconfig = server.dir / 'kubeconfig'
        kubeconfig.write_text(json.dumps(api.kubeconfig(api.token)))
        leaders = {}
        for name, flags in programs.items():
            leaders[name] = Process(server.dir / f'{name}.log')
            stack.callback(leaders[name].close)
            leaders[name].spawn(kube / name, '--kubeconfig', kubeconfig, '--secure-port=0', *flags)
        for name, process in leaders.items():
            wait_until(functools.partial(has_renewed, api, name), process.log_tail, interval=0.2)
        yield list(leaders.values())


def has_renewed(api, name):
    status, lease = api.call('GET', LEASES + name)
    return status == 200 and lease['spec']['renewTime'] != lease['spec']['acquireTime']


def lost_leadership(process):
    if process.is_running():
        return False
    assert 'failed to renew lease' in process.log().lower(), process.log_tail()
    return True


def leader_changes(server):
    return max(member.metric('etcd_server_leader_changes_seen_total') for member in server.members)


def paced_requests(server, member, seconds, with_pods):
    """Sends reads and writes at a fixed rate, and returns their figures."""
    flags = {'prefix': QUIET_PREFIX, 'keys': 10, 'value_bytes': 500, 'port': member.port, **ONE}
    loads = {
        kind: server.start_load(work=work, rate=REQUESTS_PER_SECOND, seconds=seconds, **flags)
        for kind, work in (('Read', 'get'), ('Write', 'put'))
    }
    if with_pods:
        flags |= {'prefix': '/pods/', 'keys': 100, 'value_bytes': POD_BYTES}
        loads['Large write'] = server.start_load(
            work='put', rate=PODS_PER_SECOND, seconds=seconds, **flags
        )
    reports = {kind: finish(load, may_fail=True) for kind, load in loads.items()}
    figures = {
        f'{kind} {quantile}, ms': report[f'{quantile}_us'] / 1000
        for kind, report in reports.items()
        for quantile in ('p50', 'p99')
    }
    return figures | {'Failed requests': sum(report['failed'] for report in reports.values())}


def fill_wal_segment(server):
    """Writes until the first segment of every member's WAL is nearly full."""

    def bytes_left():
        written = (member.metric('etcd_disk_wal_write_bytes_total') for member in server.members)
        return WAL_SEGMENT_BYTES - max(written)

    while (keys := int(bytes_left() - WAL_BYTES_LEFT) // (2 * FILLER_BYTES)) > 0:
        server.load(work='fill', keys=keys, value_bytes=FILLER_BYTES, noise=1, prefix='/filler/')


def newest_segments(server):
    return [member.wal_segments()[-1] for member in server.members]


def slow_disks(candidate, load, only_leader, seconds, delay_seconds=DELAY_SECONDS, with_pods=False):
    kube = find_kube(candidate.options)
    with Server(candidate.bench, candidate.binary, members=3, tls=True) as server:
        delay = SyncDelay(server.start)
        with control_plane(kube, server) as leaders:
            # A shortened trial would end before the segment is full.
            crosses = not only_leader and candidate.options.scale >= 1
            if crosses:
                fill_wal_segment(server)
            candidate.settle(server)
            segments = newest_segments(server)
            *followers, leader = sorted(server.members, key=lambda member: member.is_leader())
            slow = [leader] if only_leader else server.members
            changes = leader_changes(server)
            with delay.of(slow, delay_seconds):
                figures = paced_requests(
                    server, followers[0], candidate.seconds(seconds), with_pods
                )
            assert delay.delayed == set(slow), 'a slow member has not synced'
            if crosses and set(segments) & set(newest_segments(server)):
                raise RuntimeError('a member has not begun a new WAL segment')
            figures['Changes of the Raft leader'] = leader_changes(server) - changes
            figures['Kubernetes leaders lost, of 2'] = sum(map(lost_leadership, leaders))
        yield load, figures


TRIALS = [
    functools.partial(slow_disks, load='All three disks are slow', only_leader=False, seconds=40),
    functools.partial(slow_disks, load="The leader's disk is slow", only_leader=True, seconds=20),
    functools.partial(
        slow_disks,
        load='Syncs of 0.5 s, and 1.4 MB/s of writes',
        only_leader=False,
        seconds=40,
        delay_seconds=0.5,
        with_pods=True,
    ),
]
