"""Takes the store of the largest cluster, with full values, through its maintenance under load.

One member is filled alone, and a second one joins under load. A third one would need another 20 GB
of disk space. All clients use the first member.
"""

import base64
import collections
import json
import signal
import time
from typing import Any

from tests import harness
from tests.bench.endurance.records import Records
from tests.bench.scorecard.candidate import revision_of
from tests.bench.scorecard.reads import time_lists
from tests.bench.servers import Server, say

from . import verdict
from .incidents import CATCH_UP_S, Incidents, await_fill, compact
from .plan import Plan

Run = dict[str, list[dict[str, Any]]]

# The promise for `--size 1`.
STORE_BYTES, KEYS, MEMORY_BYTES_MAX = 32e9, 10e6, 3e9
STEPS = ('join', 'restart', 'list', 'compaction', 'backup', 'question')
ORDINARY_S = 20
SETTING = '/registry/configmaps/default/asked-about'


def backup_flags(server: Server) -> list[str]:
    """Returns the members' flags. They make no backups until the key file exists."""
    (server.dir / 'target').mkdir(exist_ok=True)
    return [f'--backup-to=file://{server.dir}/target', f'--backup-key-file={server.dir}/key']


class Maintenance(Incidents):
    """The steps of the run, which follow each other without a pause."""

    def run(self) -> None:
        filled = revision_of(self.steady)
        self.canceled.wait(ORDINARY_S)  # The samples must see the store before its compaction.
        self.add_second_member()
        with self.timed('list'):
            time_lists(self.server, 0, work='paged-list', limit=10_000)
        with self.timed('compaction'):
            compact(self.steady, filled)
        self.back_up_to_target()
        self.ask_about_the_past()

    def add_second_member(self) -> None:
        """Kills and restarts it while it is a learner, because two voters need each other."""
        member = self.server.add_member()
        learner = self.add_learner(member)
        member.kill()
        self.catch_up(member, 'restart')
        self.insist('cluster/member/promote', {'ID': learner})

    def backup_metric(self, name: str) -> float:
        """Returns the highest value of the members, because only one of them writes the backups."""
        return max(member.metric(f'mainstay_backup_{name}') for member in self.server.members)

    def back_up_to_target(self) -> None:
        with self.timed('backup'):
            (self.server.dir / 'key').write_text('5e' * 32 + '\n')
            for name in 'revision', 'index_revision':
                self.wait_until(lambda name=name: self.backup_metric(name), self.steady)

    def write_setting(self, value: str) -> int:
        request = {'key': harness.encode(SETTING), 'value': harness.encode(value)}
        return int(self.steady.call('kv/put', request)['header']['revision'])

    def ask_about_the_past(self) -> None:
        """Reads a value that only the backups have."""
        moment, later = self.write_setting('earlier'), self.write_setting('later')
        self.wait_until(lambda: self.backup_metric('log_revision') >= later, self.steady)
        compact(self.steady, later)
        pki = self.server.bench.certificates()
        with self.timed('question'):
            answer = harness.check_output(
                'mainstayctl',
                *('get', SETTING, f'--at={moment}', '--write-out=json'),
                *(f'--endpoints=https://{self.steady.address}', f'--command-timeout={CATCH_UP_S}s'),
                *(f'--cacert={pki}/ca.crt', f'--cert={pki}/client.crt', f'--key={pki}/client.key'),
                f'--backup-key-file={self.server.dir}/key',
                timeout=CATCH_UP_S,
            )
        values = [base64.b64decode(kv['value']) for kv in json.loads(answer)['kvs']]
        assert values == [b'earlier'], f'the answer about the past is wrong: {answer}'


def drive(server: Server, plan: Plan, records: Records) -> None:
    """Fills the running member of `server`, and records the steps."""
    flags = {'history': 60 * plan.minutes, 'seconds': 86400, 'compact_every': 0, 'list_period': 0}
    flags['in_flight'] = 1024
    began, load = time.monotonic(), server.start_kubeload(**plan.kubeload_flags() | flags)
    await_fill(load, server.leader, plan)
    say(f'filled in {time.monotonic() - began:.0f} s')
    steps = Maintenance(server, plan, records)
    records.add('end', load_status=steps.run_beside(load, lambda: load.send_signal(signal.SIGINT)))


def summary(run: Run) -> dict[str, Any]:
    """Returns the outcome of a run, and the figures that the benchmarks show."""
    if not run['end']:
        causes = [f' The cause: {abort["reason"]}.' for abort in run['abort']]
        return {'failure': ''.join(['The run has not finished.', *causes]), 'figures': {}}
    plan, phases = Plan(**run['conditions'][0]['plan']), verdict.renewals_by_phase(run)
    peaks: dict[str, float] = collections.defaultdict(float)
    for used in (used for sample in run['sample'] for used in sample['members']):
        for name in used.keys() & {'in_use', 'keys', 'memory', 'disk'}:
            peaks[name] = max(peaks[name], used[name])
    took = {incident['name']: incident['seconds'] for incident in run['incident']}
    slowest = {name: max(each['seconds'] for each in some) for name, some in phases.items()}
    renewals = [each for some in phases.values() for each in some]
    found = {
        'kubeload met an error, a lost write or a wrong event': run['end'][0]['load_status'] != 0,
        'the store was too small': (
            peaks['in_use'] < plan.size * STORE_BYTES or peaks['keys'] < plan.size * KEYS
        ),
        'the load did not reach its rate': verdict.rate(run) < 0.95 * plan.writes_per_second,
        'a step is missing': not took.keys() >= set(STEPS),
        'a leader-election write failed': any(each['error'] for each in renewals),
        'a leader-election write waited too long': any(
            each['seconds'] > verdict.LONGEST_WAIT_S for each in renewals
        ),
        'a member used too much memory': peaks['memory'] > MEMORY_BYTES_MAX,
    }
    reasons = [reason for reason, applies in found.items() if applies]
    figures = {
        'Minutes measured': run['sample'][-2]['minute'],
        'Writes/s': verdict.rate(run),
        'Size in use, GB (peak)': peaks['in_use'] / 1e9,
        'Keys, millions (peak)': peaks['keys'] / 1e6,
        'Memory of a member, GB (peak)': peaks['memory'] / 1e9,
        'Data directory, GB (peak)': peaks['disk'] / 1e9,
        **{f'Duration of the {name}, s': seconds for name, seconds in took.items()},
        **{
            f'Slowest leader-election write ({name}), ms': 1000 * seconds
            for name, seconds in slowest.items()
        },
    }
    return {
        'failure': f'The reasons: {"; ".join(reasons)}.' if reasons else None,
        'figures': figures,
    }
