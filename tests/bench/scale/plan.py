"""The clusters that a run can replay, and what follows from its scale factors."""

import dataclasses

# By the number of nodes: the pods, the pods that are replaced each second, and the API servers.
PROFILES = {
    5_000: (150_000, 10, 3),
    10_000: (300_000, 150, 3),
    30_000: (600_000, 300, 5),
    100_000: (900_000, 500, 5),
}
# The kinds of runs: with faults and maintenance, without them, one member's compaction, the
# maintenance of the largest store, and the leader's threads under as many writes as it takes.
INCIDENTS, STEADY, ALONE, LARGEST, THREADS = 'incidents', 'steady', 'alone', 'largest', 'threads'
EVENT_TTL_S, COMPACTION_S, LIST_S, SAMPLE_S = 3660, 300, 375, 5
EVENTS_PER_POD, WRITES_PER_POD, WRITES_PER_NODE_SECOND = 5, 20.4, 0.103
MEAN_WRITE_BYTES = 4200
# An Event's TTL as a share of the run. The leader is killed early enough for a restarted TTL to
# end.
TTL_SHARE = 0.92


@dataclasses.dataclass
class Plan:
    """A profile with the factors for the number of objects, the size of values, the rate of
    requests and the clock.
    """

    nodes: int
    size: float
    values: float
    rate: float
    clock: float
    minutes: float = 0
    # The share of the Events that expire and are replaced. The leases of the others outlast the
    # run.
    turnover: float = 1
    kind: str = INCIDENTS

    def __post_init__(self):
        self.full_minutes = EVENT_TTL_S / self.clock / TTL_SHARE / 60
        self.minutes = self.minutes or self.full_minutes
        pods, churn, self.api_servers = PROFILES[self.nodes]
        self.pods, self.churn = round(self.size * pods), self.size * churn
        self.events = round(self.churn * EVENTS_PER_POD * EVENT_TTL_S)
        self.keys = round(self.events + self.pods + 2 * self.size * self.nodes)
        self.writes_per_second = self.rate * (
            self.churn * WRITES_PER_POD + self.size * self.nodes * WRITES_PER_NODE_SECOND
        )
        # Without any factor, the applier makes this many changes a second, and compaction removes
        # as many versions.
        self.real_changes_per_second = (
            churn * (WRITES_PER_POD + EVENTS_PER_POD) + self.nodes * WRITES_PER_NODE_SECOND
        )

    def factors(self):
        return (
            f'objects × {self.size:g}, values × {self.values:g}, rate × {self.rate:g}, '
            f'clock × {self.clock:g}, '
            f'turnover × {self.turnover:g}'
        )

    def __str__(self):
        return f'Profile of {self.nodes:,} nodes with {self.factors()}'

    def sentence(self):
        """Returns the load and its scale factors for a page."""
        writes = f'{60 * self.minutes * self.writes_per_second:,.0f} writes'
        paced = f'gets {self.writes_per_second:,.0f} writes a second'
        load = {
            ALONE: f'It holds the history of {writes}',
            LARGEST: f'It holds the history of {writes}, and {paced}',
            THREADS: f'It gets {writes} as fast as it takes them',
        }.get(self.kind, f'It {paced}')
        cut = f'\n**Values have only {100 * self.values:g}% of their real size.**'
        return (
            f'The store has {self.size * self.nodes:,.0f} nodes, {self.pods:,} pods and '
            f'{self.events:,} Events. {load}.\nThat is the profile of {self.nodes:,} nodes '
            f'with these scale factors:\n{self.factors()}.{cut if self.values < 1 else ""}'
        )

    def disk_bytes(self):
        """Returns the space for three members with their history, garbage and WAL, if nothing
        compresses.
        """
        history = 2 * COMPACTION_S / self.clock * self.writes_per_second * 6000
        value_bytes = self.values * (20_000 * self.pods + 500 * self.events + history)
        member_bytes = 1e9 + 2 * (350 * self.keys + value_bytes)
        return 3 * member_bytes

    def free_bytes_needed(self):
        """Returns the disk space without which a run does not begin."""
        # That run has a known size, and would fit on few disks if nothing compressed.
        return self.size * 60e9 if self.kind == LARGEST else self.disk_bytes()

    def kubeload_flags(self):
        # Fewer writes and a shorter TTL must sustain the same number of Events, so one write
        # creates several.
        return {
            'nodes': round(self.size * self.nodes),
            'pods': self.pods,
            'churn': self.churn,
            'api_servers': self.api_servers,
            'events': self.events,
            'event_ttl': round(EVENT_TTL_S / self.clock),
            'lasting_events': round(self.events * (1 - self.turnover)),
            'events_per_write': round(self.turnover * self.clock / self.rate),
            'rate_scale': self.rate,
            'value_scale': self.values,
            'list_period': LIST_S / self.clock,
            'seconds': 60 * self.minutes,
            'endure': SAMPLE_S,
            'compact_every': max(1, round(COMPACTION_S / self.clock / SAMPLE_S)),
        }
