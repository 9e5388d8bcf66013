"""The trials with the paced writes of Kubernetes, and those that measure throughput."""

import functools

from .candidate import MB, ONE, run_kubeload, usage


def kubernetes(candidate, load, nodes, **flags):
    bench, before = candidate.bench, {}
    with candidate.start(members=3) as server:

        def when_ready():
            candidate.settle(server)
            before.update(device=bench.device_bytes(), processes=server.written_bytes())

        # The history is as long as the measurement, so the compaction removes as many versions as
        # the measurement adds.
        seconds = max(0.2, candidate.seconds(6))
        result = run_kubeload(
            server,
            when_ready,
            nodes=nodes,
            pods=candidate.count(nodes / 2),
            history=seconds,
            seconds=seconds,
            list_period=2 * seconds,
            **flags,
        )
        written = server.shut_down() - before['processes']
        if before['device'] is not None:
            written = bench.device_bytes() - before['device']
        yield (
            f'Kubernetes, {load}',
            {
                'CPU time per write, µs': 1e6 * result['cpu_seconds'] / result['writes'],
                'Disk writes per write, KB': written / 1000 / result['writes'],
                'Memory per member, MB': result['anonymous_mb'],
                'Write p50, ms': result['write_p50_us'] / 1000,
                'Write p99, ms': result['write_p99_us'] / 1000,
                'Watch p99, ms': result['event_p99_us'] / 1000,
                'Disk space of the store, MB': server.space_bytes()[0] / MB,
            },
        )


KUBERNETES = [
    functools.partial(kubernetes, load='250 pods, 73 writes/s', nodes=500),
    functools.partial(kubernetes, load='2,500 pods, 730 writes/s', nodes=5000),
    functools.partial(kubernetes, load='2,500 encrypted pods', nodes=5000, encrypted=1),
]


def throughput(candidate, server, **flags):
    result = server.load(
        **{'seconds': candidate.seconds(1), 'keys': candidate.count(10_000), 'noise': 1, **flags}
    )
    if result['events']:
        return {
            'Events/s': result['events_per_second'],
            'CPU time per event, µs': result['cluster_cpu_us'],
        }
    return {
        'Requests/s': result['per_second'],
        'CPU time per request, µs': result['cluster_cpu_us'],
    }


def new_connections(server, count):
    with usage(server) as used:
        server.load(work='get', connections=count, streams=1, seconds=0)
    return {'CPU time per connection, µs': 1e6 * used['cpu_seconds'] / count}


def small_requests(candidate):
    with candidate.start() as server:
        server.load(work='fill', keys=candidate.count(10_000), noise=1)
        candidate.settle(server)
        measure = functools.partial(throughput, candidate, server)
        yield 'New connections', new_connections(server, candidate.count(50))
        yield 'Puts of a single client', measure(work='put', **ONE)
        yield 'Reads of a single client', measure(work='get', **ONE)
        yield 'Linearizable reads', measure(work='get')
        yield 'Lists of 10,000 small keys', measure(work='list', **ONE)
        yield 'Lease keep-alives', measure(work='lease-keepalive', streams=10)
        yield (
            'Puts with 1,000 watchers',
            measure(work='watch', watchers=candidate.count(1000), streams=1),
        )
        yield 'Compare-and-swap transactions', measure(work='txn')
        yield 'Small puts', measure(work='put')


def three_members(candidate):
    with candidate.start(members=3) as server:
        candidate.settle(server)
        yield (
            'Puts of a single client, three members',
            throughput(candidate, server, work='put', **ONE),
        )
        yield 'Small puts, three members', throughput(candidate, server, work='put')


def large_values(candidate):
    for values, flags in ('pods', {}), ('compressed values', {'compressed': 1}):
        with candidate.start() as server:
            result = run_kubeload(
                server,
                nodes=10,
                pods=candidate.count(500),
                pod_bytes=30_000,
                updaters=candidate.count(64),
                seconds=candidate.seconds(1),
                **flags,
            )
            yield (
                f'Updates of 30 KB {values}',
                {
                    'Requests/s': result['writes'] / result['seconds'],
                    'CPU time per request, µs': 1e6 * result['cpu_seconds'] / result['writes'],
                },
            )
