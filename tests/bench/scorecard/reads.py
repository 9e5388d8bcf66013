"""The trials on stores that are filled with pods: lists, other reads, maintenance, and the start of
an API server.
"""

import contextlib
import functools
import os
import statistics
import subprocess
import time

from tests.harness import conda
from tests.harness.apiserver import ApiServer

from .candidate import MB, ONE, quiet_client, revision_of, usage

PODS = {'prefix': '/registry/pods/'}
PAGED = {'work': 'paged-list', 'limit': 500}


def time_lists(server, seconds, work='list', **flags):
    """Lists the pods back to back for `seconds`, and at least once.

    Returns the figures of one list.
    """
    result = server.load(work=work, seconds=seconds, **PODS, **ONE, **flags)
    return {
        'Time, ms': 1000 * result['seconds'] / result['requests'],
        'CPU time, ms': result['server_cpu_us'] / 1000,
    }


@contextlib.contextmanager
def busy_host(processes_per_core):
    """Keeps all cores busy with processes of normal priority, which share the members' scheduling
    group.
    """
    with contextlib.ExitStack() as stack:
        for _ in range(processes_per_core * len(os.sched_getaffinity(0))):
            # The loop also ends if this process is killed.
            process = stack.enter_context(
                subprocess.Popen(['sh', '-c', 'while kill -0 $PPID; do :; done'])
            )
            stack.callback(process.kill)
        yield


def lists(candidate, values, **flags):
    with candidate.pod_store(pods=10_000, updates=10_000, pod_bytes=8000, **flags) as server:
        candidate.settle(server)
        # The second list fills Mainstay's cache.
        yield f'First list of 80 MB of {values}', time_lists(server, 0)
        yield f'Second list of 80 MB of {values}', time_lists(server, 0)
        yield f'Repeated lists of 80 MB of {values}', time_lists(server, candidate.seconds(1))
        if not flags:
            yield 'Paged lists of 80 MB of pods', time_lists(server, candidate.seconds(1), **PAGED)
            with busy_host(candidate.count(4)):
                yield 'Lists of 80 MB on a busy host', time_lists(server, candidate.seconds(2))


LISTS = [
    functools.partial(lists, values='pods'),
    functools.partial(lists, values='encrypted pods', encrypted=1),
    functools.partial(lists, values='compressed values', compressed=1),
]


def disk_space(server):
    store, wal = server.space_bytes()
    return {
        'Disk space of the store, MB': store / MB,
        'Disk space with the WAL, MB': (store + wal) / MB,
    }


def large_store(candidate):
    with candidate.pod_store(pods=70_000, updates=20_000) as server:
        yield 'Restart after SIGKILL', {'Time, ms': 1000 * server.seconds_to_health}
        yield '1 GB of pods with history', disk_space(server)
        yield from large_reads(candidate, server)
        yield 'Compaction', beside_writes(server, compact)
        yield (
            'Snapshot',
            beside_writes(server, lambda _: server.load(work='snapshot', seconds=0, **ONE)),
        )
        yield 'A member joins', beside_writes(server, join)


def defragmentation(candidate):
    with candidate.pod_store(pods=10_000, updates=3000, pod_bytes=8000) as server:
        compact(server)
        yield (
            'Defragmentation of 80 MB',
            beside_writes(server, lambda _: server.leader.call('maintenance/defragment', {})),
        )


def large_reads(candidate, server):
    with usage(server) as used:
        first = time_lists(server, 0)
    yield 'First list of 1 GB after a restart', first | {'Memory, MB': used['anonymous_mb']}
    yield 'Paged list of 1 GB', time_lists(server, 0, **PAGED)
    point_reads = {
        'Point reads of old pods': {'streams': 10},
        'Point reads of old pods, one client': ONE,
    }
    for seed, (load, flags) in enumerate(point_reads.items()):
        result = server.load(
            work='get-listed', seconds=candidate.seconds(1), seed=seed, **PODS, **flags
        )
        yield (
            load,
            {
                'Requests/s': result['per_second'],
                'CPU time per request, µs': result['server_cpu_us'],
            },
        )
    events = candidate.count(10_000)
    result = server.load(work='watch-catch-up', keys=events, seconds=0, **PODS, **ONE)
    assert result['events'] == events, f'the watch got {result["events"]} of {events} events'
    yield (
        'Watch catch-up of 10,000 events',
        {'Time, ms': 1000 * result['seconds'], 'CPU time per event, µs': result['server_cpu_us']},
    )


def beside_writes(server, action):
    """Calls action(server) while a quiet client writes, and returns the figures."""
    with quiet_client(server) as writes:
        begin = time.monotonic()
        action(server)
        seconds = time.monotonic() - begin
    return {'Time, ms': 1000 * seconds, 'Slowest write, ms': writes['max_us'] / 1000}


def compact(server):
    server.leader.call('kv/compaction', {'revision': revision_of(server.leader), 'physical': True})


def join(server):
    """Adds a learner, and returns when it serves the revision that the leader had before."""
    revision, learner = revision_of(server.leader), server.add_member()
    server.leader.call('cluster/member/add', {'peerURLs': [learner.peer_url], 'isLearner': True})
    learner.start('--initial-cluster-state=existing')
    server.wait_until(
        lambda: server.get(learner, '/version') and revision_of(learner) >= revision, interval=0.05
    )


def find_kube(options):
    try:
        directory = options.kube or conda.kubernetes()
    except SystemExit as error:
        raise RuntimeError(
            'kube-apiserver could not be installed; name its directory with --kube'
        ) from error
    if not (directory / 'kube-apiserver').exists():
        raise RuntimeError(f'{directory} has no kube-apiserver; correct --kube')
    return directory


def api_server(kube, server):
    """Starts a kube-apiserver on the store, for use in a `with` statement."""
    work = server.bench.dir / 'apiserver'
    port = server.cluster.reserve_port()
    pki = server.bench.certificates()
    tls = pki / 'ca.crt', pki / 'client.crt', pki / 'client.key'
    urls = ','.join(f'https://{member.address}' for member in server.members)
    return contextlib.closing(ApiServer(kube, work, urls, port, tls=tls))


def api_server_start(candidate):
    kube = find_kube(candidate.options)
    with (
        candidate.pod_store(pods=50_000, updates=10_000, pod_bytes=8000) as server,
        contextlib.ExitStack() as stack,
    ):
        with usage(server) as used:
            api = stack.enter_context(api_server(kube, server))
            # The API server refuses this list until its watch cache holds all pods.
            cached = {'resourceVersion': 0, 'fieldSelector': 'spec.nodeName=none'}
            server.wait_until(
                lambda: api.call('GET', '/api/v1/pods', query=cached)[0] == 200, interval=0.05
            )
        _, first_page = api.call('GET', '/api/v1/pods', query={'limit': 1})
        pods = 1 + first_page['metadata']['remainingItemCount']
        assert pods == candidate.count(50_000), f'the API server has {pods} pods'
        yield (
            'An API server starts on 50,000 pods',
            {
                'Time, ms': 1000 * used['seconds'],
                'CPU time, ms': 1000 * used['cpu_seconds'],
                'Memory, MB': used['anonymous_mb'],
                'Memory with mapped files, MB': server.peak_bytes() / MB,
            },
        )
        with quiet_client(server, rate=500):
            took = [time_consistent_list(api) for _ in range(10)]
        yield 'Consistent lists beside other writes', {'Time, ms': 1000 * statistics.mean(took)}


def time_consistent_list(api):
    begin = time.monotonic()
    api.request('GET', '/api/v1/namespaces/default/configmaps')
    return time.monotonic() - begin
