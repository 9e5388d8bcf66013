"""Installs what one test suite needs, and runs it.

These suites combine tests that have no command of their own.

The exit status is 77 if this machine cannot run the suite. See docs/dev/tests.md.
"""

import argparse
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

from tests.harness import ROOT, Cluster, conda, golang, set_bin_dir
from tests.harness.prepare import build_preset, cannot_run, prepare, run_or_exit
from tests.harness.steps import exit_on_sigterm, seed_of_commit
from tests.helm.kubernetes_cluster import HELM_VERSIONS, helm
from tests.release import debian, readme


def run(*command, **env):
    """Runs a command with these additional variables and shows its output.

    Exits with its status if it fails.
    """
    print('$', *command)
    environment = os.environ | {name: str(value) for name, value in env.items()}
    if status := subprocess.run(list(map(str, command)), cwd=ROOT, env=environment).returncode:
        sys.exit(status)


def run_python(path, *arguments, **env):
    """Like run(), for a Python file in tests/."""
    run('tools/dev', 'python', path, *arguments, **env)


def require_root(purpose):
    if os.geteuid() != 0:
        cannot_run(f'this step needs root for {purpose}; run the command with sudo')


def build_programs(group='go'):
    """Installs a group of Debian packages and builds Mainstay's programs.

    Returns the directory of the programs.
    """
    run('tools/dev', 'install_dependencies', group)
    return prepare('building Mainstay', lambda: build_preset('release', 'programs'))


def install_etcd34():
    """Returns a directory with etcd and etcdctl 3.4."""
    return conda.install('etcd-3.4.16', ['etcd=3.4.16'], ['etcd', 'etcdctl'])


def build_etcd(release):
    """Builds etcd of a release such as "3.5", and returns the path of the binary."""
    return prepare(f'building etcd {release}', lambda: golang.build_other_etcd(release)) / 'etcd'


def other_etcd():
    binaries = build_programs()
    run_python('tests/interop/migration.py', 'refused', install_etcd34() / 'etcd', binaries)
    etcd36, etcd37 = build_etcd('3.6'), prepare('building etcd', golang.build_etcd) / 'etcd'
    for etcd, next_etcd in (build_etcd('3.5'), etcd36), (etcd36, etcd37):
        for mode, *arguments in ['single'], ['rolling', 100]:
            run_python('tests/interop/migration.py', mode, etcd, binaries, *arguments)
        run_python(
            'tests/interop/shadow/__main__.py',
            build_preset('release', 'damage_store'),
            MAINSTAY_ETCD=etcd,
            MAINSTAY_NEXT_ETCD=next_etcd,
            MAINSTAY_SEED=seed_of_commit(),
            MAINSTAY_FULL=1,
        )
    run_python(
        'tests/interop/shadow/__main__.py',
        binaries,
        '-k',
        'CompactedDeletions',
        MAINSTAY_ETCD=build_etcd('3.5.15'),
        MAINSTAY_FULL=1,
    )
    run_python('tests/interop/migration.py', 'newer', build_etcd('3.8'), binaries)
    print(
        'The ways in work from etcd 3.5, 3.6 and a downgraded 3.8. '
        'A join to etcd 3.4 or 3.8 is refused.'
    )


def clients():
    binaries = build_programs('clients')
    if not shutil.which('cargo'):
        cannot_run('the Rust client needs cargo; install the current Rust toolchain with rustup')
    etcd = prepare('building etcd', golang.build_etcd)
    old = install_etcd34()
    run(
        'tests/conformance/run',
        binaries / 'mainstay',
        'python',
        'node',
        'java',
        'rust',
        'etcdctl34',
        'etcdctl37',
        ETCDCTL37=etcd / 'etcdctl',
        PATH=f'{old}:{os.environ["PATH"]}',
    )
    print('The Python, Node.js, Java and Rust clients work, and so do etcdctl 3.4 and 3.7.')


