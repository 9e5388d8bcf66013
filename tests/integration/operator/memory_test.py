#!/usr/bin/env python3
"""Clients that stop reading cannot make a member's memory grow beyond its budgets (docs/operations.md, "Slow readers").

    memory_test.py BIN_DIR [--puts=N] [--no-rss] [-k PART_OF_A_NAME]

--puts is the number of small puts beside the stalled reader. --no-rss is for sanitizers, which inflate the resident memory.
"""
import argparse
import pathlib
import re
import socket
import subprocess
import sys
import unittest

from harness import BIN, TIMEOUT_S, OperatorTest, await_line, encode, until

parser = argparse.ArgumentParser()
parser.add_argument('--puts', type=int, default=12000)
parser.add_argument('--no-rss', action='store_true')
OPTIONS, sys.argv[1:] = parser.parse_known_args()

MIB = 1 << 20
DATA, HEADERS, RST_STREAM, SETTINGS, WINDOW_UPDATE = 0, 1, 3, 4, 8


def field(number, payload):
    """Encodes a protobuf field of fewer than 128 bytes."""
    return bytes([number << 3 | 2, len(payload)]) + payload


LARGE_KEYS = field(1, b'large') + field(2, b'largf')
SORTED_BY_MOD = bytes([5 << 3, 2, 6 << 3, 3])
# The method and the request of each kind of call whose response is read from the store in pieces.
LARGE_READS = {
    'range': ('Range', LARGE_KEYS),
    'sorted range': ('Range', LARGE_KEYS + SORTED_BY_MOD),
    'stream': ('RangeStream', LARGE_KEYS),
    'read-only txn': ('Txn', field(2, field(1, LARGE_KEYS))),
    'write txn': ('Txn', field(2, field(2, field(1, b'written'))) + field(2, field(1, LARGE_KEYS))),
}


