"""The trial of the features that etcd lacks. It times them on two stores, of which one is ten times
as large as the other, and judges how their processor time grows.
"""

import contextlib
import json
import statistics
from operator import methodcaller

from tests.bench import report
from tests.bench.servers import Server
from tests.harness import ALL_KEYS, TIMEOUT_S, encode, wait_until
from tests.harness.console import Console, call, open_session, put_object, stored_object
from tests.harness.shadow import Shadow, client_url

from .candidate import revision_of, run_kubeload
from .figures import OURS, rows_of
from .meter import Meter

SMALL, LARGE = 'Small store, CPU ms', 'Large store, CPU ms'
# The most that a feature's time may grow. The margins allow for noise, and for processor caches
# that hold more of the small store.
CONSTANT, LINEAR = 1.5, 15
LOOKUP = 3  # A search in the store's history passes more table files as the store grows.
EDITS = 60  # More than the console lists at once.
EDITED = encode(stored_object('ConfigMap', 'edited', '')[0])
# For each call of the console's page: the request, a field that must not be empty, and the limit.
CONSOLE_CALLS = {
    'ClusterStatus': ({}, 'members', CONSTANT),
    'Findings': ({}, 'findings', CONSTANT),
    'Clients': ({}, 'connections', CONSTANT),
    'Watchers': ({}, 'watchers', CONSTANT),
    'SlowRequests': ({'limit': 1}, 'threshold_micros', LINEAR),  # A long fill has more.
    'Traffic': ({}, 'latencies', CONSTANT),
    'KeyWrites': ({'key': EDITED}, 'revisions', LOOKUP),
    'KeyChange': ({'key': EDITED}, 'diff', LOOKUP),
    'Locks': ({}, 'entries', LINEAR),
    'LeaseHolders': ({}, 'holders', LINEAR),
    'HotKeys': ({'window_seconds': 600}, 'keys', LINEAR),
    'Usage': ({'depth': 2, 'largest_values': 50}, 'largest_values', LINEAR),
}


class Store:
    """A member with backups that holds a Kubernetes cluster of `size` times the small one.

    Each method that times a feature returns its processor time in milliseconds, and raises if the
    work was not done. `cleanups` is an ExitStack that stops the processes.
    """

    def __init__(self, candidate, size, cleanups):
        self.server = cleanups.enter_context(Server(candidate.bench, candidate.binary))
        self.member, self.binary = self.server.leader, candidate.binary
        self.target = self.server.dir / 'backups'
        self.target.mkdir()
        # A requested backup begins at the next round of archiving.
        rounds = f'--backup-log-every={max(0.1, candidate.seconds(1))}s'
        self.member.flags = [f'--backup-to=file://{self.target}', '--backup-keep-log=1d', rounds]
        self.member.environment['MAINSTAY_BACKUP_UNENCRYPTED'] = 'true'
        self.server.start()
        objects = {'nodes': 16, 'pods': 480, 'events': 10_000, 'updates': 160}
        counts = {name: size * candidate.count(count) for name, count in objects.items()}
        run_kubeload(self.server, seconds=0, lasting_events=counts['events'], **counts)
        self._before_edits = revision_of(self.member)
        for edit in range(EDITS):
            put_object(self.member, 'ConfigMap', 'edited', f'editor-{edit}', data={'n': edit})
        lease = self.member.call('lease/grant', {'TTL': 3600})['ID']
        self.member.call('lock/lock', {'name': encode('/locks/held'), 'lease': lease})
        self._watch = self.member.begin_call('watch', {'create_request': {'key': EDITED}})
        self.keys, self.revision = self._count_keys(), revision_of(self.member)
        self._ctl(Meter(), 'backup', 'now')
        self._console = Console(self.member)
        self._session = open_session(self._console)
        candidate.settle(self.server)

    def _count_keys(self):
        return int(self.member.call('kv/range', ALL_KEYS | {'count_only': True})['count'])

    def _ctl(self, meter, *arguments, **checks):
        flags = f'--endpoints={self.member.address}', f'--command-timeout={TIMEOUT_S}s'
        return meter.run(self.binary.with_name('mainstayctl'), *flags, *arguments, **checks)

    def _utl(self, *arguments, **checks):
        meter, tool = Meter(), self.binary.with_name('mainstayutl')
        return meter.milliseconds(lambda: meter.run(tool, *arguments, **checks))

    def command(self, *arguments, shows):
        meter = Meter(self.member)
        return meter.milliseconds(lambda: self._ctl(meter, *arguments, shows=shows))

    def changes(self, of_everything):
        """Lists the edits, or all writes. A list groups the writes of one period, which for the
        whole fill holds ten times as many on the large store.
        """
        request = {} if of_everything else {'since': str(self._before_edits)}
        return self.console('Changes', request, 'entries')

    def console(self, method, request, field):
        def ask():
            response = call(self._console, self._session, method, json.dumps(request))
            assert response.status == 200 and json.loads(response.text).get(field), (
                f'{method} returned no {field}: {response.text[:500]}'
            )

        return Meter(self.member, self._console.process).milliseconds(ask)

    def drill(self):
        source = f'--from=file://{self.target}', f'--scratch-dir={self.server.dir}'
        return self._utl('drill', *source, shows=b'%d' % self.revision)

    def shadow(self):
        """Only the shadow counts, because its source is etcd in real use."""
        shadow = Shadow(self.server.cluster, [client_url(self.member)])
        shadow.binary = self.binary
        shadow.launch()
        wait_until(shadow.is_ready, shadow.log_tail, timeout=5 * TIMEOUT_S, interval=0.05)
        milliseconds = 1000 * Meter(shadow).seconds()
        copied = json.loads(shadow.ctl('get', '', '--prefix', '--limit=1', '-w', 'json'))['count']
        assert copied == self.keys, f'the shadow has {copied} of {self.keys} keys'
        shadow.kill()
        return milliseconds

    def export(self):
        """Stops the member, and leaves etcd's files in its data directory."""
        self._console.process.close()
        self._watch.close()
        self.member.stop()
        flags = '--in-place', '--storage-version=3.7', f'--data-dir={self.member.dir}'
        milliseconds = self._utl('export', *flags)
        assert (self.member.dir / 'member/snap/db').is_file(), 'the export left no database'
        return milliseconds

    def takeover(self):
        """Starts the member on the files of export()."""
        self.member.flags = []  # A backup would add to the time.
        self.server.start()
        milliseconds = 1000 * Meter(self.member).seconds()
        assert 'took over the data directory of etcd' in self.member.log(), self.member.log_tail()
        assert self._count_keys() == self.keys, 'the takeover has lost keys'
        self.member.kill()
        return milliseconds


