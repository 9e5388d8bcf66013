"""Keeps the published results of scale runs, and writes them into docs/benchmarks.md.

The page receives the block NAME between `<!-- scale: NAME -->` and `<!-- end -->`. The results file
has the result of each server for each block.
"""

import json
import re
import textwrap

from tests.bench import report
from tests.harness import ROOT

from . import chart, largest, steady, threads, verdict
from .plan import ALONE, INCIDENTS, LARGEST, STEADY, THREADS, Plan

OURS, ETCD = 'Mainstay', 'etcd'
RESULTS = ROOT / 'tests/bench/scale/results.json'
PAGE = ROOT / 'docs/benchmarks.md'
IMAGES = ROOT / 'docs/images'


def result_of(run):
    """Returns the conditions of a run, and what the page shows of it."""
    start = run['conditions'][0]
    result = {name: start[name] for name in ('version', 'date', 'machine', 'plan')}
    summarize = {
        STEADY: steady.summary,
        INCIDENTS: verdict.summary,
        ALONE: _capacity,
        LARGEST: largest.summary,
        THREADS: threads.summary,
    }
    return result | summarize[start['plan']['kind']](run)


def _capacity(run):
    if not run['compaction']:
        return {'failure': 'The run has not finished.', 'figures': {}}
    done = run['compaction'][0]
    figures = {
        'Keys': done['keys'],
        'Versions that the compaction removed': done['versions'],
        'Time, s': done['seconds'],
        'Versions/s': done['versions'] / done['seconds'],
        'CPU time per version, µs': 1e6 * done['cpu_seconds'] / done['versions'],
    }
    return {'failure': None, 'figures': figures}


def _server(name, result):
    return name if name == OURS else f'{name} {result["version"]}'


def block(results):
    """Returns the scale factors, a table and the conditions of the servers' `results`."""
    plan = Plan(**next(iter(results.values()))['plan'])
    columns = [result['figures'] for result in results.values()]
    rows = [
        [name, *('–' if each.get(name) is None else report.number(each[name]) for each in columns)]
        for name in dict.fromkeys(name for each in columns for name in each)
    ]
    outcomes = [
        f'- {_server(name, result)}, with {result["machine"]}, '
        + (f'**failed.** {result["failure"]}' if result['failure'] else 'completed the run.')
        for name, result in results.items()
    ]
    bullets = [textwrap.fill(outcome, 100, subsequent_indent='    ') for outcome in outcomes]
    return '\n\n'.join(
        [plan.sentence(), '\n'.join(bullets), report.table(['Figure', *results], rows)]
    )


def draw(runs):
    """Returns the chart of `runs`, or None if their kind has none."""
    kind = next(iter(runs.values()))['conditions'][0]['plan']['kind']
    if kind == STEADY:
        return steady.draw({name: result_of(run) for name, run in runs.items()})
    return chart.draw(runs) if kind == INCIDENTS else None


def block_name(plan):
    """Returns the name of the block that shows the runs of the Plan `plan`."""
    if plan.kind == STEADY:
        return 'real-size' if plan.size == 1 else 'smaller-size'
    return plan.kind


def merge(saved, results):
    """Returns the name of the block that shows `results`, and all results of that block.

    Another server's saved result stays only if it has the same plan.
    """
    plan = next(iter(results.values()))['plan']
    name = block_name(Plan(**plan))
    known = saved.get(name, {}) | results
    return name, {
        server: known[server]
        for server in (OURS, ETCD)
        if server in known and known[server]['plan'] == plan
    }


def publish(runs):
    """Adds the servers' `runs` to the results file, and rewrites their block and their chart."""
    saved = json.loads(RESULTS.read_text()) if RESULTS.exists() else {}
    name, results = merge(saved, {server: result_of(run) for server, run in runs.items()})
    text = json.dumps(saved | {name: results}, indent=1, ensure_ascii=False)
    # A list of points takes one line.
    RESULTS.write_text(
        re.sub(r'(?s)\[\n.*?\n {3}\]', lambda points: json.dumps(json.loads(points[0])), text)
        + '\n'
    )
    shown = block(results)
    if image := steady.draw(results) if name.endswith('-size') else draw(runs):
        (IMAGES / f'scale-{name}.svg').write_text(image)
        shown = f'![The latency of writes over time](images/scale-{name}.svg)\n\n{shown}'
    marked = rf'(?s)(?<=<!-- scale: {name} -->).*?(?=<!-- end -->)'
    PAGE.write_text(re.sub(marked, lambda _: f'\n\n{shown}\n\n', PAGE.read_text()))
