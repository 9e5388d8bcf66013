"""Records the latest run of each suite in results.json, and shows the runs on the page on testing.

A suite that is given --publish wraps its work in a Run:

    with Run('interop', stamp_of(server) if args.publish else None, f'seed {seed}') as run:
        failed = ...
        run.finish(not failed, f'{total - failed} of {total} steps passed')

The page marks each run whose `src` differs from that of HEAD. See docs/internals/release.md.
"""

import contextlib
import fcntl
import json
import subprocess
import sys
import textwrap
import time

from tests.bench.servers import build_of, machine, version_of
from tests.harness import ROOT, docs
from tests.harness.prepare import CANNOT_RUN, run_or_exit

RESULTS = 'tests/release/results.json'
PAGE = 'docs/concepts/how-it-is-tested.md'
OLDER = '**Older than the last change to `src`**'
ID_LENGTH = 12  # The number of digits that the page shows of a commit or a tree.

_TESTING = '../internals/testing.md'
_KUBELETS = f'{_TESTING}#tests-under-real-kubelets'
_BENCHMARKS = '../benchmarks.md'
# The tables of the page. Each maps the name of a suite to its title, the page that describes it,
# and the arguments of tools/dev that run it.
TABLES = {
    'release': {
        'gate': ('The release gate', '../internals/release.md#the-release-gate', 'gate'),
        'debian12': ('The README in a bare Debian 12', f'{_TESTING}#the-tiers', 'suite debian12'),
        'debian13': ('The README in a bare Debian 13', f'{_TESTING}#the-tiers', 'suite debian13'),
    },
    'etcd': {
        'interop': ('Tests against etcd', f'{_TESTING}#tests-against-etcd', 'interop'),
    },
    'upstream': {
        'storage_tests': (
            "Kubernetes' storage tests",
            f'{_TESTING}#kubernetes-storage-tests',
            'storage_tests',
        ),
        'integration_tests': (
            "Kubernetes' integration tests",
            '../internals/kubernetes-integration.md',
            'integration_tests',
        ),
        'robustness': (
            "etcd's robustness suite",
            f'{_TESTING}#etcds-robustness-suite',
            'robustness',
        ),
    },
    'clusters': {
        'kubeadm-mainstay': ('kubeadm with stacked members', _KUBELETS, 'kubeadm'),
        'kubeadm-etcd': ('kubeadm from etcd to Mainstay and back', _KUBELETS, 'kubeadm'),
        'kubeadm-shadow': ('kubeadm from a shadow to the takeover and back', _KUBELETS, 'kubeadm'),
        'kubeadm-external': ('kubeadm with external members', _KUBELETS, 'kubeadm'),
        'kubeadm-standby': ('kubeadm with a standby at a second site', _KUBELETS, 'kubeadm'),
        'chart_tests': ("The Helm chart's life cycle", _KUBELETS, 'chart_tests'),
        'upgrade_tests': ('Two releases in one cluster', f'{_TESTING}#the-tiers', 'upgrade_tests'),
        'partial_failures': (
            'Partial failures',
            f'{_TESTING}#partial-failures',
            'partial_failures',
        ),
    },
    'load': {
        'endurance': ('Leaks under load and faults', f'{_TESTING}#the-tiers', 'endurance'),
        'year': ('The year run', '../internals/year-run.md', 'year'),
        'scale-real-size': (
            'Kubernetes at its real size',
            f'{_BENCHMARKS}#kubernetes-at-its-real-size',
            'scale --steady',
        ),
        'scale-smaller-size': (
            'Kubernetes at a smaller size',
            '../internals/scale-run.md#the-steady-run',
            'scale --steady --size FACTOR',
        ),
        'scale-incidents': ('A large store under faults', '../internals/scale-run.md', 'scale'),
        'scale-alone': ('Compaction on one member', '../internals/scale-run.md', 'scale --alone'),
        'scorecard': ('The scorecard', _BENCHMARKS, 'scorecard'),
    },
    'writes': {
        'power_cuts': ('Power cuts on ext4 and XFS', '../internals/power-cuts.md', 'power_cuts'),
        'model': ('Model checking', '../internals/raft.md#places', 'model'),
    },
    'bugs': {
        'mutations': (
            'Planted faults',
            '../internals/simulator.md#test-the-checks-with-planted-faults',
            'soak --mutations',
        ),
        'mutants': ('Generated mutants', '../internals/mutants.md', 'mutants draw SEED'),
    },
    'safety': {
        'sanitize-address': (
            'AddressSanitizer and UBSan',
            f'{_TESTING}#sanitizers',
            'sanitize address',
        ),
        'sanitize-thread': ('ThreadSanitizer', f'{_TESTING}#sanitizers', 'sanitize thread'),
    },
}
SUITES = [suite for table in TABLES.values() for suite in table]
# How the page introduces the summary of each outcome.
OUTCOMES = {
    'passed': 'Passed',
    'partial': '**Passed in part**',
    'measured': 'Measured',
    'failed': '**Failed**',
    'unfinished': '**Failed or was interrupted**',
}


