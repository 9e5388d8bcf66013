"""Keeps the results of the draws in draws.json, and writes them into docs/internals/mutants.md.

draws.json lists each survivor of each draw with one of these states:

  open       No test catches it yet, and harmless.toml does not list it.
  harmless   harmless.toml says why nobody can notice it.
  changed    Its code has since been removed or rewritten.
  caught by  The named test case of a later commit catches it.
"""

import collections
import json
import re
import textwrap
import tomllib

from tests.harness.process import ROOT
from tests.release.results import Run

from .tree import TESTS

DRAWS = ROOT / 'tests/mutants/draws.json'
HARMLESS = ROOT / 'tests/mutants/harmless.toml'
PAGE = ROOT / 'docs/internals/mutants.md'


def load():
    """Returns {seed: draw}, the oldest draw first."""
    return json.loads(DRAWS.read_text())


def harmless():
    """Returns {key of a mutant: why it is harmless}."""
    return tomllib.loads(HARMLESS.read_text())


def save(draws, existing_keys):
    """Brings the states of the survivors up to date, and writes draws.json and the pages.

    `existing_keys` are the keys of all mutants that the present source offers.
    """
    reasons = harmless()
    for draw in draws.values():
        for key, state in draw['survivors'].items():
            if key not in existing_keys:
                draw['survivors'][key] = 'changed'
            elif not state.startswith('caught by'):
                draw['survivors'][key] = 'harmless' if key in reasons else 'open'
    DRAWS.write_text(json.dumps(draws, indent=1) + '\n')
    marked = r'(?s)(?<=<!-- mutants: results -->).*?(?=<!-- end -->)'
    PAGE.write_text(re.sub(marked, lambda _: f'\n\n{_results(draws)}\n\n', PAGE.read_text()))
    _record(*list(draws.items())[-1])


def _record(seed, draw):
    """Records a draw for the page on testing."""
    states = collections.Counter(state.split()[0] for state in draw['survivors'].values())
    drawn = sum(draw['drawn'].values())
    summary = (
        f'the tests of that commit caught {_share(drawn - states.total(), drawn)}; the others: '
        f'{states["harmless"]} harmless, {states["caught"]} caught later, '
        f'{states["changed"]} since removed and {states["open"]} still open'
    )
    complete = sum(ran == total for ran, total in draw['tests'].values())
    conditions = f'seed {seed}, with all cases of {complete} of the {len(TESTS)} tests that count'
    stamp = {'version': f'commit {draw["commit"]}', 'date': draw['date']}
    Run('mutants', stamp, conditions).finish(None, summary)


def _share(part, whole):
    return f'{part} of {whole} ({100 * part / whole:.0f}%)' if whole else 'none drawn'


def _column(draw):
    """Returns {title of a row: text} for one draw."""
    states = collections.Counter(state.split()[0] for state in draw['survivors'].values())
    drawn = sum(draw['drawn'].values())
    caught = drawn - len(draw['survivors'])
    column = {
        'Commit': f'`{draw["commit"][:8]}`',
        'Date': draw['date'],
        'Possible mutants': f'{draw["possible"]:,}',
        '**Caught at that commit**': f'**{_share(caught, drawn)}**',
    }
    for directory, count in draw['drawn'].items():
        prefix = directory.removeprefix('src/') + '/'
        survived = sum(key.startswith(prefix) for key in draw['survivors'])
        column[f'Caught in `{directory}`'] = _share(count - survived, count)
    return column | {
        'Harmless': states['harmless'],
        '**Caught at that commit, or harmless**': (
            f'**{_share(caught + states["harmless"], drawn)}**'
        ),
        'Caught at a later commit': states['caught'],
        'Code removed or rewritten later': states['changed'],
        'Still open': states['open'],
    }


def _tests(seed, draw):
    """Returns a paragraph that names the tests which counted in a draw."""
    names = [
        f'`{name}`' + ('' if ran == total else f' ({ran} of {total} cases)')
        for name, (ran, total) in draw['tests'].items()
    ]
    return textwrap.fill(f'With seed {seed}, these tests counted: {", ".join(names)}.', 100)


def _results(draws):
    columns = [_column(draw) for draw in draws.values()]
    rows = [['', *(f'Seed {seed}' for seed in draws)], ['---'] * (len(draws) + 1)]
    rows += [[title, *(str(column[title]) for column in columns)] for title in columns[0]]
    table = '\n'.join(f'| {" | ".join(row)} |' for row in rows)
    return '\n\n'.join([table, *(_tests(seed, draw) for seed, draw in draws.items())])
