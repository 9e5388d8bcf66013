"""Helps link_static and link_tool to put static libraries in place of shared ones."""

import re
import subprocess
from pathlib import Path

# The functions of OpenSSL that gRPC calls, and those that it calls instead. tls_offer.cc and
# grpc_pem.cc in src/client define and explain them.
GRPC_RENAMES = {
    'SSL_new': 'MainstayNewGrpcConnection',
    'PEM_read_bio_X509': 'MainstayReadCertificate',
    'PEM_read_bio_X509_AUX': 'MainstayReadTrustedCertificate',
    'PEM_read_bio_PrivateKey': 'MainstayReadKey',
}


def archive_beside(word: str) -> Path | None:
    """Returns where the static library would be, if `word` is the path of a shared library."""
    shared = re.fullmatch(r'(.*/lib[^/]*)\.so[.\d]*', word)
    return Path(f'{shared[1]}.a') if shared else None


def prepared(archive: Path, objcopy: str, scratch: Path) -> Path:
    """Returns the file to link for `archive`. For gRPC, that is a changed copy in `scratch`."""
    if archive.name != 'libgrpc.a':
        return archive
    copy = scratch / archive.name
    renames = [f'--redefine-sym={old}={new}' for old, new in GRPC_RENAMES.items()]
    subprocess.run([objcopy, *renames, archive, copy], check=True)
    return copy
