"""Writes the two archives of the programs, that of their debug symbols, and that of the chart."""

import re
import shutil

from .build import OUT, PROGRAMS, pack, write_file
from .sbom import write_sbom_and_licenses
from .shell import ROOT, run_or_exit


def write_archives(build):
    """Writes Mainstay's own archive, and the one that stands in for etcd's."""
    _write_own_archive(build)
    _write_etcd_archive(build)


def _write_own_archive(build):
    """Writes an archive to unpack into /usr/local. No file in it has the name of one of etcd's."""
    root = build.work / f'mainstay-{build.version}-linux-{build.arch}'
    archive = OUT / f'{root.name}.tar.gz'
    shutil.copytree(build.work / 'static', root / 'bin')
    for directory in 'share', 'lib/sysusers.d':
        shutil.copytree(build.installed / directory, root / directory)
    for unit in build.installed.glob('lib/systemd/system/*'):
        text = unit.read_text().replace('/usr/', '/usr/local/')
        write_file(root / unit.relative_to(build.installed), text)
    write_sbom_and_licenses(build, archive.name, root / 'share/doc/mainstay')
    pack(archive, root.parent, root.name)


def _write_etcd_archive(build):
    """Writes the static binaries to an archive that has the layout of etcd's (decision D172)."""
    root = build.work / f'etcd-v{build.etcd_version}-linux-{build.arch}'
    archive = OUT / f'etcd-v{build.long_version}-linux-{build.arch}.tar.gz'
    build.copy_static_programs(root)
    shutil.copytree(build.installed / 'share/doc/mainstay', root / 'Documentation')
    shutil.copytree(build.installed / 'share', root / 'share', ignore=shutil.ignore_patterns('doc'))
    (root / 'README.md').write_text(
        (ROOT / 'README.md').read_text().replace('](docs/', '](Documentation/')
    )
    write_sbom_and_licenses(build, archive.name, root)
    pack(archive, root.parent, root.name)


def write_debug_symbols(build):
    """Writes an archive with the symbols of the binaries. A debugger finds them by build ID."""
    for program in PROGRAMS:
        binary = build.directory / 'static/bin' / program
        notes = run_or_exit('env', 'LC_ALL=C', 'readelf', '--notes', binary)
        (build_id,) = re.findall(r'Build ID: (\w+)', notes)
        symbols = build.work / f'debug/.build-id/{build_id[:2]}/{build_id[2:]}.debug'
        symbols.parent.mkdir(parents=True, exist_ok=True)
        run_or_exit(build.cache['CMAKE_OBJCOPY'], '--only-keep-debug', binary, symbols)
        symbols.chmod(0o644)
    pack(OUT / f'mainstay-{build.version}-debug-{build.arch}.tar.gz', build.work, 'debug')


def write_chart(build):
    """Writes the Helm chart to an archive, as `helm package` does, but with reproducible bytes."""
    copy = shutil.copytree(ROOT / 'deploy/helm/mainstay', build.work / 'chart/mainstay')
    pack(OUT / f'mainstay-{build.version}.tgz', copy.parent, copy.name)
