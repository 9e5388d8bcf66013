"""Derives the figures of a run from its records, and compares them with the targets."""

import itertools
import statistics

from tests.bench.endurance.verdict import FEWEST_MINUTES, grows

from .plan import COMPACTION_S, Plan

LONGEST_WAIT_S, P99_FACTOR, P99_FLOOR_S = 1, 5, 0.05


def span(record):
    """Returns the minutes at which a renewal or an incident began and ended."""
    return record['minute'] - record['seconds'] / 60, record['minute']


def _samples(run):
    """Leaves out the last sample, which follows the load, and those for which the first member did
    not respond.
    """
    return [sample for sample in run['sample'][:-1] if 'keys' in sample['members'][0]]


def compactions(run):
    """Returns the spans in which the first member compacted, rounded outward to samples."""
    spans, began = [], None
    for before, after in itertools.pairwise(_samples(run)):
        earlier, later = before['members'][0], after['members'][0]
        if began is None and later['compacted'] > earlier['compacted']:
            began = before['minute']
        if began is not None and later['compactions'] > earlier['compactions']:
            spans.append((began, after['minute']))
            began = None
    return spans + ([] if began is None else [(began, run['sample'][-1]['minute'])])


def series(run):
    """Returns pairs of a minute and a value for each figure that must level off."""
    spans = compactions(run)

    def compaction_age(_, sample):
        minute = sample['minute']
        return sum(60 * (minute - began) for began, ended in spans if began < minute <= ended)

    def expiry_backlog(_, sample):
        return max(used.get('expiry_backlog', 0) for used in sample['members'])

    figures = {
        'Keys, millions': lambda used, _: used['keys'] / 1e6,
        'Memory, GB': lambda used, _: used['memory'] / 1e9,
        'Data directory, GB': lambda used, _: used['disk'] / 1e9,
        'Garbage, GB': lambda used, _: (used['size'] - used['in_use']) / 1e9,
        'Age of the running compaction, s': compaction_age,
    }
    # etcd has no such metric.
    if any('expiry_backlog' in sample['members'][0] for sample in run['sample']):
        figures['Expired leases that wait'] = expiry_backlog
    return {
        title: [(sample['minute'], read(sample['members'][0], sample)) for sample in _samples(run)]
        for title, read in figures.items()
    }


def renewals_by_phase(run):
    """Returns the renewals that overlap each phase.

    Those that overlap the election count only there.
    """
    phases = {incident['name']: [span(incident)] for incident in run['incident']}
    phases.setdefault('compaction', []).extend(compactions(run))
    # In a steady state, as many Events are created as expire.
    phases['mass expiry'] = [
        (before['minute'], after['minute'])
        for before, after in itertools.pairwise(_samples(run))
        if after['members'][0]['keys'] < 0.997 * before['members'][0]['keys']
    ]
    found = {}
    for renewal in run['renewal']:
        first, last = span(renewal)
        names = [
            name
            for name, spans in phases.items()
            if any(began <= last and first <= ended for began, ended in spans)
        ]
        if 'election' in names:
            names = ['election']
        for name in names or ['ordinary load']:
            found.setdefault(name, []).append(renewal)
    return found


