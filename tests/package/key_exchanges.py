"""Finds out which TLS key exchanges a server accepts, and which a client offers.

The functions speak only the first messages of TLS 1.3, so they need no library that has the groups.
"""

import io
import os
import socket

from tests.harness import TIMEOUT_S

# The groups that OpenSSL 3.5 or Go knows for TLS 1.3, by their numbers in IANA's registry.
GROUPS = {
    0x0017: 'P-256',
    0x0018: 'P-384',
    0x0019: 'P-521',
    0x001D: 'X25519',
    0x001E: 'X448',
    0x0100: 'ffdhe2048',
    0x0101: 'ffdhe3072',
    0x0201: 'MLKEM768',
    0x11EB: 'SecP256r1MLKEM768',
    0x11EC: 'X25519MLKEM768',
    0x11ED: 'SecP384r1MLKEM1024',
}
HANDSHAKE_RECORD = 22
SUPPORTED_GROUPS, SIGNATURE_ALGORITHMS, SUPPORTED_VERSIONS, KEY_SHARE = 10, 13, 43, 51


def _vector(length_bytes, data):
    return len(data).to_bytes(length_bytes) + data


def _read_vector(stream, length_bytes):
    return stream.read(int.from_bytes(stream.read(length_bytes)))


def _client_hello(groups):
    """Returns a ClientHello without a key share, so that the server must name its choice."""
    extensions = {
        SUPPORTED_VERSIONS: _vector(1, b'\3\4'),
        SUPPORTED_GROUPS: _vector(2, b''.join(group.to_bytes(2) for group in groups)),
        SIGNATURE_ALGORITHMS: _vector(2, b'\6\3'),  # ECDSA with P-521, as --auto-tls needs.
        KEY_SHARE: _vector(2, b''),
    }
    encoded = b''.join(kind.to_bytes(2) + _vector(2, data) for kind, data in extensions.items())
    session, suites, compression = _vector(1, b''), _vector(2, b'\x13\1'), _vector(1, b'\0')
    hello = b'\3\3' + os.urandom(32) + session + suites + compression + _vector(2, encoded)
    return bytes([HANDSHAKE_RECORD]) + b'\3\1' + _vector(2, b'\1' + _vector(3, hello))


def _read_extensions(connection, from_client):
    """Reads a hello, and returns {type of an extension: data}. Returns None after an alert."""
    with connection.makefile('rb') as records:
        if records.read(3)[0] != HANDSHAKE_RECORD:
            return None
        hello = io.BytesIO(_read_vector(records, 2))
    hello.read(4 + 2 + 32)  # The message's header, the version and the random bytes.
    _read_vector(hello, 1)  # The session ID.
    # A client sends lists of cipher suites and compression methods, and a server one of each.
    (_read_vector(hello, 2), _read_vector(hello, 1)) if from_client else hello.read(3)
    encoded, extensions = io.BytesIO(_read_vector(hello, 2)), {}
    while kind := encoded.read(2):
        extensions[int.from_bytes(kind)] = _read_vector(encoded, 2)
    return extensions


def choice_of_server(port, groups=tuple(GROUPS)):
    """Returns the name of the group that the server on `port` chooses among `groups`, or None."""
    with socket.create_connection(('127.0.0.1', port), TIMEOUT_S) as connection:
        connection.sendall(_client_hello(groups))
        extensions = _read_extensions(connection, from_client=False)
    return extensions and GROUPS[int.from_bytes(extensions[KEY_SHARE])]


def accepted_by_server(port):
    """Returns the set of the names of all groups that the server on `port` accepts."""
    return {choice_of_server(port, [group]) for group in GROUPS} - {None}


def offered_by_client(listener):
    """Accepts a connection, and returns the names of the client's groups in its order."""
    listener.settimeout(TIMEOUT_S)
    connection, _ = listener.accept()
    with connection:
        connection.settimeout(TIMEOUT_S)
        encoded = _read_extensions(connection, from_client=True)[SUPPORTED_GROUPS][2:]
    numbers = (int.from_bytes(encoded[at : at + 2]) for at in range(0, len(encoded), 2))
    return [GROUPS.get(number, hex(number)) for number in numbers]
