"""Decides from the records whether a run has passed."""

import dataclasses
import statistics
import typing

from tests.bench import report

from .plan import MONTH_DAYS, RESTARTED, SHADOW, STEADY, WEEK_DAYS, YEAR_2038, Plan

TOLERANCE = 1.1
# Files and disk space rise and fall like saw teeth. The longest tooth ends when RocksDB merges its
# table files, which can take 24 real minutes. Each of the compared windows must hold a whole tooth.
WINDOW_DAYS, WINDOW_S_MIN = 3 * MONTH_DAYS, 25 * 60
# The default retention keeps a backup of each of four weeks, of which the newest has just begun.
OLDEST_BACKUP_DAYS = 2 * WEEK_DAYS


@dataclasses.dataclass
class Figure:
    """One quantity that must not grow.

    `read` takes a record of the kind `kind`, and returns None if it has no value.
    """

    title: str
    kind: str
    read: typing.Callable
    process: str = ''
    is_time: bool = False

    def points(self, run):
        """Returns pairs of a day and a value."""
        pairs = [(record['day'], self.read(record)) for record in run[self.kind]]
        return [(day, value) for day, value in pairs if value is not None]

    def floor(self, run, first_day):
        """Returns the 10th percentile in the window that begins on `first_day`."""
        values = [value for day, value in self.points(run) if 0 <= day - first_day < WINDOW_DAYS]
        return statistics.quantiles(values, n=10, method='inclusive')[0]

    def floors(self, run):
        """Returns the floors after the first month and at the end."""
        days = plan_of(run).days
        return self.floor(run, 1 + MONTH_DAYS), self.floor(run, 1 + days - WINDOW_DAYS)

    def ratio(self, run):
        early, late = self.floors(run)
        return late / early

    def grows(self, run):
        """Returns whether the figure has grown. A time must also have outgrown the control."""
        slowdown = max(1, CONTROL.ratio(run)) if self.is_time else 1
        return self.ratio(run) > TOLERANCE * slowdown


def _usage(title, field, unit=1):
    def figure(process):
        def read(sample):
            used = sample['members'][process]
            return used and used[field] / unit

        return Figure(title, 'sample', read, process)

    return [figure(process) for process in (STEADY, RESTARTED, SHADOW)]


def _latency(title, field):
    return Figure(
        title, 'sample', lambda sample: sample['load'][field] / 1000 or None, STEADY, True
    )


def _restart(title, kills):
    def read(restart):
        return 1000 * restart['seconds'] if restart['kills'] == kills else None

    return Figure(title, 'restart', read, RESTARTED, True)


FIGURES = [
    *_usage('Memory, MB', 'memory', 1e6),
    *_usage('File descriptors', 'descriptors'),
    *_usage('Files', 'files'),
    *_usage('Data directory, MB', 'disk', 1e6),
    Figure('Objects on the backup target', 'listing', lambda listing: listing['objects']),
    Figure('Backup target, MB', 'listing', lambda listing: listing['bytes'] / 1e6),
    Figure('Listing of backups, ms', 'listing', lambda each: 1000 * each['seconds'], is_time=True),
    _restart('Start after a stop, ms', kills=False),
    _restart('Start after SIGKILL, ms', kills=True),
    _latency('Write p50, ms', 'write_p50_us'),
    _latency('Write p99, ms', 'write_p99_us'),
    _latency('Read p50, ms', 'read_p50_us'),
    _latency('Watch p99, ms', 'event_p99_us'),
]
CONTROL = Figure(
    'Control, ms',
    'sample',
    lambda sample: sample['control'] and sample['control']['p50_us'] / 1000,
    is_time=True,
)


def plan_of(run):
    return Plan(**run['start'][0]['plan'])


def is_long(run):
    """Returns whether the run is long enough to judge growth."""
    plan = plan_of(run)
    has_two_windows = plan.days >= MONTH_DAYS + 2 * WINDOW_DAYS
    return has_two_windows and WINDOW_DAYS * plan.day_seconds >= WINDOW_S_MIN


def _uses(run, process):
    return [used for sample in run['sample'] if (used := sample['members'][process])]


def counts(run):
    """Returns how often each periodic event has happened."""
    return {
        'compactions': round(_uses(run, STEADY)[-1]['compactions']),
        'backups': run['end'][0]['backups'],
        'restarts': len(run['restart']),
        'renewals': len(run['renewal']),
        'replacements': len(run['replacement']),
    }


