"""A DNS server on the loopback interface that answers from a list of records."""

import contextlib
import socketserver
import struct
import threading

A, PTR, SRV = 1, 12, 33


def dns_name(name):
    return b''.join(bytes([len(label)]) + label.encode() for label in name.split('.')) + b'\0'


@contextlib.contextmanager
def dns_server(records, port=0):
    """Runs the server and yields its port. `records` has the name, type and data of each record."""

    def respond(request, client, _):
        query, connection = request
        end = query.index(0, 12) + 1
        named = [
            (kind, data) for name, kind, data in records if dns_name(name) == query[12:end].lower()
        ]
        found = [
            struct.pack('>3HIH', 0xC00C, kind, 1, 1, len(data)) + data
            for kind, data in named
            if kind == query[end + 1]
        ]
        head = query[:2] + struct.pack('>5H', 0x8580 if named else 0x8583, 1, len(found), 0, 0)
        connection.sendto(head + query[12 : end + 4] + b''.join(found), client)

    with socketserver.UDPServer(('127.0.0.1', port), respond) as server:
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()
