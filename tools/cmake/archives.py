"""Helps link_static and link_tool to put static libraries in place of shared ones."""

import re
import subprocess
from pathlib import Path


def archive_beside(word: str) -> Path | None:
    """Returns where the static library would be, if `word` is the path of a shared library."""
    shared = re.fullmatch(r'(.*/lib[^/]*)\.so[.\d]*', word)
    return Path(f'{shared[1]}.a') if shared else None


def prepared(archive: Path, objcopy: str, scratch: Path) -> Path:
    """Returns the file to link for `archive`. For gRPC, that is a changed copy in `scratch`."""
    if archive.name != 'libgrpc.a':
        return archive
    copy = scratch / archive.name
    # src/client/tls_offer.cc explains this.
    rename = 'SSL_new=MainstayNewGrpcConnection'
    subprocess.run([objcopy, '--redefine-sym', rename, archive, copy], check=True)
    return copy