def _missed_work(run):
    """Yields the ways in which the run was easier than its plan."""
    plan, samples, end = plan_of(run), run['sample'], run['end'][0]
    for name, count in counts(run).items():
        if count < plan.counts()[name]:
            yield f'there were too few {name}'
    for name, first in samples[0]['counters'].items():
        limit = YEAR_2038 if name == 'time' else 2**plan.power
        if not first < limit < samples[-1]['counters'][name]:
            yield f'the {name} did not cross {limit:,}'
    if writes(run) < 0.9 * plan.rate * plan.days * plan.day_seconds:
        yield 'the load did not reach its rate'
    if any(end['succeeded'].get(kind, 0) < count / 2 for kind, count in end['tried'].items()):
        yield 'most visits of one kind failed'


def _failed_restores(run):
    # Of the first week, only the last backup is kept.
    backup_days = min(OLDEST_BACKUP_DAYS, plan_of(run).days - WEEK_DAYS)
    promised_days = {'full backup': backup_days, 'moment': WEEK_DAYS, 'time': 0}
    for restore in run['end'][0]['restores']:
        name = f"the {restore['target']}'s oldest {restore['what']}"
        if not restore['exact']:
            yield f'{name} did not restore exactly'
        if restore['age_days'] < promised_days[restore['what']]:
            yield f'{name} is only {restore["age_days"]:.1f} days old'


def writes(run):
    return sum(sample['load']['writes'] for sample in run['sample'])


def failures(run):
    """Returns the reasons why the run has failed."""
    if not run['end']:
        return ['the run has not finished']
    end, shadow = run['end'][0], _uses(run, SHADOW)
    every_use = [used for sample in run['sample'] for used in sample['members'].values() if used]
    found = {
        'kubeload met an error, a lost write or a wrong event': end['load_status'] != 0,
        'no visitor came': not end['tried'],
        'an acknowledged write of a visitor is lost': end['lost'] > 0,
        'the members disagree': any(state != end['states'][0] for state in end['states']),
        'a faulty store was replaced': any(used.get('repairs') for used in every_use),
        'the archived WAL had a gap': any(listing['gaps'] for listing in run['listing']),
        'the shadow differed': any(used.get('verdict', 0) < 0 for used in shadow),
        'the shadow needed a second snapshot': shadow[-1]['snapshots'] > 1,
    }
    if is_long(run):
        found |= {f'"{name_of(figure)}" grows': figure.grows(run) for figure in FIGURES}
    reasons = [reason for reason, applies in found.items() if applies]
    return [*reasons, *_failed_restores(run), *_missed_work(run)]


def name_of(figure):
    return f'{figure.title} ({figure.process})' if figure.process else figure.title


def work_done(run):
    """Returns the counts of the writes and the periodic events, as a part of a sentence."""
    return ', '.join(
        f'{count:,} {name.removesuffix("s") if count == 1 else name}'
        for name, count in {'writes': writes(run), **counts(run)}.items()
    )


def summary(run):
    """Returns sentences with the conditions, the counts and the verdict of a finished run."""
    start, end, plan = run['start'][0], run['end'][0], plan_of(run)
    ages = {each['what']: each['age_days'] for each in end['restores'] if each['target'] != SHADOW}
    reasons = failures(run)
    passed = 'The run passed.' if is_long(run) else 'It passed, but is too short to judge growth.'
    return (
        f'With {start["version"]}, on {start["date"]}, on {start["machine"]}, {plan.days} days '
        f'took {end["minute"]:.0f} minutes. They had {work_done(run)}. The counters '
        f'crossed 2^{plan.power}. The oldest full backup was {ages["full backup"]:.0f} days old, '
        f'and the oldest moment {ages["moment"]:.1f} days. '
        + (f'**The run failed:** {"; ".join(reasons)}.' if reasons else passed)
    )


def table(run):
    """Returns a Markdown table that compares the floors of all figures."""
    rows = [
        [
            name_of(figure),
            *map(report.number, figure.floors(run)),
            f'{100 * (figure.ratio(run) - 1):+.0f} %',
        ]
        for figure in [*FIGURES, CONTROL]
    ]
    return report.table(['Figure', 'After the first month', 'At the end', 'Change'], rows)
