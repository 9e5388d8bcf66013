"""The two inputs of the part `interfaces`, and the member that holds one of them."""

import base64
import dataclasses
import itertools
import json
import random
import time
from collections.abc import Callable

from .candidate import run_kubeload
from .clients import Grpc
from .meter import Meter

SCRATCH = b'/scratch/'  # The prefix of the keys that the measured commands write.
PUTS_PER_TXN = 64


def under(prefix):
    """Returns the fields of a request that select the keys with the prefix."""
    return {'key': prefix, 'range_end': prefix[:-1] + bytes([prefix[-1] + 1])}


def fill_services(candidate, server):
    """Writes a registry of services, in which a third of the instances has changed once."""
    dice, instances = random.Random(5), candidate.count(600) + 2
    with Grpc(server.leader.port) as client:
        for number in [*range(instances), *range(0, instances, 3)]:
            key = f'service.zone-{number % 3}.app{number % 47}.{number * 2654435761 % 2**32:08x}'
            value = {'host': f'10.{number % 3}.{dice.randrange(256)}.{dice.randrange(256)}'}
            value |= {'port': dice.randrange(1024, 65536), 'weight': dice.random()}
            client.call('Put', {'key': key.encode(), 'value': json.dumps(value).encode()})


def fill_kubernetes(candidate, server):
    run_kubeload(
        server,
        nodes=candidate.count(80),
        pods=candidate.count(2400),
        events=candidate.count(30_000),
        lasting_events=candidate.count(30_000),
        updates=candidate.count(600),
        seconds=0,
        seed=23,
    )


@dataclasses.dataclass
class Input:
    name: str
    fill: Callable
    prefix: bytes  # All keys that `fill` writes have it.
    subset: bytes  # Some of them have this prefix.
    value_bytes: int  # The size of the value in a single put.
    batch: tuple  # The number and the size of the values that are written and deleted in bulk.
    scans: int  # How often a command that reads the whole input is repeated.


SMALL = Input('Small', fill_services, b'service.', b'service.zone-1.', 70, (200, 70), scans=3)
LARGE = Input(
    'Large', fill_kubernetes, b'/registry/', b'/registry/pods/', 11_000, (4000, 900), scans=1
)


class Site:
    """One running member that holds an Input, and the Meter for it."""

    def __init__(self, candidate, server, data):
        self.candidate, self.server, self.input = candidate, server, data
        data.fill(candidate, server)
        # The restart keeps work that the member has put off out of the rows.
        server.restart()
        self.member, self.meter = server.leader, Meter(server.leader)
        self.client = server.cluster.close_later(Grpc(self.member.port))
        self.snapshot, self._dice = server.dir / 'snapshot.db', random.Random(11)
        # Both lists also fill the caches, so that no row has to.
        for _ in range(2):
            listed = self.client.call('Range', under(data.prefix))['kvs']
        self.keys = [each['key'] for each in listed]
        self.events = sum(each['version'] for each in listed)  # No key has been deleted.
        self.bytes = sum(len(each['value']) for each in listed)
        self.subset = [key for key in self.keys if key.startswith(data.subset)]
        self._text = base64.b64encode(self._dice.randbytes(1 << 20))
        self.settle()

    def settle(self):
        """Waits until the member uses less than 5% of a core, for ten seconds at most."""
        step = self.candidate.seconds(0.15)
        for _ in range(60):
            if Meter(self.member).milliseconds(lambda: time.sleep(step)) < 50 * step:
                return

    def time(self, action, times=1):
        """Returns the processor time of one call of `action`, in milliseconds.

        `times` is the number of calls at full scale.
        """
        return self.meter.milliseconds(action, self.candidate.count(times))

    def time_scan(self, action):
        """Like time(), for an action that reads the whole input."""
        return self.time(action, self.input.scans)

    def time_settled(self, action):
        """Like time(), but includes the work that the member does after its response."""
        return self.time(lambda: (action(), self.settle()))

    def any_key(self):
        return self._dice.choice(self.subset)

    def value(self, size=None):
        size = size or self.input.value_bytes
        start = self._dice.randrange(len(self._text) - size)
        return self._text[start : start + size]

    def count(self, prefix):
        return self.client.call('Range', under(prefix) | {'count_only': True}).get('count', 0)

    def revision(self):
        return self.client.call('Range', {'key': SCRATCH})['header']['revision']

    def expect_compacted(self):
        request = {'key': 'AA==', 'revision': self.revision() - 1}
        assert 'has been compacted' in self.member.post('kv/range', request)[1]

    def batch(self, prefix, lease=0):
        """Returns the transactions that write the input's batch, and the number of its keys."""
        count, size = self.candidate.count(self.input.batch[0]), self.input.batch[1]
        puts = (
            {
                'request_put': {
                    'key': b'%s%x' % (prefix, i),
                    'value': self.value(size),
                    'lease': lease,
                }
            }
            for i in range(count)
        )
        groups = itertools.batched(puts, PUTS_PER_TXN, strict=False)
        return [{'success': group} for group in groups], count

    def write_batch(self, prefix, lease=0):
        """Writes the input's batch, and returns the number of its keys."""
        transactions, count = self.batch(prefix, lease)
        for transaction in transactions:
            self.client.call('Txn', transaction)
        self.settle()
        return count

    def unused_url(self):
        return f'http://127.0.0.1:{self.server.cluster.reserve_port()}'

    def tool(self, suffix):
        """Returns the path of the server's tool whose name ends with "ctl" or "utl"."""
        return self.candidate.binary.with_name(self.candidate.binary.name + suffix)
