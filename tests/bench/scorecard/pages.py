"""Turns results into text.

The page receives the block NAME between `<!-- scorecard: NAME -->` and `<!-- end -->`.
"""

import collections
import json
import re

from tests.bench import report
from tests.bench.scale import pages as scale_pages
from tests.harness import ROOT

from . import chart, growth, headlines, interfaces
from .figures import BEHIND, ETCD, OURS, rows_of

RESULTS = ROOT / 'tests/bench/results.json'  # The results that the page and the chart show.
PAGE = ROOT / 'docs/benchmarks.md'
CHART = ROOT / 'docs/images/benchmarks.svg'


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


def conditions(results):
    """Returns a table that says how each part was measured.

    Parts with the same conditions share a line.
    """
    groups = collections.defaultdict(list)
    for name, part in results.items():
        group = (
            part['build'],
            part['versions'].get(ETCD, 'none'),
            part['machine'],
            str(part['runs']),
        )
        groups[group].append(name)

    rows = [
        [', '.join(names) if len(groups) > 1 else 'all', *group] for group, names in groups.items()
    ]
    return report.table(['Parts', "Mainstay's build", ETCD, 'Machine', 'Runs'], rows)


def part_table(name, part, others=(ETCD,)):
    """Returns the table of a part. That of `interfaces` is a summary with the worst rows."""
    rows = rows_of(part)
    if name == 'growth':
        return growth.table(part)
    if name == 'interfaces':
        return f'{interfaces.summary(rows)}\n\n{table(interfaces.above_goal(rows), others)}'
    return table(rows, others)


def part_block(name, part):
    block = part_table(name, part)
    if any(server in (OURS, ETCD) for server, _ in part['failures']):
        block += '\n\n**Some runs of this part failed.** The results file has the reasons.'
    return block


def losses_block(results):
    """Returns the table of the losses. It only counts those of `interfaces`, which lists them."""
    losses = {
        name: [row for row in rows_of(part) if row.verdict() == BEHIND]
        for name, part in results.items()
    }
    further = len(losses.pop('interfaces', []))
    block = table([row for rows in losses.values() for row in rows])
    if further:
        block += (
            f'\n\n**Mainstay is also behind in {further} of the '
            f'{len(rows_of(results["interfaces"]))} rows of [every interface](#every-interface).**'
        )
    return block


def draw_chart(results):
    """Returns the README's chart, which also shows the published scale runs."""
    return chart.draw(headlines.groups(results, json.loads(scale_pages.RESULTS.read_text())))


def render(results):
    """Returns the new text of the page and of the chart, by path.

    They show only Mainstay and etcd.
    """
    blocks = {name: part_block(name, part) for name, part in results.items()} | {
        'conditions': conditions(results),
        'losses': losses_block(results),
    }

    def fill(marked):
        return f'{marked[1]}\n\n{blocks.get(marked[2], "This part has not been measured.")}\n\n'

    page = re.sub(r'(?s)(<!-- scorecard: (\w+) -->).*?(?=<!-- end -->)', fill, PAGE.read_text())
    return {PAGE: page, CHART: draw_chart(results)}


def terminal_report(results):
    """Returns the tables with all servers, and then the rows in which Mainstay is behind each of
    them.
    """
    sections, rows_beside = [], collections.defaultdict(list)
    for name, part in results.items():
        others = [server for server in part['versions'] if server != OURS]
        sections += [f'## {name}', part_table(name, part, others)]
        for other in others:
            rows_beside[other] += rows_of(part)
    for other, rows in rows_beside.items():
        sections += [
            f'## Where Mainstay loses to {other}',
            table([row for row in rows if row.verdict(other) == BEHIND], [other]),
        ]
    return '\n\n'.join(sections)