def add_publish_option(parser):
    """Adds --publish to the argparse `parser` of a suite."""
    parser.add_argument(
        '--publish', action='store_true', help=f'record the result, also a failure, in {PAGE}'
    )


def stamp(version, build):
    """Returns the stamp of a run that starts now. A stamp says what is tested, when and where.

    `version` has the form "commit ID". `build` describes how that commit was built.
    """
    return {'version': version, 'date': time.strftime('%F'), 'machine': machine(), 'build': build}


def stamp_of(binary):
    """Returns the stamp of a run that tests the server `binary`."""
    return stamp(version_of(binary), build_of(binary))


def stamp_of_checkout(root=ROOT):
    """Returns the stamp of a run that builds what it tests from the checkout `root`."""
    commit = run_or_exit('git', 'rev-parse', 'HEAD', cwd=root).strip()
    is_dirty = bool(run_or_exit('git', 'status', '--porcelain', cwd=root))
    return stamp(f'commit {commit}{"-dirty" if is_dirty else ""}', None)


def commit_of(version, root=ROOT):
    """Returns the full ID of the commit that the `version` of a stamp names.

    Exits unless that is a commit of the repository `root`, without further changes.
    """
    name = version.removeprefix('commit ')
    if name == version:
        sys.exit(f'Only results of Mainstay are published, but the server is etcd {version}.')
    if name.endswith('-dirty'):
        sys.exit(
            f'Cannot publish a result for {version}, which has uncommitted changes. Commit them, '
            'including the results of earlier suites. Then build and run the suite again.'
        )
    command = 'git', 'rev-parse', '--verify', '--quiet', f'{name}^{{commit}}'
    found = subprocess.run(command, cwd=root, capture_output=True, text=True).stdout.strip()
    if not found.startswith(name):
        sys.exit(
            f'Cannot publish a result for "{version}", which this repository does not have. '
            'Fetch that commit, or build the server in this checkout.'
        )
    return found


def _src_of(commit, root):
    return run_or_exit('git', 'rev-parse', f'{commit}:src', cwd=root).strip()