# For each feature, in the order of the trial: its method of Store, its repetitions, and its limit.
FEATURES = {
    'mainstayctl status': (methodcaller('command', 'status', shows=b'1 of 1'), 9, CONSTANT),
    'mainstayctl du': (methodcaller('command', 'du', shows=b'pods'), 5, LINEAR),
    'mainstayctl du --by-namespace': (
        methodcaller('command', 'du', '--by-namespace', shows=b'NAMESPACE'),
        5,
        LINEAR,
    ),
    **{
        f'Console: {method}': (methodcaller('console', method, request, field), 15, limit)
        for method, (request, field, limit) in CONSOLE_CALLS.items()
    },
    'Console: Changes, the last 60': (methodcaller('changes', of_everything=False), 5, LOOKUP),
    'Console: Changes, the whole fill': (methodcaller('changes', of_everything=True), 1, LINEAR),
    'A drill': (Store.drill, 1, LINEAR),
    "A shadow's start": (Store.shadow, 1, LINEAR),
    'An export': (Store.export, 1, LINEAR),
    'A takeover': (Store.takeover, 1, LINEAR),
}


def trial(candidate):
    with contextlib.ExitStack() as cleanups:
        stores = [Store(candidate, size, cleanups) for size in (1, 10)]
        for name, (measure, times, _) in FEATURES.items():
            # The stores take turns, so that a change in the machine's speed affects both.
            pairs = [[measure(store) for store in stores] for _ in range(candidate.count(times))]
            small, large = map(statistics.median, zip(*pairs, strict=True))
            yield name, {SMALL: small, LARGE: large}


def _growths(part):
    """Yields each feature with its two Rows, and its growth, which is None if a run is missing."""
    rows = {(row.load, row.figure): row for row in rows_of(part)}
    for name in part['loads']:
        small, large = rows[name, SMALL], rows[name, LARGE]
        before, after = small.median(OURS), large.median(OURS)
        yield name, small, large, after / before if before and after else None


def failures(part):
    """Returns an entry for the part's `failures` for each feature that outgrows its limit."""
    return [
        [OURS, f'{name} takes {growth:.1f} times as long on the large store; the limit is {limit}']
        for name, _, _, growth in _growths(part)
        if growth and growth > (limit := FEATURES[name][2])
    ]


def table(part):
    lines = [
        [
            name,
            small.cell(OURS),
            large.cell(OURS),
            f'{growth:.1f} ×' if growth else 'unknown',
            f'{FEATURES[name][2]} ×',
        ]
        for name, small, large, growth in _growths(part)
    ]
    return report.table(['Feature', SMALL, LARGE, 'Growth', 'Limit'], lines)
