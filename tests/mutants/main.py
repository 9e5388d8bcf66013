"""Usage: tools/dev mutants draw SEED [--area AREA] [--count N] [--commit COMMIT] [--tests NAME...]
       tools/dev mutants retest [--area AREA] [--tests NAME...] [--filter TEXT]
       tools/dev mutants list

Measures the tests with generated mutants. docs/dev/tests.md#generated-mutants explains the method.

`draw` draws mutants from a commit, and runs the tests of that commit against them. If it is
interrupted, the same command continues where it stopped. `retest` runs the tests of the working
tree against the survivors that are still open. `list` runs no test. Each command updates
tests/mutants/draws.json, and prints the counts and the open survivors.
"""

import argparse
import concurrent.futures
import datetime
import json
import os
import sys
import threading

from tests.harness.prepare import prepare, run_or_exit
from tests.harness.process import ROOT
from tests.harness.steps import exit_on_sigterm

from . import record, sites, tree
from .areas import AREAS
from .search import BrokenCase, Search

WORK = ROOT / 'build/mutants'
# A draw builds this share of additional mutants, which replace those that do not compile.
SPARE_SHARE = 0.1


class Campaign:
    """Runs test cases against mutants, and appends the result of each case to the file `journal`.

    `keys` maps the numbers of the mutants to their keys. Cases that the journal has are skipped.
    """

    def __init__(self, keys, journal):
        self.keys, self.journal = keys, journal
        self.lock = threading.Lock()
        self.finished, self.caught, self.sizes = set(), {}, {}
        self.broken = []
        if journal.exists():
            for line in journal.read_text().splitlines():
                self._note(json.loads(line))

    def _note(self, result):
        self.finished.add(result['case'])
        self.sizes[result['case'].split()[0]] = result['cases']
        for key in result['caught']:
            self.caught.setdefault(key, result['case'])

    def _remaining(self):
        with self.lock:
            return [number for number, key in self.keys.items() if key not in self.caught]

    def _examine(self, case, size):
        search = Search(case)
        try:
            search.examine(self._remaining())
        except BrokenCase as output:
            print(f'{case.name} fails without a mutant, and does not count:\n{output}')
            self.broken.append(case.name)
            return
        result = {
            'case': case.name,
            'cases': size,
            'fired': [self.keys[number] for number in sorted(search.fired)],
            'caught': {self.keys[number]: output for number, output in search.caught.items()},
        }
        with self.lock, open(self.journal, 'a') as journal:
            print(json.dumps(result), file=journal)
            self._note(result)

    def run(self, copy, options):
        """Runs the tests that `options` select, in the Tree `copy`."""
        for name in options.tests:
            cases = prepare(f'building {name}', lambda name=name: copy.cases(name))
            pool = concurrent.futures.ThreadPoolExecutor(options.jobs)
            try:
                due = [case for case in cases if case.name not in self.finished]
                due = [case for case in due if options.filter in case.name]
                list(pool.map(self._examine, due, [len(cases)] * len(due)))
            finally:
                pool.shutdown(cancel_futures=True)
            print(f'   {len(self._remaining())} of {len(self.keys)} mutants remain')

    def tests(self):
        """Returns {name of a test: [number of cases that have counted, number of all cases]}."""
        names = [case.split()[0] for case in self.finished]
        return {name: [names.count(name), size] for name, size in self.sizes.items()}