class StalledCall:
    """A gRPC call whose client takes only the first 65,535 bytes of the response."""

    def __init__(self, member, method, request):
        head = {':method': 'POST', ':scheme': 'http', ':path': f'/etcdserverpb.KV/{method}', ':authority': 'localhost',
                'content-type': 'application/grpc', 'te': 'trailers'}
        self.socket = socket.create_connection(('127.0.0.1', member.port), TIMEOUT_S)
        self.input = self.socket.makefile('rb')
        member.cluster.sockets += [self.socket, self.input]
        self.socket.sendall(b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
        self.send(SETTINGS, 0, 0, b'')
        self.send(HEADERS, 4, 1, ''.join(f'\0{chr(len(k))}{k}{chr(len(v))}{v}' for k, v in head.items()).encode())
        self.send(DATA, 1, 1, len(request).to_bytes(5, 'big') + request)
        self.body = bytearray()
        while len(self.body) < 65535:
            assert self.receive() is None, 'the call has ended'

    def send(self, kind, flags, stream, payload):
        self.socket.sendall(len(payload).to_bytes(3, 'big') + bytes([kind, flags, 0, 0, 0, stream]) + payload)

    def receive(self):
        """Reads one frame. Returns 'reset' or 'trailers' if it ends the call."""
        head = self.input.read(9)
        payload = self.input.read(int.from_bytes(head[:3], 'big'))
        if head[3] == DATA:
            self.body += payload
        return 'reset' if head[3] == RST_STREAM else 'trailers' if head[3] == HEADERS and head[4] & 1 else None

    def read_rest(self):
        """Returns how the call ends."""
        for stream in 0, 1:
            self.send(WINDOW_UPDATE, 0, stream, (1 << 30).to_bytes(4, 'big'))
        while not (end := self.receive()):
            pass
        return end


def metric(member, name):
    """Returns the sum of the series with this name."""
    values = re.findall(rf'^{name}(?:{{.*}})? (\S+)$', member.metrics(), re.MULTILINE)
    assert values, f'there is no metric {name}'
    return sum(map(float, values))


def revision(member):
    return int(member.call('maintenance/status', {})['header']['revision'])


def load(member, work, prefix, keys, value_bytes):
    """Returns the command line of the load generator."""
    return [BIN / 'load', f'--port={member.port}', f'--work={work}', f'--prefix={prefix}', f'--keys={keys}',
            f'--value-bytes={value_bytes}', '--connections=1', '--streams=1']


def peak_resident_bytes(member):
    return int(re.search(r'VmHWM:\s*(\d+) kB', pathlib.Path(f'/proc/{member.process.pid}/status').read_text())[1]) << 10


class MemoryTest(OperatorTest):
    VALUES, VALUE_BYTES = 80, 30000  # A range of up to 64 cached keys would be answered at once.

    def member_with_large_keys(self, *flags):
        member = self.member(*flags)
        self.fill(member, 'large', self.VALUES, self.VALUE_BYTES)
        return member

    def fill(self, member, prefix, keys, value_bytes):
        subprocess.run(load(member, 'fill', prefix, keys, value_bytes), check=True, capture_output=True, timeout=TIMEOUT_S)

    def put_one_at_a_time(self, member, prefix, keys, puts):
        """Makes at least so many puts. One at a time is the worst case, because each then copies a whole path of the index."""
        end = revision(member) + puts
        command = load(member, 'put', prefix, keys, 16) + ['--fill=0', '--order=sequential', '--seconds=100000']
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as writer:
            try:
                while (seen := revision(member)) < end:
                    until(lambda: revision(member) >= min(end, seen + 1000), member.log)
            finally:
                writer.kill()

    def assert_complete(self, call):
        self.assertEqual(call.read_rest(), 'trailers')
        self.assertGreaterEqual(len(call.body), self.VALUES * self.VALUE_BYTES)

    def test_memory_stays_within_its_budget_beside_a_stalled_reader(self):
        member = self.member_with_large_keys()
        stalled = StalledCall(member, *LARGE_READS['range'])
        before = peak_resident_bytes(member)
        self.put_one_at_a_time(member, 'small/', OPTIONS.puts, OPTIONS.puts)
        # The table "Memory and disk": 150 MB for the process, each key's length and 55 bytes, and 4 MiB for readers.
        for_keys = OPTIONS.puts * (len('small/000000000000') + 55)
        budget, peak = 150e6 + for_keys + 4 * MIB, peak_resident_bytes(member)
        print(f'\n{OPTIONS.puts} puts: {before / 1e6:.0f} MB before, {peak / 1e6:.0f} MB at the peak, budget {budget / 1e6:.0f} MB')
        if not OPTIONS.no_rss:
            self.assertLessEqual(peak, budget)
            # A short run does not fill the caches, so the budget alone would hide a leak.
            self.assertLessEqual(peak - before, 12e6 + 400 * OPTIONS.puts)
        self.assertEqual(metric(member, 'mainstay_readers_waiting'), 1)
        self.assert_complete(stalled)

    def test_no_kind_of_stalled_read_keeps_replaced_index_nodes_alive(self):
        member = self.member_with_large_keys()
        calls = [StalledCall(member, *read) for read in LARGE_READS.values()]
        self.put_one_at_a_time(member, 'k' * 50000, 1, 200)  # Each put replaces an index entry of 50 KB.
        member.call('kv/deleterange', {'key': encode('large'), 'range_end': encode('largf')})
        self.assertEqual(metric(member, 'mainstay_readers_waiting'), len(calls))
        until(lambda: metric(member, 'mainstay_readers_retained_bytes') <= 4 * MIB, member.metrics)
        for call in calls:
            self.assert_complete(call)

    def test_stalled_readers_are_ended_before_the_compaction_that_they_delay_exhausts_the_quota(self):
        member = self.member_with_large_keys(f'--quota-backend-bytes={24 * MIB}')
        calls = [StalledCall(member, *read) for read in LARGE_READS.values()]
        for _ in range(12):
            self.fill(member, 'one', 1, MIB)
            member.call('kv/compaction', {'revision': revision(member)})
            # The removal runs in the background. It may lag by the budget, which is an eighth of the quota.
            until(lambda: int(member.call('maintenance/status', {})['dbSizeInUse']) < 12 * MIB, member.log)
        self.assertEqual(await_line(member, 'canceled reads that delayed a compaction for too long')['reads'], len(calls))
        self.assertEqual([call.read_rest() for call in calls], ['reset', 'reset', 'trailers', 'reset', 'reset'])
        self.assertIn('delayed a compaction', await_line(member, 'ended a call whose client hardly reads')['reason'])
        # RangeStream ends as compacted by itself, as in etcd.
        self.assertEqual(metric(member, 'mainstay_readers_ended_total'), len(calls) - 1)

    def test_previous_values_behind_an_unread_range_count_in_the_client_budget(self):
        member = self.member_with_large_keys()
        self.fill(member, 'old', 8, MIB)
        delete_with_prev_kv = field(1, b'old') + field(2, b'ole') + bytes([3 << 3, 1])
        StalledCall(member, 'Txn', field(2, field(1, LARGE_KEYS)) + field(2, field(3, delete_with_prev_kv)))
        until(lambda: metric(member, 'mainstay_network_memory_bytes') > 8 * MIB, lambda: 'they are not counted')


if __name__ == '__main__':
    unittest.main()