def apiserver():
    require_root('network namespaces')
    binaries, kube = build_programs('namespaces'), conda.kubernetes()
    set_bin_dir(binaries)
    with Cluster(1) as cluster:
        (member,) = cluster.start()
        run_python(
            'tests/apiserver/kube.py',
            '--apiserver-dir',
            kube,
            '--etcd',
            f'http://{member.address}',
            '--work',
            cluster.work / 'kube',
            '--port',
            cluster.reserve_port(),
        )
    for flags in [], ['--encrypt']:
        run_python(
            'tests/apiserver/undelete.py', '--bin', binaries, '--apiserver-dir', kube, *flags
        )
    run_python('tests/apiserver/revert.py', '--bin', binaries, '--apiserver-dir', kube)
    # The limit for an outage is generous, because the speed of the machine must not decide the
    # result.
    run_python(
        'tests/apiserver/faults.py',
        '--server',
        binaries / 'mainstay',
        '--apiserver-dir',
        kube,
        '--work',
        tempfile.mkdtemp(),
        '--outage',
        60,
    )
    print(
        'A real API server works with the store, also under faults and after an '
        'undelete or a revert.'
    )


def accidents():
    binaries = build_programs()
    run_python(
        'tests/apiserver/accidents.py',
        '--bin',
        binaries,
        '--apiserver-dir',
        conda.kubernetes(),
        '--helm',
        helm(HELM_VERSIONS[-1]),
        '--etcd',
        prepare('building etcd', golang.build_etcd) / 'etcd',
    )
    print('The command that `history` prints undoes each accident, also through a shadow.')


def scorecard():
    require_root('a memory cgroup')
    run('tools/dev', 'install_dependencies', 'go')
    # With a results file of its own, the scorecard leaves the checkout unchanged.
    run(
        'tools/dev',
        'scorecard',
        '--kube',
        conda.kubernetes(),
        '--results',
        'build/suites/scorecard.json',
    )


def seaweedfs():
    binaries = build_programs()
    prepare('building the contract tests', lambda: build_preset('release', 'objstore_test'))
    weed = conda.install('seaweedfs-4.18', ['seaweedfs=4.18'], ['weed']) / 'weed'
    for test in 's3_test.py', 'cloud_test.py':
        run_python(f'tests/integration/backup/{test}', binaries, MAINSTAY_WEED=weed)
    print('The backup tests pass against SeaweedFS.')


def unpack_promtool():
    """Returns a directory with Debian's promtool.

    Installing it on Debian 12 would also start a Prometheus server.
    """
    directory = ROOT / 'build/suites/promtool'
    if not (directory / 'usr/bin/promtool').exists():
        is_debian_12 = 'VERSION_CODENAME=bookworm' in pathlib.Path('/etc/os-release').read_text()
        package = 'prometheus' if is_debian_12 else 'promtool'
        directory.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory() as download:
            run_or_exit('apt-get', 'update')
            run_or_exit('apt-get', 'download', package, cwd=download)
            run_or_exit('dpkg-deb', '--extract', *pathlib.Path(download).iterdir(), directory)
    return directory / 'usr/bin'


def packages():
    require_root('containers')
    build_programs('package_tests')
    build_preset('release', 'ms_client')  # One test runs `cmake --install`.
    scanners = conda.install(
        'scanners-0.70-0.8.5',
        ['trivy=0.70', 'spdx-tools=0.8.5', 'python=3.13'],
        ['trivy', 'pyspdxtools'],
    )
    path = [
        prepare('building etcd', golang.build_etcd),
        conda.kubernetes(),
        scanners,
        unpack_promtool(),
        helm(HELM_VERSIONS[-1]).parent,
        os.environ['PATH'],
    ]
    run('tools/dev', 'release')
    run(
        'tools/dev',
        'package_tests',
        debian.bare_root(12),
        debian.bare_root(13),
        PATH=':'.join(map(str, path)),
    )
    print('The artifacts for amd64 and arm64 pass their tests.')


