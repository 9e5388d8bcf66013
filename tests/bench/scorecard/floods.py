"""The trials in which one client floods the server: beside a quiet client, and against a member
with little memory.
"""

import functools

from tests.bench.servers import Server
from tests.harness import wait_until

from .candidate import quiet_client, usage
from .cgroup import MemoryCgroup
from .figures import KILLED

TEN_MB = {'keys': 2000, 'value_bytes': 5000}
FLOODS = {
    '20 × 500 small puts': {'work': 'put', 'connections': 20, 'streams': 500},
    '8 × 50 puts of 500 KB': {
        'work': 'put',
        'connections': 8,
        'streams': 50,
        'keys': 400,
        'value_bytes': 500_000,
    },
    '20 × 500 point reads': {'work': 'get', 'connections': 20, 'streams': 500, **TEN_MB},
    '20 × 5 lists of 10 MB': {'work': 'list', 'connections': 20, 'streams': 5, **TEN_MB},
}
# Writes must outlast the flushes and checkpoints that they cause.
SECONDS_BY_WORK = {'put': 15}
MEMORY_FLOODS = FLOODS | {
    '30 × 10 puts of 1 MB': {
        'work': 'put',
        'connections': 30,
        'streams': 10,
        'keys': 300,
        'value_bytes': 1_000_000,
    },
    '20 × 5 watch catch-ups of 10 MB': {
        'work': 'watch-catch-up',
        'connections': 20,
        'streams': 5,
        **TEN_MB,
    },
}


def prepare_flood(candidate, server, flood):
    """Writes the keys that the flood reads.

    Returns a function that runs the flood and returns its accepted requests a second.
    """
    flags = flood | {
        'streams': candidate.count(flood['streams']),
        'keys': candidate.count(flood.get('keys', 10_000)),
        'noise': 1,
    }
    if flood['work'] != 'put':
        server.load(**flags | {'work': 'fill'})

    def run(drain, seconds=2):
        result = server.load(
            may_fail=True, drain=drain, seconds=candidate.seconds(seconds), **flags
        )
        return (result['requests'] - result['failed']) / result['seconds']

    return run


def beside_quiet_client(candidate, name):
    with candidate.start(members=3) as server:
        flood = prepare_flood(candidate, server, FLOODS[name])
        candidate.settle(server)
        with quiet_client(server) as quiet:
            accepted = flood(drain=1, seconds=SECONDS_BY_WORK.get(FLOODS[name]['work'], 2))
        yield (
            f'Flood of {name}',
            {
                "Quiet client's p99, ms": quiet['p99_us'] / 1000,
                "Quiet client's failures": quiet['failed'],
                "Flood's requests/s": accepted,
            },
        )


def in_container(candidate, name):
    bench = candidate.bench
    bench.sync()
    with (
        MemoryCgroup(256 << 20) as cgroup,
        Server(bench, cgroup.wrap(candidate.binary, bench.dir), tls=True) as server,
    ):
        server.start()
        try:
            with usage(server) as used:
                prepare_flood(candidate, server, MEMORY_FLOODS[name])(drain=0)
                wait_until(
                    lambda: cgroup.kills() or '"true"' in server.get(server.leader, '/health'),
                    server.leader.log_tail,
                )
        except RuntimeError, OSError:
            if not cgroup.kills():
                raise
        yield (
            f'{name} in 256 MiB',
            {'Memory, MB': KILLED if cgroup.kills() else used['anonymous_mb']},
        )


BESIDE_QUIET_CLIENT = [functools.partial(beside_quiet_client, name=name) for name in FLOODS]
IN_CONTAINER = [functools.partial(in_container, name=name) for name in MEMORY_FLOODS]
