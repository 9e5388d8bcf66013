"""Takes the Helm chart through its life cycle under real kubelets. See docs/internals/testing.md.

The stage "install" always runs. The logs are in build/chart/logs.
`tools/dev chart_tests --quick` only lints and renders the chart.
"""

import argparse
import pathlib
import shutil
import time

from tests.harness import ROOT, conda, golang
from tests.harness.prepare import prepare
from tests.helm import kubernetes_cluster
from tests.helm.life_cycle import STAGES
from tests.helm.release import Release
from tests.kubeadm.images import find_or_build_package, stamp_of_package
from tests.kubeadm.nodes import claim_nodes, stop_nodes
from tests.release.results import Run, add_publish_option

WORK, LOGS = ROOT / 'build/chart/nodes', ROOT / 'build/chart/logs'


def run_stages(node, names, run):
    store = Release(node, 'store', 'store-mainstay')
    for passed, name in enumerate(names):
        run.progress = f'{passed} of {len(names)} stages passed before the stage {name}'
        began = time.monotonic()
        STAGES[name](store)
        print(
            f'{name:<14}{time.monotonic() - began:5.0f} s  passed, '
            f'after {len(store.acknowledged())} acknowledged writes'
        )
    print(f'{len(names)} stages passed')
    run.finish(True, f'{len(names)} of {len(names)} stages passed')


def main():
    parser = argparse.ArgumentParser(prog='tools/dev chart_tests', description=__doc__)
    parser.add_argument(
        '--package', metavar='DIR', type=pathlib.Path, help='use this output of tools/package'
    )
    parser.add_argument(
        '--helm',
        choices=kubernetes_cluster.HELM_VERSIONS,
        default=kubernetes_cluster.HELM_VERSIONS[-1],
    )
    add_publish_option(parser)
    parser.add_argument(
        'stages',
        metavar='STAGE',
        nargs='*',
        help=f'the stages to run (default: all): {" ".join(STAGES)}',
    )
    args = parser.parse_args()
    if unknown := set(args.stages) - set(STAGES):
        parser.error(f'unknown stage {min(unknown)}')
    names = [name for name in STAGES if name in ('install', *(args.stages or STAGES))]
    with claim_nodes(WORK):
        package = find_or_build_package(args.package)
        image = package / 'image'
        stamp = stamp_of_package(package) if args.publish else None
        conditions = f'Kubernetes {conda.KUBERNETES}, Helm {args.helm}'
        run = Run('chart_tests', stamp, conditions, only=args.stages)
        etcd = None
        if 'bitnami' in names:
            etcd = prepare('building etcd', lambda: golang.build_other_etcd('3.5')) / 'etcd'
        shutil.rmtree(LOGS, ignore_errors=True)
        LOGS.mkdir()
        try:
            node = kubernetes_cluster.create(WORK, LOGS / 'commands.log', image, etcd, args.helm)
            with run:
                run_stages(node, names, run)
        finally:
            stop_nodes(WORK, LOGS)


if __name__ == '__main__':
    main()