def _p99(renewals):
    return sorted(renewal['seconds'] for renewal in renewals)[len(renewals) * 99 // 100]


def rate(run):
    return (
        sum(sample['load']['writes'] for sample in run['sample'][:-1])
        / run['sample'][-2]['load']['seconds']
    )


def failures(run):
    """Returns the reasons why the run has failed.

    A short run is not judged by its latency or its growth.
    """
    if not run['end']:
        return ['the run has not finished']
    plan, phases = Plan(**run['conditions'][0]['plan']), renewals_by_phase(run)
    incidents = {incident['name']: incident for incident in run['incident']}
    renewals = [renewal for name, some in phases.items() if name != 'election' for renewal in some]
    found = {
        'kubeload met an error, a lost write or a wrong event': run['end'][0]['load_status'] != 0,
        'the run ended before the leases had expired': plan.minutes < plan.full_minutes,
        'the load did not reach its rate': rate(run) < 0.95 * plan.writes_per_second,
        'an incident is missing': 'backup' not in incidents,
        'the stopped follower needed a snapshot': incidents.get('catch-up', {}).get('snapshot'),
        'a leader-election write failed': any(renewal['error'] for renewal in renewals),
        'a compaction outlasted its interval': any(
            60 * (ended - began) > COMPACTION_S / plan.clock for began, ended in compactions(run)
        ),
    }
    if plan.minutes >= FEWEST_MINUTES:
        found['a leader-election write waited too long'] = any(
            renewal['seconds'] > LONGEST_WAIT_S for renewal in renewals
        )
        limit = max(P99_FACTOR * _p99(phases['ordinary load']), P99_FLOOR_S)
        found |= {
            f'the p99 is too high during: {name}': _p99(phases[name]) > limit
            for name in ('mass expiry', 'compaction', 'join', 'backup')
            if name in phases
        }
        for title, points in series(run).items():
            values = [value for _, value in points]
            found[f'"{title}" grows'] = grows(values, share=0, least=0.05 * max(values))
    return [reason for reason, applies in found.items() if applies]


def summary(run):
    """Returns the outcome of a run with incidents, and the figures that the benchmarks show."""
    phases, samples = renewals_by_phase(run), _samples(run)
    during_election = phases.pop('election', [])
    renewals = {each['minute']: each for some in phases.values() for each in some}.values()
    reasons, peaks = failures(run), series(run)
    figures = {
        'Minutes measured': samples[-1]['minute'],
        'Writes/s': rate(run),
        'Leader-election writes outside the election': len(renewals),
        'Those that failed': sum(bool(renewal['error']) for renewal in renewals),
        'The slowest of them, ms': 1000 * max(renewal['seconds'] for renewal in renewals),
        **{f'Their p99 ({name}), ms': 1000 * _p99(some) for name, some in phases.items()},
        'The slowest one during the election, ms': max(
            (1000 * renewal['seconds'] for renewal in during_election), default=None
        ),
        'The slowest of the other writes, ms': max(
            sample['load']['write_max_us'] / 1000 for sample in samples
        ),
        **{f'{title} (peak)': max(value for _, value in each) for title, each in peaks.items()},
    }
    return {
        'failure': f'The reasons: {"; ".join(reasons)}.' if reasons else None,
        'figures': figures,
    }


def _costs(run):
    """Yields a line for each figure that was measured without other requests."""
    plan, used = Plan(**run['conditions'][0]['plan']), run['sample'][0]['members'][-1]
    bytes_per_key = used['memory'] / used['keys']
    yield f'All memory of a follower at the start: {bytes_per_key:.0f} bytes for each key'
    for alone in run['alone']:
        list_ms, cpu_ms = alone['list']['Time, ms'], alone['list']['CPU time, ms']
        yield f'A list of all pods: {list_ms:,.0f} ms, and {cpu_ms:,.0f} ms of CPU time'
        for name, rate in alone['capacity'].items():
            yield (
                f'{name}: {rate:,.0f} versions a second; '
                f'the profile without factors needs {plan.real_changes_per_second:,.0f}'
            )


def _phase_row(name, duration, renewals):
    failed = sum(bool(renewal['error']) for renewal in renewals)
    longest = max(renewal['seconds'] for renewal in renewals)
    return (
        f'| {name} | {duration} | {len(renewals):,} | {failed} | '
        f'{1000 * _p99(renewals):,.0f} | {1000 * longest:,.0f} |'
    )


def report(run):
    """Returns the scale factors, a Markdown table of the phases, the use of resources, and a last
    line with the verdict.
    """
    figures = {title: [value for _, value in points] for title, points in series(run).items()}
    took = {incident['name']: f'{incident["seconds"]:.1f}' for incident in run['incident']}
    first, last = run['sample'][0], run['sample'][-2]
    shares = {
        name: (seconds - first['threads'].get(name, 0)) / 60 / (last['minute'] - first['minute'])
        for name, seconds in sorted(last['threads'].items())
    }
    reasons = failures(run)
    phase_rows = [
        _phase_row(name, took.get(name, ''), renewals)
        for name, renewals in renewals_by_phase(run).items()
    ]
    ranges = [
        f'{title}: {min(values):.3g} to {max(values):.3g}, median {statistics.median(values):.3g}'
        for title, values in figures.items()
    ]
    busy = ', '.join(f'{name} {share:.0%}' for name, share in shares.items() if share >= 0.01)
    return '\n'.join(
        [
            str(Plan(**run['conditions'][0]['plan'])),
            f'{last["minute"]:.0f} minutes at {rate(run):,.0f} writes a second',
            '',
            '| Phase | Duration, s | Leader-election writes | Failed | p99, ms | Longest, ms |',
            '|---' * 6 + '|',
            *phase_rows,
            '',
            *ranges,
            f'Busy threads: {busy}',
            *_costs(run),
            'FAILED: ' + '; '.join(reasons) if reasons else 'The run has passed.',
        ]
    )
