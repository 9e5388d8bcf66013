"""Builds earlier releases of Mainstay from the repository's history."""

import shutil
import subprocess

from .prepare import cannot_run, run_or_exit
from .process import ROOT

# The commit of each release from which a rolling upgrade must work, oldest first.
RELEASES = {'0.3.0': 'caf994d8ae501d2de40dfa0e6b709e26f4e54845'}


def source_of(version):
    """Checks the release out below build/releases, unless it is already there. Returns the root of its source tree."""
    source, commit = ROOT / 'build/releases' / version, RELEASES[version]
    if not source.exists():
        if (
            subprocess.run(
                ['git', '-C', ROOT, 'cat-file', '-e', commit], capture_output=True
            ).returncode
            != 0
        ):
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
    """Installs the release's dependencies and builds its server and tools. Returns the directory of the binaries."""
    source = source_of(version)
    build = source / 'build/release'
    if not (build / 'build.ninja').exists():
        run_or_exit(
            source / 'tools/install_dependencies'
        )  # After 0.3.0, this is `tools/dev install_dependencies`.
        # A newer compiler may have new warnings, and the code of a release cannot be changed any more.
        run_or_exit(
            'env',
            'MAINSTAY_WERROR=OFF',
            'cmake',
            '--preset',
            'release',
            '-DMAINSTAY_TESTS=OFF',
            cwd=source,
        )
    run_or_exit('cmake', '--build', build, '--target', 'mainstay', 'mainstayctl', 'mainstayutl')
    return build / 'bin'
