"""Overwrites one key with 1 MB values and compacts regularly.

Fails if a data directory exceeds the documented disk usage, either at its peak or at the end.
TMPDIR selects the disk.
"""

import argparse
import concurrent.futures
import contextlib
import os
import socket
import sys
import time

from tests.harness import TIMEOUT_S, Cluster, set_bin_dir, wait_until
from tests.harness.http2 import (
    DATA,
    END_STREAM,
    HANDSHAKE,
    HEADERS,
    RST_STREAM,
    SETTINGS,
    WINDOW_UPDATE,
    frame,
    grpc_headers,
    read_frame,
)

# The number of members, and how many of them are down.
CLUSTERS = {
    'one': (1, 0),
    'three': (3, 0),
    'follower-down': (3, 1),
}
PUT = b'\x0a\x03key\x12\xc0\x84\x3d' + os.urandom(1_000_000)  # A serialized PutRequest.


def put(member):
    """Sends PUT by gRPC, because the JSON gateway is too slow. Returns whether it succeeded."""
    with (
        socket.create_connection(('127.0.0.1', member.port), TIMEOUT_S) as out,
        out.makefile('rb') as incoming,
    ):
        out.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        out.sendall(HANDSHAKE + grpc_headers(1, '/etcdserverpb.KV/Put'))
        body = memoryview(b'\0' + len(PUT).to_bytes(4, 'big') + PUT)
        windows = [65535, 65535]  # The flow-control windows of the connection and of the stream.
        while True:
            while body and (size := min(16384, *windows)) > 0:
                chunk, body = body[:size], body[size:]
                out.sendall(frame(DATA, 0 if body else END_STREAM, 1, chunk))
                windows = [window - len(chunk) for window in windows]
            kind, flags, stream, payload = read_frame(incoming)
            if kind == WINDOW_UPDATE:
                windows[stream] += int.from_bytes(payload, 'big')
            elif kind == SETTINGS and not flags:
                settings = {
                    payload[at + 1]: int.from_bytes(payload[at + 2 : at + 6], 'big')
                    for at in range(0, len(payload), 6)
                }
                windows[1] += settings.get(4, 65535) - 65535
                out.sendall(frame(SETTINGS, 1, 0, b''))
            elif kind in (DATA, RST_STREAM) or (kind == HEADERS and flags & END_STREAM):
                return kind == DATA


def documented_bytes(db_size_in_use):
    return 1.77 * db_size_in_use + 0.5e9


def disk_bytes(member):
    total = 0
    for directory, _, names in os.walk(member.dir):
        for name in names:
            with contextlib.suppress(FileNotFoundError):  # The member has just deleted the file.
                total += os.stat(os.path.join(directory, name)).st_blocks * 512
    return total


def status(member):
    return member.call('maintenance/status', {})


def wait_until_shrunk(member, revision):
    """Waits until the member has reached `revision` and uses at most the documented disk space."""
    wait_until(lambda: status(member)['header']['revision'] == revision, member.log)
    wait_until(
        lambda: disk_bytes(member) <= documented_bytes(int(status(member)['dbSizeInUse'])),
        lambda: f'{member.name} still uses {disk_bytes(member) / 1e6:.0f} MB',
    )


def run(name, args):
    """Returns whether the peak stayed within the limit."""
    size, down = CLUSTERS[name]
    with Cluster(size) as cluster:
        members = cluster.start()
        leader, stopped = members[0], members[size - down :]
        for member in stopped:
            member.kill()
        peak = in_use = 0
        began = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(args.clients) as clients:
            for done in range(0, args.puts, args.compact_every):
                count = min(args.compact_every, args.puts - done)
                for _ in clients.map(
                    lambda _: wait_until(lambda: put(leader), leader.log), range(count)
                ):
                    peak = max(peak, *map(disk_bytes, members))
                now = status(leader)
                in_use = max(in_use, int(now['dbSizeInUse']))
                leader.call(
                    'kv/compaction', {'revision': now['header']['revision'], 'physical': True}
                )
        rate = args.puts / (time.monotonic() - began)
        for member in stopped:
            member.start()
        revision = status(leader)['header']['revision']
        for member in members:
            wait_until_shrunk(member, revision)
        limit = documented_bytes(in_use)
        print(
            f'{name}: {rate:.0f} puts/s; peak {peak / 1e6:.0f} MB of {limit / 1e6:.0f} MB allowed; '
            f'at the end {max(map(disk_bytes, members)) / 1e6:.0f} MB',
            flush=True,
        )
        return peak <= limit


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('bin_dir')
    parser.add_argument('--puts', type=int, default=10_000)
    parser.add_argument('--compact-every', type=int, default=100, metavar='PUTS')
    parser.add_argument('--clients', type=int, default=4)
    parser.add_argument('--clusters', nargs='+', choices=CLUSTERS, default=list(CLUSTERS))
    parser.add_argument(
        '--ignore-peak', action='store_true', help='check only the disk use at the end'
    )
    args = parser.parse_args()
    set_bin_dir(args.bin_dir)
    within = [run(name, args) for name in args.clusters]
    if not all(within) and not args.ignore_peak:
        sys.exit('the peak exceeded the documented disk use')


if __name__ == '__main__':
    main()
