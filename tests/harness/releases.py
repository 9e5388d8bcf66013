"""Builds earlier releases of Mainstay from the repository's history."""

import shutil
import subprocess

from .prepare import cannot_run, run_or_exit
from .process import ROOT

# The commit of each release from which a rolling upgrade must work, oldest first.
RELEASES = {
    '0.4.0': '057a34682078cf84e3161d61132d03dee41152aa',
    '0.5.0': 'e77b6bbdf8c90c0efc1e6c0dab0797193eb4e6fd',
}


def has_commit(commit):
    """Returns whether the Git history has `commit`. A shallow clone may lack it."""
    lookup = subprocess.run(['git', '-C', ROOT, 'cat-file', '-e', commit], capture_output=True)
    return lookup.returncode == 0


def source_of(version):
    """Returns the release's source tree below build/releases, and checks it out if necessary."""
    source = ROOT / 'build/releases' / version
    if source.exists():
        return source
    commit = RELEASES[version]
    if not has_commit(commit):
        cannot_run(
            f'the Git history lacks commit {commit}, which is release {version}. '
            'Use a complete clone, or run `git fetch --unshallow`.'
        )
    partial = source.with_name(f'{version}.partial')
    shutil.rmtree(partial, ignore_errors=True)
    run_or_exit('git', 'clone', '--shared', '--no-checkout', ROOT, partial)
    run_or_exit('git', '-C', partial, 'checkout', '--detach', commit)
    partial.rename(source)
    return source


def build_release(version):
    """Builds the release's server and tools, and returns the directory of the binaries.

    The first build also installs the release's dependencies.
    """
    source = source_of(version)
    build = source / 'build/release'
    if not (build / 'build.ninja').exists():
        run_or_exit(source / 'tools/dev', 'install_dependencies', 'programs')
        configure = ['cmake', '--preset', 'release', '-DMAINSTAY_TESTS=OFF']
        # A newer compiler may have new warnings, and the code of a release cannot be changed.
        run_or_exit('env', 'MAINSTAY_WERROR=OFF', *configure, cwd=source)
    run_or_exit('cmake', '--build', build, '--target', 'mainstay', 'mainstayctl', 'mainstayutl')
    return build / 'bin'
