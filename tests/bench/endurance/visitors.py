"""Short-lived clients that connect to any member, and leave without cleaning up."""

import collections
import contextlib
import http.client
import json
import subprocess

from tests.harness import encode

LEDGER = '/ledger/'
# The ledger reuses its keys. If it grew, so would every backup, and that would look like a leak.
LEDGER_KEYS = 200
PATIENCE_S = 3
# The value cache holds the pods only while they are listed. With random lists alone, a pause of two
# minutes lowers the memory of the judged member by a seventh, which can hide a leak or look like
# one.
VISITS_PER_REGULAR_LIST = 20


class Visitors:
    """Each visit returns whether it succeeded. A fault may make it fail."""

    def __init__(self, server):
        self.server = server
        self.tried, self.succeeded = collections.Counter(), collections.Counter()
        self.acknowledged = {}  # The last acknowledged value of each key of the ledger, encoded.
        # The keys and values of the writes without a response, which may take effect at any time.
        self.unacknowledged = set()
        self.lost = 0  # The writes that were missing when their key was written again.

    def visit(self, random, ended):
        """Makes visits until the event `ended` is set."""
        while not ended.wait(0.3):
            (kind,) = random.choices(
                [self.write, self.lease, self.watch, self.list_pods], weights=[8, 4, 4, 1]
            )
            member = random.choice(self.server.members)
            if self.tried.total() % VISITS_PER_REGULAR_LIST == 0:
                kind, member = self.list_pods, self.server.members[0]
            self.tried[kind.__name__] += 1
            with contextlib.suppress(OSError, http.client.HTTPException, subprocess.TimeoutExpired):
                self.succeeded[kind.__name__] += kind(member)

    def write(self, member):
        """Overwrites a key of the ledger, and checks that its previous write was still there."""
        number = self.tried['write']
        key, value = encode(f'{LEDGER}{number % LEDGER_KEYS}'), encode(str(number))
        self.unacknowledged.add((key, value))
        request = {'key': key, 'value': value, 'prev_kv': True}
        status, body = member.post('kv/put', request, PATIENCE_S)
        if status != 200:
            return False
        self.unacknowledged.remove((key, value))
        self.lost += self._is_lost(key, json.loads(body).get('prev_kv', {}).get('value'))
        self.acknowledged[key] = value
        return True

    def _is_lost(self, key, found):
        """Returns whether the value `found`, or None, shows that a write to `key` is lost."""
        return found != self.acknowledged.get(key) and (key, found) not in self.unacknowledged

    def lease(self, member):
        """Attaches a key to a new lease and renews the lease.

        Revokes every second lease, and lets the others expire.
        """
        status, body = member.post('lease/grant', {'TTL': 5}, PATIENCE_S)
        if status != 200:
            return False
        lease = json.loads(body)['ID']
        calls = [
            ('kv/put', {'key': encode(f'/sessions/{lease}'), 'lease': lease}),
            ('lease/keepalive', {'ID': lease}),
        ]
        if self.tried['lease'] % 2:
            calls.append(('lease/revoke', {'ID': lease}))
        return all(member.post(*call, PATIENCE_S)[0] == 200 for call in calls)

    def watch(self, member):
        return self._load(
            member,
            work='watch',
            prefix='/watched/',
            keys=10,
            watchers=50,
            watch_streams=2,
            rate=20,
            seconds=0.2,
        )

    def list_pods(self, member):
        return self._load(member, work='paged-list', prefix='/registry/pods/', limit=500, seconds=0)

    def _load(self, member, **flags):
        flags.update(port=member.port, connections=1, streams=1)
        with (
            open(self.server.dir / 'visitors.log', 'a') as log,
            self.server.start_generator('load', flags, stderr=log) as load,
        ):
            try:
                return load.wait(PATIENCE_S) == 0
            finally:
                load.kill()

    def lost_writes(self, member):
        """Returns the number of acknowledged writes to the ledger that were lost earlier, or that
        the member lacks now.
        """
        request = {'key': encode(LEDGER), 'range_end': encode(LEDGER + '~')}
        stored = member.call('kv/range', request).get('kvs', [])
        values = {pair['key']: pair['value'] for pair in stored}
        return self.lost + sum(self._is_lost(key, values.get(key)) for key in self.acknowledged)