def packages_quick():
    require_root('containers')
    run('tools/dev', 'install_dependencies', 'package_tests')
    run('tools/package', *(f'--only={kind}' for kind in ('archive', 'image', 'deb', 'rpm')))
    tests = 'amd64_artifacts', 'debian_package_serves', 'any_user', 'checksums', 'key_exchanges'
    etcd = prepare('building etcd', golang.build_etcd)
    path = f'{etcd}:{conda.kubernetes()}:{os.environ["PATH"]}'
    selection = (f'-k{test}' for test in tests)
    run('tools/dev', 'package_tests', debian.bare_root(12), *selection, PATH=path)


def reproducible():
    """Builds the release in build/package again, in another place, and compares all files."""
    sums = ROOT / 'build/package/SHA256SUMS'
    if not sums.exists():
        cannot_run('there is nothing to compare with; run `tools/dev release` first')
    clone = ROOT / 'build/suites/reproducible'
    run('rm', '-rf', clone)
    run('git', 'clone', '--quiet', ROOT, clone)
    # A compiler cache would hand out the object files of the first build.
    run(clone / 'tools/dev', 'release', CCACHE_DISABLE=1, TZ='Pacific/Auckland', LC_ALL='C')
    run('diff', sums, clone / sums.relative_to(ROOT))
    run('rm', '-rf', clone)
    print(f'Two builds gave the same {len(sums.read_text().splitlines())} files.')


def workflow():
    run(
        conda.install('actionlint-1.7', ['actionlint=1.7'], ['actionlint']) / 'actionlint',
        *(ROOT / '.github/workflows').iterdir(),
    )
    print('actionlint finds no fault in the workflow.')


def unpack_archive(preset):
    """Builds the archive with a CMake preset and unpacks it.

    Returns the directory of its programs.
    """
    run('tools/package', '--only', 'archive', preset)
    (archive,) = (ROOT / 'build/package').glob('etcd-*.tar.gz')
    directory = ROOT / 'build/suites' / f'archive-{preset}'
    run('rm', '-rf', directory)
    directory.mkdir(parents=True)
    run('tar', '-xf', archive, '-C', directory, '--strip-components=1')
    return directory


def shipped():
    run('tools/dev', 'install_dependencies', 'test')
    prepare('building the tests', lambda: build_preset('release', 'all'))
    run_python('tests/package/shipped.py', unpack_archive('optimized'), '-j', os.cpu_count() + 1)


def other_host(preset):
    require_root('chroot and namespaces')
    run('tools/dev', 'install_dependencies', 'namespaces')
    libc = '../x86_64-conda-linux-gnu/sysroot/lib64/libc-2.28.so'
    libraries = (conda.install('glibc-2.28', ['sysroot_linux-64=2.28'], [libc]) / libc).parent
    run_python('tests/integration/backup/other_host_test.py', unpack_archive(preset), libraries)
    print(
        'The copied binaries form a cluster with mutual TLS by host name, '
        'back up to S3 and restore.'
    )


def follow_readme(version):
    require_root('debootstrap and chroot')
    run('tools/dev', 'install_dependencies', 'debootstrap')
    debian.follow_readme(version)


def readme_walk():
    require_root('a network namespace')
    build_programs('namespaces')
    readme.use_it()


