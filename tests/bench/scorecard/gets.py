"""The trials of GETs under a real API server that serves them from its watch caches."""

import asyncio
import functools
import random
import re
import statistics
import time

from tests.bench.servers import cpu_seconds_of
from tests.harness import ROOT, golang

from .candidate import quiet_client
from .reads import api_server

MODULE = ROOT / 'tests/upstream/kube-apiserver'
BUILT = ROOT / 'build/benchmarks/newest-kube'
GROUP = 'example.com'
DEFINITIONS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
CACHES = 100
GETS_PER_SECOND = 200  # At 500, the API server alone takes most of one core.
WRITES_PER_SECOND = 300
CONNECTIONS = 100  # Enough that no GET waits for a connection, even if each takes 100 ms.


def build_api_server():
    """Builds the pinned kube-apiserver, and returns its directory."""
    # golang.build() turns off inlining, which would add to the time of each GET.
    flags = '-buildvcs=false', '-gcflags=all=-dwarf=false', '-ldflags=-s -w'
    golang.go(MODULE, 'build', *flags, '-o', f'{BUILT}/', 'k8s.io/kubernetes/cmd/kube-apiserver')
    return BUILT


def add_resources(server, api, count):
    """Defines `count` custom resources with one object each, and returns the objects' paths."""
    schema = {'openAPIV3Schema': {'type': 'object'}}
    kinds = {f'Thing{number}': f'thing{number}s' for number in range(count)}
    for kind, plural in kinds.items():
        spec = {
            'group': GROUP,
            'scope': 'Cluster',
            'names': {'kind': kind, 'plural': plural},
            'versions': [{'name': 'v1', 'served': True, 'storage': True, 'schema': schema}],
        }
        api.request('POST', DEFINITIONS, {'metadata': {'name': f'{plural}.{GROUP}'}, 'spec': spec})

    def create(kind, path):
        body = {'apiVersion': f'{GROUP}/v1', 'kind': kind, 'metadata': {'name': 'one'}}
        api.request('POST', path, body)
        return f'{path}/one'

    def is_served(path):
        return api.call('GET', path, query={'resourceVersion': 0})[0] == 200

    paths = {kind: f'/apis/{GROUP}/v1/{plural}' for kind, plural in kinds.items()}
    for path in paths.values():
        server.wait_until(functools.partial(is_served, path))
    return [create(kind, path) for kind, path in paths.items()]


async def time_gets(api, paths, seconds):
    """Sends GETs of random `paths` at random times, whether or not earlier ones have finished.

    Returns their latencies in milliseconds.
    """
    idle, latencies, dice = asyncio.LifoQueue(), [], random.Random(1)
    for _ in range(CONNECTIONS):
        idle.put_nowait(await asyncio.open_connection('127.0.0.1', api.port, ssl=api.context))
    headers = f'Host: 127.0.0.1\r\nAuthorization: Bearer {api.token}\r\n\r\n'

    async def get(path):
        began = time.monotonic()
        reader, writer = connection = await idle.get()
        writer.write(f'GET {path} HTTP/1.1\r\n{headers}'.encode())
        head = await reader.readuntil(b'\r\n\r\n')
        assert head.startswith(b'HTTP/1.1 200 '), f'GET {path} failed: {head}'
        await reader.readexactly(int(re.search(rb'Content-Length: (\d+)', head)[1]))
        latencies.append(1000 * (time.monotonic() - began))
        idle.put_nowait(connection)

    due = time.monotonic()
    async with asyncio.TaskGroup() as tasks:
        for _ in range(max(2, round(GETS_PER_SECOND * seconds))):
            due += dice.expovariate(GETS_PER_SECOND)
            await asyncio.sleep(due - time.monotonic())
            tasks.create_task(get(dice.choice(paths)))
    while not idle.empty():
        idle.get_nowait()[1].transport.abort()
    return latencies


def reads_from_cache(api):
    """Returns how many consistent reads of the custom resources the watch caches have served."""
    series = (
        rf'apiserver_watch_cache_consistent_read_total{{fallback="false",group="{GROUP}".* (\d+)'
    )
    return sum(map(int, re.findall(series, api.request('GET', '/metrics'))))


def percentile(latencies, percent):
    return statistics.quantiles(latencies, n=100, method='inclusive')[percent - 1]


def measure(candidate, server, api, paths):
    """Returns the figures of ordinary GETs, and those of GETs that do not involve the store."""

    def cpu_seconds():
        return server.cpu_seconds() + cpu_seconds_of(api.pid)

    def gets(seconds, query=''):
        return asyncio.run(time_gets(api, [p + query for p in paths], candidate.seconds(seconds)))

    reads = reads_from_cache(api)
    with quiet_client(server, rate=WRITES_PER_SECOND):
        warm_up = gets(2)
        cpu = cpu_seconds()
        ordinary = gets(10)
        cpu = cpu_seconds() - cpu
        stale = gets(5, '?resourceVersion=0')
    reads = reads_from_cache(api) - reads
    assert reads == len(warm_up) + len(ordinary), (
        f'the watch caches served only {reads} GETs; the API server must have version 1.38 or later'
    )
    return {
        'GET p50, ms': percentile(ordinary, 50),
        'GET p99, ms': percentile(ordinary, 99),
        'CPU time per GET, µs': 1e6 * cpu / len(ordinary),
        'Stale GET p99, ms': percentile(stale, 99),
    }


def busy_caches(candidate, load, members):
    with (
        candidate.start(members) as server,
        api_server(candidate.options.newest_kube, server) as api,
    ):
        paths = add_resources(server, api, candidate.count(CACHES))
        candidate.settle(server)
        yield load, measure(candidate, server, api, paths)


TRIALS = [
    functools.partial(busy_caches, load='100 busy caches on one member', members=1),
    functools.partial(busy_caches, load='100 busy caches on three members in turn', members=3),
]
