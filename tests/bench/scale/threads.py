"""Measures what one write costs each thread of the leader.

The busiest thread limits the rate of a cluster, however many processors its members have.
"""

import time
from typing import Any

from tests.bench.endurance.records import Records
from tests.bench.scorecard.candidate import revision_of
from tests.bench.servers import Server

from .incidents import await_fill, thread_seconds
from .plan import Plan

# A thread at its limit has a queue, and works in batches. These are 0.1 s of the profile's load.
IN_FLIGHT = 2048
SHOWN_MICROSECONDS_MIN = 1


def drive(server: Server, plan: Plan, records: Records) -> None:
    """Writes the objects, and then the plan's writes through all members without pauses."""
    flags = {'history': 60 * plan.minutes, 'seconds': 0, 'pause': 1, 'in_flight': IN_FLIGHT}
    load = server.start_kubeload(**plan.kubeload_flags() | flags)
    assert load.stdout.readline() == 'preloaded\n', 'the initial objects could not be written'
    server.settle(seconds_max=10)
    began, first = time.monotonic(), revision_of(server.leader)
    before, cpu_seconds = thread_seconds(server.pid), server.cpu_seconds()
    print(file=load.stdin, flush=True)
    await_fill(load, server.leader, plan)
    assert server.leader.is_leader(), 'the leader has changed'
    records.add(
        'writes',
        count=revision_of(server.leader) - first,
        seconds=time.monotonic() - began,
        cpu_seconds=server.cpu_seconds() - cpu_seconds,
        threads=thread_seconds(server.pid) - before,
    )


def summary(run: dict[str, list[dict[str, Any]]]) -> dict[str, Any]:
    """Returns the outcome of a run, and the figures that the benchmarks show."""
    if not run['writes']:
        return {'failure': 'The run has not finished.', 'figures': {}}
    (writes,) = run['writes']
    costs = {name: 1e6 * seconds / writes['count'] for name, seconds in writes['threads'].items()}
    figures = {
        'Writes/s': writes['count'] / writes['seconds'],
        'CPU time per write of all members, µs': 1e6 * writes['cpu_seconds'] / writes['count'],
    }
    for name in sorted(costs, key=costs.__getitem__, reverse=True):
        if costs[name] >= SHOWN_MICROSECONDS_MIN:
            figures[f"The leader's thread `{name}`, µs per write"] = costs[name]
    return {'failure': None, 'figures': figures}
