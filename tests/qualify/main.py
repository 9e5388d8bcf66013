"""Runs everything that a release must pass. See docs/internals/release.md.

The steps run one after another. Their results and logs are kept in build/qualify/COMMIT, and a step that has passed for
this commit does not run again. The exit status is 0 only if all selected steps have passed.
"""
import argparse
import sys

from tests.harness import ROOT
from tests.harness.steps import exit_on_sigterm, select_steps
from tests.qualify.qualification import Qualification, ReleaseStep

SUITE = 'tools/dev python tests/qualify/suites.py'
# The quick steps come first, so that most faults show early.
STEPS = {
    'test': ReleaseStep('tools/test', minutes=20),
    'check': ReleaseStep('tools/dev install_dependencies check && tools/dev check --all', minutes=30),
    'workflow': ReleaseStep(f'{SUITE} workflow', minutes=1),
    'model': ReleaseStep('tools/dev model --large', minutes=3),
    'storage': ReleaseStep('tools/dev storage_tests', minutes=8),
    'upgrade': ReleaseStep('tools/dev upgrade_tests', minutes=15),
    'robustness': ReleaseStep('tools/dev robustness', minutes=20),
    'partial': ReleaseStep('tools/dev partial_failures', minutes=20),
    'kubeadm': ReleaseStep('tools/dev kubeadm', minutes=40),
    'chart': ReleaseStep('tools/dev chart_tests --quick && tools/dev chart_tests', minutes=25),
    'interop': ReleaseStep('tools/dev interop --full', minutes=30),
    'other_etcd': ReleaseStep(f'{SUITE} other_etcd', minutes=10),
    'clients': ReleaseStep(f'{SUITE} clients', minutes=10),
    'apiserver': ReleaseStep(f'{SUITE} apiserver', minutes=40),
    'scorecard': ReleaseStep(f'{SUITE} scorecard', minutes=20),
    'seaweedfs': ReleaseStep(f'{SUITE} seaweedfs', minutes=5),
    'packages': ReleaseStep(f'{SUITE} packages', minutes=45),
    'shipped': ReleaseStep(f'{SUITE} shipped', minutes=25),
    'old_glibc': ReleaseStep(f'{SUITE} old_glibc', minutes=10),
    'arm64': ReleaseStep(f'{SUITE} arm64', minutes=25),
    'debian12': ReleaseStep(f'{SUITE} debian12', minutes=25),
    'debian13': ReleaseStep(f'{SUITE} debian13', minutes=25),
    'conda_forge': ReleaseStep(f'{SUITE} conda_forge', minutes=80),
    'asan': ReleaseStep('tools/dev sanitize address', minutes=45),
    'tsan': ReleaseStep('tools/dev sanitize thread', minutes=45),
    'coverage': ReleaseStep('tools/dev coverage', minutes=45),
    'faults': ReleaseStep(f'{SUITE} faults', minutes=45),
    'endurance': ReleaseStep('tools/dev endurance', minutes=65),
    'power_cuts': ReleaseStep('tools/dev soak --power-cuts 10000', minutes=20),
    'drills': ReleaseStep('tools/dev soak --drills', minutes=60),
    'mutations': ReleaseStep('tools/dev soak --mutations', minutes=45),
    'simulator': ReleaseStep('tools/dev soak', minutes=60),
    'fuzz': ReleaseStep('tools/dev fuzz --seconds 600', minutes=80),
}


def main():
    parser = argparse.ArgumentParser(prog='tools/dev qualify', description=__doc__)
    action = parser.add_mutually_exclusive_group()
    action.add_argument('--status', action='store_true', help='print the table, and run nothing')
    action.add_argument('--again', action='store_true', help='also run the steps that have already passed')
    parser.add_argument('steps', metavar='STEP', nargs='*', help=f'any of {", ".join(STEPS)} (default: all)')
    args = parser.parse_args()
    exit_on_sigterm()
    selected = select_steps(STEPS, args.steps, parser)
    qualification = Qualification(ROOT, STEPS)
    try:
        if not args.status:
            qualification.run(selected, args.again)
    except KeyboardInterrupt:
        print('Interrupted. Run the command again to continue.')
    finally:
        print(qualification.table())
    sys.exit(0 if all(map(qualification.has_passed, selected)) else 1)


if __name__ == '__main__':
    main()
