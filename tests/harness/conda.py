"""Installs programs that Debian lacks from conda-forge, below build/conda."""

import shutil

from .prepare import cannot_run, prepare, run_or_exit
from .process import ROOT

PREFIXES = ROOT / 'build/conda'
KUBERNETES = '1.34.3'  # The default version.


def install(name, packages, programs):
    """Returns a directory that contains `programs`.

    Unless they are there already, installs `packages` with micromamba.

    `name` is the installation's directory below PREFIXES, and includes the versions. `packages` are
    specifications such as "trivy=0.70".
    """
    prefix = PREFIXES / name
    if not all((prefix / 'bin' / program).exists() for program in programs):
        if not shutil.which('micromamba'):
            cannot_run(
                f'{name} is missing; put micromamba in the PATH, '
                f'or copy {", ".join(programs)} to {prefix}/bin'
            )
        command = ['micromamba', 'create', '--yes', '--prefix', prefix]
        command += ['--override-channels', '--channel', 'conda-forge', *packages]
        prepare(f'installing {name}', lambda: run_or_exit(*command))
        if missing := [program for program in programs if not (prefix / 'bin' / program).exists()]:
            cannot_run(
                f'the packages {" ".join(packages)} lack {", ".join(missing)}; '
                f'copy that to {prefix}/bin'
            )
    return prefix / 'bin'


def kubernetes(version=KUBERNETES):
    """Returns a directory with kubeadm, kubectl, the kubelet and the control plane's programs."""
    return install(
        f'kubernetes/{version}',
        [f'kubernetes-server={version}', f'kubernetes-client={version}'],
        [
            'kubeadm',
            'kubectl',
            'kubelet',
            'kube-apiserver',
            'kube-controller-manager',
            'kube-scheduler',
        ],
    )
