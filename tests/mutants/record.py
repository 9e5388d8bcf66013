"""Keeps the results of the draws in draws.json, and formats them as a table.

draws.json lists each survivor of each draw with one of these states:

  open       No test catches it yet, and harmless.toml does not list it.
  harmless   harmless.toml says why nobody can notice it.
  changed    Its code has since been removed or rewritten.
  caught by  The named test case of a later commit catches it.
"""

import collections
import json
import textwrap
import tomllib

from tests.harness.process import ROOT

DRAWS = ROOT / 'tests/mutants/draws.json'
HARMLESS = ROOT / 'tests/mutants/harmless.toml'


def load():
    """Returns {seed: draw}, the oldest draw first."""
    return json.loads(DRAWS.read_text())


def harmless():
    """Returns {key of a mutant: why it is harmless}."""
    return tomllib.loads(HARMLESS.read_text())


def save(draws, existing_keys):
    """Brings the states of the survivors up to date, and writes draws.json.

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


def _share(part, whole):
    return f'{part} of {whole} ({100 * part / whole:.0f}%)' if whole else 'none drawn'


def _column(draw):
    """Returns {title of a row: text} for one draw."""
    states = collections.Counter(state.split()[0] for state in draw['survivors'].values())
    drawn = sum(draw['drawn'].values())
    caught = drawn - len(draw['survivors'])
    column = {
        'Possible mutants': f'{draw["possible"]:,}',
        '**Caught when drawn**': f'**{_share(caught, drawn)}**',
    }
    for directory, count in draw['drawn'].items():
        prefix = directory.removeprefix('src/') + '/'
        survived = sum(key.startswith(prefix) for key in draw['survivors'])
        column[f'Caught in `{directory}`'] = _share(count - survived, count)
    return column | {
        'Harmless': states['harmless'],
        '**Caught when drawn, or harmless**': f'**{_share(caught + states["harmless"], drawn)}**',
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


def table(draws):
    """Returns the counts of draws of one area as Markdown, and names the tests that counted."""
    columns = [_column(draw) for draw in draws.values()]
    rows = [['', *(f'Seed {seed}' for seed in draws)], ['---'] * (len(draws) + 1)]
    rows += [[title, *(str(column[title]) for column in columns)] for title in columns[0]]
    counts = '\n'.join(f'| {" | ".join(row)} |' for row in rows)
    return '\n\n'.join([counts, *(_tests(seed, draw) for seed, draw in draws.items())])
