"""Turns results into text.

A page receives the block NAME between `<!-- scorecard: NAME -->` and `<!-- end -->`.
"""

import collections
import json
import re

from tests.bench import report
from tests.harness import ROOT

from . import chart
from .figures import AHEAD, BEHIND, ETCD, OURS, TIE, UNKNOWN, Row, rows_of

RESULTS = ROOT / 'tests/bench/results.json'  # The results that the pages show.
PAGES = [ROOT / 'README.md', ROOT / 'docs/benchmarks.md']
CHART = ROOT / 'docs/images/benchmarks.svg'
# The rows of the README and of the chart.
HEADLINES = [
    ('Kubernetes, 2,500 pods, 730 writes/s', 'CPU time per write, µs'),
    ('Kubernetes, 2,500 pods, 730 writes/s', 'Disk writes per write, KB'),
    ('Repeated lists of 80 MB of pods', 'CPU time, ms'),
    ('First list of 1 GB after a restart', 'Time, ms'),
    ('1 GB of pods with history', 'Disk space with the WAL, MB'),
    ('An API server starts on 50,000 pods', 'Memory, MB'),
    ('Flood of 20 × 500 small puts', "Quiet client's p99, ms"),
    ('The leader is killed (SIGKILL)', 'Pause of writes, ms'),
]


def save_results(path, results):
    """Replaces the results file. The runs of one figure share a line."""
    text = re.sub(
        r'(?s)\{\n {5}".*?\}',
        lambda runs: json.dumps(json.loads(runs[0])),
        json.dumps(results, indent=1, ensure_ascii=False),
    )
    partial = path.with_suffix('.partial')
    partial.write_text(text + '\n')
    partial.replace(path)


def table(rows, others=(ETCD,)):
    if not rows:
        return 'There are no such figures.'
    lines = [
        [
            row.load if i == 0 or row.load != rows[i - 1].load else '',
            row.figure,
            *map(row.cell, [OURS, *others]),
            *map(row.comparison, others),
        ]
        for i, row in enumerate(rows)
    ]
    return report.table(
        ['Load', 'Figure', OURS, *others, *(f'Against {other}' for other in others)], lines
    )


def tally(rows, other=ETCD):
    counts = collections.Counter(row.verdict(other) for row in rows)
    failed = f' Runs of {counts[UNKNOWN]} failed.' if counts[UNKNOWN] else ''
    return (
        f'Of {len(rows)} figures, Mainstay is ahead of {other} in {counts[AHEAD]}, '
        f'tied in {counts[TIE]} and behind in {counts[BEHIND]}.{failed}'
    )


def conditions(results):
    """Returns a table that says what was measured when.

    Parts with the same conditions share a line.
    """
    groups = collections.defaultdict(list)
    for name, part in results.items():
        versions = part['versions']
        group = part['date'], versions[OURS], versions[ETCD], part['machine'], str(part['runs'])
        groups[group].append(name)

    rows = [
        [', '.join(names) if len(groups) > 1 else 'all', *group] for group, names in groups.items()
    ]
    return report.table(['Parts', 'Date', OURS, ETCD, 'Machine', 'Runs'], rows)


def part_block(part):
    block = table(rows_of(part))
    if any(server in (OURS, ETCD) for server, _ in part['failures']):
        block += '\n\n**Some runs of this part failed.** The results file has the reasons.'
    return block


def render(results):
    """Returns the new text of each page and of the chart, by path.

    They show only Mainstay and etcd.
    """
    rows = rows_of(*results.values())
    by_name = {(row.load, row.figure): row for row in rows}
    headlines = [by_name.get(name, Row(*name, runs={}, planned_runs=1)) for name in HEADLINES]
    blocks = {name: part_block(part) for name, part in results.items()} | {
        'headlines': table(headlines),
        'tally': tally(rows),
        'conditions': conditions(results),
        'losses': table([row for row in rows if row.verdict() == BEHIND]),
    }

    def fill(marked):
        return f'{marked[1]}\n\n{blocks.get(marked[2], "This part has not been measured.")}\n\n'

    texts = {
        page: re.sub(r'(?s)(<!-- scorecard: (\w+) -->).*?(?=<!-- end -->)', fill, page.read_text())
        for page in PAGES
    }
    return texts | {CHART: chart.draw(headlines)}


def terminal_report(results):
    """Returns the tables with all servers, and then the rows in which Mainstay is behind each of
    them.
    """
    sections, rows_beside = [], collections.defaultdict(list)
    for name, part in results.items():
        others = [server for server in part['versions'] if server != OURS]
        sections += [f'## {name}', table(rows_of(part), others)]
        for other in others:
            rows_beside[other] += rows_of(part)
    for other, rows in rows_beside.items():
        sections += [
            f'## Where Mainstay loses to {other}',
            table([row for row in rows if row.verdict(other) == BEHIND], [other]),
            tally(rows, other),
        ]
    return '\n\n'.join(sections)
