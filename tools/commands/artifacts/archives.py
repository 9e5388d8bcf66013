"""Writes the archive of the programs and the archive of their debug symbols."""

import re
import shutil

from .build import OUT, PROGRAMS, pack
from .sbom import write_sbom_and_licenses
from .shell import ROOT, run_or_exit


def write_archive(build):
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
    """Writes an archive with the symbols of the static and the dynamic binaries.

    A debugger finds them by build ID.
    """
    binaries = [
        build.directory / directory / program
        for directory in ('bin', 'static/bin')
        for program in PROGRAMS
    ]
    for binary in binaries:
        notes = run_or_exit('env', 'LC_ALL=C', 'readelf', '--notes', binary)
        (build_id,) = re.findall(r'Build ID: (\w+)', notes)
        symbols = build.work / f'debug/.build-id/{build_id[:2]}/{build_id[2:]}.debug'
        symbols.parent.mkdir(parents=True, exist_ok=True)
        run_or_exit(build.cache['CMAKE_OBJCOPY'], '--only-keep-debug', binary, symbols)
        symbols.chmod(0o644)
    pack(OUT / f'mainstay-{build.version}-debug-{build.arch}.tar.gz', build.work, 'debug')