def conda_forge():
    if not shutil.which('micromamba'):
        cannot_run('the build with conda-forge needs micromamba in the PATH')
    # The tests run programs that the environment lacks.
    run('tools/dev', 'install_dependencies', 'test')
    prefix, build = conda.PREFIXES / 'mainstay', ROOT / 'build/conda-forge'
    # Start anew, because the step is about the current versions.
    run('rm', '-rf', prefix, build)
    run('micromamba', 'create', '--yes', '--prefix', prefix, '--file', 'tools/environment.yml')

    def run_inside(*command):
        # A new compiler may add warnings at any time. The prefix path is for the client library's
        # example.
        run(
            'micromamba',
            'run',
            '--prefix',
            prefix,
            *command,
            MAINSTAY_WERROR='OFF',
            CMAKE_PREFIX_PATH=prefix,
        )

    run_inside('npm', 'install', '--global', '--prefix', prefix, 'chart.js@3.9.1')
    for tools in 'OFF', 'ON':
        run_inside(
            'cmake',
            '--preset',
            'conda-forge',
            '-DCMAKE_UNITY_BUILD=OFF',
            f'-DMAINSTAY_TOOLS={tools}',
        )
        run_inside('cmake', '--build', build)
    run_inside(
        'ctest',
        '--test-dir',
        build,
        '--output-on-failure',
        '--no-tests=error',
        '-j',
        os.cpu_count(),
    )
    print("The tests pass with conda-forge's current libraries and without unity mode.")


def faults():
    require_root('network namespaces')
    binaries = build_programs('namespaces')
    crash = golang.build(golang.MODULE, './crash', golang.TOOLS / 'crash')
    run(
        crash,
        '-server',
        binaries / 'mainstay',
        '-seed',
        seed_of_commit(),
        '-rounds',
        1000,
        '-members',
        3,
        '-namespaces',
        '-tls',
    )
    print('Three members lost nothing in 1,000 process, network and disk faults.')


SUITES = {
    'other_etcd': (other_etcd, 'Migrate from etcd 3.4, 3.5, 3.6 and 3.8.'),
    'clients': (clients, 'Test the Python, Node.js, Java and Rust clients (needs cargo).'),
    'apiserver': (apiserver, 'Inject faults while a real kube-apiserver writes (needs root).'),
    'accidents': (accidents, 'Cause and undo common accidents on a real control plane.'),
    'faults': (faults, 'Inject 1,000 process, network and disk faults (needs root).'),
    'scorecard': (scorecard, 'Run every part of the scorecard, and change no page (needs root).'),
    'seaweedfs': (seaweedfs, 'Run the backup tests against SeaweedFS.'),
    'packages': (packages, 'Build and test all artifacts for amd64 and arm64 (needs root).'),
    'packages_quick': (
        packages_quick,
        'Build the amd64 artifacts, and start the package and the image (needs root).',
    ),
    'reproducible': (reproducible, 'Build the release again, and compare it with build/package.'),
    'shipped': (shipped, 'Run the integration tests against the static binaries.'),
    'old_glibc': (
        lambda: other_host('optimized'),
        'Run the static binaries on a host with glibc 2.28 (needs root).',
    ),
    'arm64': (lambda: other_host('arm64'), 'Run the arm64 binaries under qemu (needs root).'),
    'readme': (readme_walk, 'Follow the README from "Use it" to its end (needs root).'),
    'debian12': (
        lambda: follow_readme(12),
        "Run the README's commands in a bare Debian 12 (needs root).",
    ),
    'debian13': (
        lambda: follow_readme(13),
        "Run the README's commands in a bare Debian 13 (needs root).",
    ),
    'conda_forge': (
        conda_forge,
        "Build and test with conda-forge's libraries, without unity mode.",
    ),
    'workflow': (workflow, 'Check the GitHub workflow with actionlint.'),
}

if __name__ == '__main__':
    listing = ''.join(f'\n  {name:<16}{summary}' for name, (_, summary) in SUITES.items())
    parser = argparse.ArgumentParser(
        prog='tools/dev suite',
        description=__doc__,
        epilog=f'suites:{listing}',
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument('name', metavar='NAME', choices=SUITES)
    args = parser.parse_args()
    suite, _ = SUITES[args.name]
    exit_on_sigterm()
    os.environ['CI'] = 'true'  # A test that lacks a tool then fails instead of being skipped.
    suite()
