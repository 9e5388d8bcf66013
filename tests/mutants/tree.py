"""Builds a copy of the source tree in which mutants can be switched on, and lists its test cases.

The copy has the layout and the flags of a normal build, so ccache serves all unchanged libraries.
"""

import io
import json
import pathlib
import re
import subprocess
import sys
import tarfile

from tests.harness import golang
from tests.harness.prepare import run_or_exit
from tests.harness.process import ROOT
from tests.stories.__main__ import QUICK as QUICK_STORIES

from . import sites
from .areas import FAST_TESTS
from .search import Case

# What the Python tests need besides the programs.
HELPERS = ('damage_store', 'load', 'read_faults', 'shifted_clock')

# The arguments are a module, and those of its test, which it may read when it is imported.
LIST_PYTHON_TESTS = """
import importlib, sys, unittest
def show(item):
    if isinstance(item, unittest.TestSuite):
        for part in item:
            show(part)
    else:
        print(*item.id().split('.')[-2:], sep='.')
show(unittest.defaultTestLoader.loadTestsFromModule(importlib.import_module(sys.argv.pop(1))))
"""


def files_of_commit(commit):
    """Returns {path: bytes} for the files of a commit."""
    archive = subprocess.check_output(['git', 'archive', commit], cwd=ROOT)
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        return {entry.name: tar.extractfile(entry).read() for entry in tar if entry.isfile()}


def files_of_working_tree():
    """Returns {path: bytes} for the files of the working tree that Git does not ignore."""
    listing = run_or_exit('git', 'ls-files', '-z', '-co', '--exclude-standard', cwd=ROOT)
    paths = [path for path in listing.split('\0') if (ROOT / path).is_file()]
    return {path: (ROOT / path).read_bytes() for path in paths}


class Tree:
    """A copy of the source in `directory`. A mutant's number is its position in `mutants`.

    `library_directories` hold the libraries that contain the mutants.
    """

    def __init__(self, directory, files, mutants, library_directories):
        self.directory = directory
        self.build = directory / 'build/release'
        files = files | {'src/mutant_switch.h': (ROOT / 'tests/mutants/switch.h').read_bytes()}
        for path in {mutant.path for mutant in mutants}:
            numbers = {one: number for number, one in enumerate(mutants) if one.path == path}
            switched = sites.with_switches(files[path], numbers)
            files[path] = b'#include "mutant_switch.h"\n' + switched
        self.libraries = {path: f'ms_{pathlib.Path(path).name}' for path in library_directories}
        for path, library in self.libraries.items():
            no_warnings = f'target_compile_options({library} PRIVATE -w)\n'
            files[f'{path}/CMakeLists.txt'] += no_warnings.encode()
        for path, content in files.items():
            self._write(directory / path, content)
        run_or_exit('cmake', '--preset', 'release', cwd=directory)

    @staticmethod
    def _write(path, content):
        # An unchanged file keeps its time, so that Ninja does not build it again.
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
            path.chmod(0o755 if content.startswith(b'#!') else 0o644)

    def _make(self, *targets):
        run_or_exit('cmake', '--build', self.build, '--target', *targets)

    def numbers_that_do_not_compile(self):
        """Builds the mutated libraries, and returns the numbers of the impossible mutants."""
        self._make(*self.libraries.values())
        archives = [self.build / path for path in self.libraries]
        symbols = run_or_exit('nm', '-C', *(next(path.glob('*.a')) for path in archives))
        return {int(number) for number in re.findall(r'DoesNotCompile<(\d+)>', symbols)}

    def cases(self, name):
        """Builds the test `name` of an Area, and returns its parts that can run alone."""
        if name.startswith('interop_'):
            self._make('programs', *HELPERS)
            return {'interop_shadow': self._shadow_tests, 'interop_stories': self._stories}[name]()
        if f': {name}\n' not in run_or_exit('ctest', '--show-only', cwd=self.build):
            print(f'   this commit has no test {name}')
            return []
        if name.startswith('sim_') and not name.endswith('_test'):
            self._make('mainstay_sim')
            return self._seeds(name)
        if '_test' in name:
            self._make(name.removesuffix('_slow'))
            return self._google_tests(name)
        self._make('programs', *HELPERS)
        return self._python_tests(name)

    def _registered(self, name):
        """Returns the command, the working directory and the environment of a ctest test."""
        listing = run_or_exit('ctest', '--show-only=json-v1', '-R', f'^{name}$', cwd=self.build)
        (test,) = json.loads(listing)['tests']
        properties = {entry['name']: entry['value'] for entry in test['properties']}
        environment = dict(entry.split('=', 1) for entry in properties.get('ENVIRONMENT', []))
        return test['command'], properties['WORKING_DIRECTORY'], environment

    def _google_tests(self, name):
        command, directory, _ = self._registered(name)
        cases = []
        for line in run_or_exit(*command, '--gtest_list_tests').splitlines():
            word = line.split()[0]
            if not line.startswith(' '):
                suite = word
            else:
                arguments = [command[0], f'--gtest_filter={suite}{word}']
                limit_s = 3 if name in FAST_TESTS else 60
                cases.append(Case(f'{name} {suite}{word}', arguments, directory, limit_s))
        return cases

    def _seeds(self, name):
        (_, _, _, *flags), directory, environment = self._registered(name)
        first = int(environment.get('MAINSTAY_SIM_SEED', 1))
        count = int(flags[flags.index('--seeds') + 1])
        command = [self.build / 'bin/mainstay_sim', *flags, '--seeds', '1', '--seed']
        seeds = range(first, first + count)
        return [Case(f'{name} seed {seed}', [*command, str(seed)], directory) for seed in seeds]

    def _shadow_tests(self):
        module, binaries = 'tests.interop.shadow.__main__', self.build / 'bin'
        python = 'env', f'MAINSTAY_ETCD={golang.build_etcd() / "etcd"}', sys.executable
        listing = run_or_exit(*python, '-c', LIST_PYTHON_TESTS, module, cwd=self.directory)
        command = [*python, '-m', module, binaries, '-k']
        return [
            Case(f'interop_shadow {test}', [*command, f'*.{test}'], self.directory)
            for test in listing.split()
        ]

    def _stories(self):
        binaries = self.build / 'bin'
        command = [sys.executable, '-m', 'tests.stories', '--stories=1', '--bin', binaries]
        command += ['--clock', binaries / 'libshifted_clock.so']
        command += ['--etcd', golang.build_etcd() / 'etcd']
        return [
            Case(
                f'interop_stories {seed}',
                [*command, f'--seed={seed}', f'--plot={plot}'],
                self.directory,
            )
            for seed, plot in QUICK_STORIES.items()
        ]

    def _python_tests(self, name):
        command, directory, _ = self._registered(name)
        script = pathlib.Path(command[2]).relative_to(self.directory)
        module = '.'.join(script.with_suffix('').parts)
        lister = sys.executable, '-c', LIST_PYTHON_TESTS, module, *command[3:]
        listing = run_or_exit(*lister, cwd=self.directory)
        return [Case(f'{name} {test}', [*command, test], directory) for test in listing.split()]