class Run:
    """One run of a suite, whose outcome replaces the suite's entry in the results and the page.

    A Run without a `stamp` records nothing. Otherwise the constructor exits unless the stamp names
    a clean commit, so create it before the work. A saved stamp may lack the machine and the build.
    `conditions` names the sizes, the seeds and the form. `only` lists the parts that were selected,
    and is empty if the whole suite runs.

    As a context manager, it also records a run that ends with an exception before finish().
    """

    def __init__(self, suite, stamp, conditions='', only=(), root=ROOT):
        assert suite in SUITES, f'the suite {suite} is missing from TABLES in {__file__}'
        self.progress = 'the run ended before it had a result'  # The summary after an exception.
        self._suite, self._stamp, self._root = suite, stamp, root
        self._commit = commit_of(stamp['version'], root) if stamp else None
        self._conditions, self._only = conditions, only
        self._is_finished = False

    def __enter__(self):
        return self

    def __exit__(self, _type, error, _traceback):
        machine_lacks_something = isinstance(error, SystemExit) and error.code == CANNOT_RUN
        if error and not machine_lacks_something and not self._is_finished:
            self._record('unfinished', self.progress)

    def finish(self, passed, summary):
        """Records the outcome. `summary` is one line with counts.

        `passed` is None for a measurement that has no verdict.
        """
        self._is_finished = True
        if passed is None:
            self._record('measured', summary)
        elif passed:
            self._record('partial' if self._only else 'passed', summary)
        else:
            self._record('failed', summary)

    def _record(self, outcome, summary):
        if not self._stamp:
            return
        conditions = [
            f'only {", ".join(self._only)}' if self._only else None,
            self._conditions,
            self._stamp.get('build'),
            self._stamp.get('machine') or 'the machine was not recorded',
        ]
        entry = {
            'outcome': outcome,
            'summary': summary,
            'commit': self._commit,
            'src': _src_of(self._commit, self._root),
            'date': self._stamp['date'],
            'conditions': '; '.join(filter(None, conditions)),
        }
        with _locked(self._root):
            entries = load(self._root) | {self._suite: entry}
            text = json.dumps(dict(sorted(entries.items())), indent=1, ensure_ascii=False)
            (self._root / RESULTS).write_text(text + '\n')
            write_page(self._root)
        print(f'Recorded the result of {self._suite}. Commit {RESULTS} and the changed pages.')


@contextlib.contextmanager
def _locked(root):
    """Keeps two suites that end at the same time from overwriting each other's entries."""
    with open(root / RESULTS) as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def load(root=ROOT):
    """Returns the recorded entry of each suite."""
    return json.loads((root / RESULTS).read_text())


def _row(title, link, arguments, entry, src):
    cells = [f'[{title}]({link})<br>`tools/dev {arguments}`']
    if not entry:
        return [*cells, '**No recorded run**', '', '']
    mark = '' if entry['src'].startswith(src) else f'<br>{OLDER}'
    return [
        *cells,
        f'{OUTCOMES[entry["outcome"]]}: {entry["summary"]}',
        f'`{entry["commit"][:ID_LENGTH]}` on {entry["date"]}{mark}',
        entry['conditions'],
    ]


def render(page, entries, src):
    """Returns the text `page` with the tables of `entries`, compared with the Git tree `src`."""
    src = src[:ID_LENGTH]
    legend = (
        f'The tables were written when the directory `src` was the Git tree `{src}`. They mark '
        'each run that tested another tree as older. `git rev-parse HEAD:src` prints the tree of '
        'your checkout. If it differs, `tools/dev results` renews the marks.'
    )
    page = docs.with_result(page, 'marks', textwrap.fill(legend, 100))
    for name, suites in TABLES.items():
        rows = [['Test and command', 'Result', 'Commit and date', 'Conditions'], ['---'] * 4]
        rows += [_row(*about, entries.get(suite), src) for suite, about in suites.items()]
        table = '\n'.join(f'| {" | ".join(row)} |' for row in rows)
        page = docs.with_result(page, name, table)
    return page


def _current_page(root):
    return render((root / PAGE).read_text(), load(root), _src_of('HEAD', root))


def write_page(root=ROOT):
    """Rewrites the tables of the page, with the marks for the `src` of HEAD."""
    (root / PAGE).write_text(_current_page(root))


def check_page(root=ROOT):
    """Exits unless write_page() would leave the page as it is."""
    if (root / PAGE).read_text() != _current_page(root):
        sys.exit(
            f'The results in {PAGE} are not marked for the `src` of this commit. '
            'Run `tools/dev results`, and commit the page.'
        )


def record_script(suite, conditions, command, root=ROOT):
    """Runs a suite that is a shell script, records its outcome, and returns its exit status.

    The script builds from the checkout `root`, and prints its summary after "Result: ".
    """
    with Run(suite, stamp_of_checkout(root), conditions, root=root) as run:
        summary = None
        with subprocess.Popen(command, cwd=root, stdout=subprocess.PIPE, errors='replace') as child:
            for line in child.stdout:
                print(line, end='', flush=True)
                if line.startswith('Result: '):
                    summary = line.removeprefix('Result: ').strip()
        if not summary:
            sys.exit(child.returncode or f'{command[0]} printed no line with "Result: ".')
        run.finish(child.returncode == 0, summary)
    return child.returncode