def draw(options):
    """Draws mutants and runs the tests. Returns the Campaign and the entry for draws.json."""
    commit = run_or_exit('git', 'rev-parse', options.commit, cwd=ROOT).strip()
    files, area = tree.files_of_commit(commit), AREAS[options.area]
    possible = sites.all_mutants(files, area)
    built = sites.shuffled(possible, options.seed)[: int(options.count * (1 + SPARE_SHARE)) + 5]
    copy = tree.Tree(WORK / 'tree', files, built, area.libraries.values())
    impossible = prepare('building the mutants', copy.numbers_that_do_not_compile)
    numbers = [number for number in range(len(built)) if number not in impossible][: options.count]
    if len(numbers) < options.count:
        sys.exit(f'Only {len(numbers)} mutants compile. Lower --count, or raise SPARE_SHARE.')
    journal = WORK / f'{commit[:8]}-{options.seed}-{options.count}.jsonl'
    keys = {number: built[number].key for number in numbers}
    # draws.json is enough to continue a draw in another checkout, which has no journal.
    earlier = record.load().get(options.seed)
    if not earlier or (earlier['commit'], sum(earlier['drawn'].values())) != (commit, len(keys)):
        earlier = {'tests': {}, 'survivors': dict.fromkeys(keys.values(), 'open')}
    states = earlier['survivors']
    complete = [name for name, (ran, total) in earlier['tests'].items() if ran == total]
    options.tests = [name for name in options.tests if name not in complete]
    campaign = Campaign({number: key for number, key in keys.items() if key in states}, journal)
    campaign.run(copy, options)
    directories = [area.directory_of(built[number].path) for number in numbers]
    return campaign, {
        'area': options.area,
        'commit': commit,
        'date': datetime.date.today().isoformat(),
        'possible': len(possible),
        'drawn': {directory: directories.count(directory) for directory in area.libraries},
        'tests': earlier['tests'] | campaign.tests(),
        'survivors': {key: states[key] for key in sorted(states) if key not in campaign.caught},
    }


def retest(options):
    """Runs the tests of the working tree against the open survivors. Returns the Campaign."""
    states = {
        key: state for entry in record.load().values() for key, state in entry['survivors'].items()
    }
    files, area = tree.files_of_working_tree(), AREAS[options.area]
    # All survivors are built, so that the libraries stay the same when one of them is settled.
    built = [mutant for mutant in sites.all_mutants(files, area) if mutant.key in states]
    settled = {key for key in states if states[key].startswith('caught by')} | {*record.harmless()}
    journal = WORK / 'retest.jsonl'
    journal.unlink(missing_ok=True)
    keys = {number: one.key for number, one in enumerate(built) if one.key not in settled}
    campaign = Campaign(keys, journal)
    campaign.run(tree.Tree(WORK / 'tree', files, built, area.libraries.values()), options)
    return campaign


def parse_options():
    parser = argparse.ArgumentParser(
        usage=argparse.SUPPRESS,
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add('command', choices=('draw', 'retest', 'list'))
    add('seed', nargs='?', help='the seed of the draw')
    add('--area', choices=AREAS, default='core', help='the code to change (default: core)')
    add('--count', type=int, default=100, help='the number of mutants (default: 100)')
    add('--commit', default='HEAD', help='the commit to measure (default: HEAD)')
    add('--tests', nargs='*', metavar='NAME', help="run only these of the area's tests")
    add('--filter', default='', metavar='TEXT', help='run only the cases with this in their names')
    add('--jobs', type=int, default=os.cpu_count(), help='the number of cases that run at once')
    options = parser.parse_args()
    if (options.command == 'draw') != (options.seed is not None):
        parser.error('`draw` needs a seed, and the other commands take none')
    if options.tests is None:
        options.tests = AREAS[options.area].tests
    return options


def main():
    options = parse_options()
    exit_on_sigterm()
    WORK.mkdir(parents=True, exist_ok=True)
    campaign = None
    if options.command == 'draw':
        campaign, entry = draw(options)
        draws = record.load() | {options.seed: entry}
    elif options.command == 'retest':
        campaign = retest(options)
        draws = record.load()
        for entry in draws.values():
            for key in entry['survivors'].keys() & campaign.caught.keys():
                entry['survivors'][key] = f'caught by {campaign.caught[key]}'
    else:
        draws = record.load()
    files = tree.files_of_working_tree()
    existing = {one.key: one for area in AREAS.values() for one in sites.all_mutants(files, area)}
    record.save(draws, existing)
    for area in AREAS:
        if of_area := {seed: entry for seed, entry in draws.items() if entry['area'] == area}:
            print(record.table(of_area), end='\n\n')
    for seed, entry in draws.items():
        for key, state in entry['survivors'].items():
            if state == 'open':
                print(f'open (seed {seed}, line {existing[key].line}): {key}')
    if outdated := record.harmless().keys() - existing.keys():
        sys.exit('\n'.join(['harmless.toml lists mutants that no longer exist:', *outdated]))
    if campaign and campaign.broken:
        sys.exit(f'These cases fail without a mutant: {", ".join(campaign.broken)}')


if __name__ == '__main__':
    main()
