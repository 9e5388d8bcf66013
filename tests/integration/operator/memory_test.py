"""Usage: memory_test.py BIN_DIR [--puts=N] [--no-rss] [-k PART_OF_A_NAME]

Tests that clients that stop reading cannot push a member's memory beyond its documented budgets.
--puts sets the number of small puts that run while a reader is stalled. --no-rss skips the checks
of resident memory, which sanitizers inflate.
"""

import argparse
import pathlib
import re
import sys

from tests.harness import FastTestCase, check_output, encode, http2, main, wait_until
from tests.harness.protobuf import field

parser = argparse.ArgumentParser()
parser.add_argument('--puts', type=int, default=12000)
parser.add_argument('--no-rss', action='store_true')
OPTIONS, sys.argv[1:] = parser.parse_known_args()

MIB = 1 << 20


LARGE_KEYS = field(1, b'large') + field(2, b'largf')
SORTED_BY_MOD = bytes([5 << 3, 2, 6 << 3, 3])
# The kinds of large reads, each with its gRPC method and encoded request. The server builds their
# responses in chunks.
LARGE_READS = {
    'range': ('Range', LARGE_KEYS),
    'sorted range': ('Range', LARGE_KEYS + SORTED_BY_MOD),
    'stream': ('RangeStream', LARGE_KEYS),
    'read-only txn': ('Txn', field(2, field(1, LARGE_KEYS))),
    'write txn': ('Txn', field(2, field(2, field(1, b'written'))) + field(2, field(1, LARGE_KEYS))),
}


class StalledCall:
    """A gRPC call whose client accepts only the first 65,535 bytes of the response."""

    def __init__(self, member, method, request):
        self.socket, self.input = member.send_raw(
            http2.HANDSHAKE + http2.grpc_call(1, f'/etcdserverpb.KV/{method}', request)
        )
        self.body = bytearray()
        while len(self.body) < 65535:
            assert self.receive() is None, 'the call has ended'

    def receive(self):
        """Reads one frame. Returns 'reset' or 'trailers' if it ends the call."""
        kind, flags, _, payload = http2.read_frame(self.input)
        if kind == http2.DATA:
            self.body += payload
        if kind == http2.RST_STREAM:
            return 'reset'
        if kind == http2.HEADERS and flags & http2.END_STREAM:
            return 'trailers'
        return None

    def read_rest(self):
        """Reads the rest of the response. Returns 'reset' or 'trailers', depending on how the call
        ends.
        """
        for stream in 0, 1:
            self.socket.sendall(
                http2.frame(http2.WINDOW_UPDATE, 0, stream, (1 << 30).to_bytes(4, 'big'))
            )
        while not (end := self.receive()):
            pass
        return end


def revision(member):
    return int(member.call('maintenance/status', {})['header']['revision'])


def load(member, work, prefix, keys, value_bytes):
    """Returns the command line of the load generator."""
    return [
        'load',
        f'--port={member.port}',
        f'--work={work}',
        f'--prefix={prefix}',
        f'--keys={keys}',
        f'--value-bytes={value_bytes}',
        '--connections=1',
        '--streams=1',
    ]


def peak_resident_bytes(member):
    status = pathlib.Path(f'/proc/{member.process.pid}/status').read_text()
    return int(re.search(r'VmHWM:\s*(\d+) kB', status)[1]) << 10


class MemoryTest(FastTestCase):
    # Use more than 64 keys, so that the server streams the response and a client can stall it. With
    # 64 keys or fewer, the server may build the whole response at once.
    VALUES, VALUE_BYTES = 80, 30000

    def member_with_large_keys(self, *flags):
        member = self.member(*flags)
        self.fill(member, 'large', self.VALUES, self.VALUE_BYTES)
        return member

    def fill(self, member, prefix, keys, value_bytes):
        check_output(*load(member, 'fill', prefix, keys, value_bytes))

    def put_one_at_a_time(self, member, prefix, keys, puts):
        """Makes at least `puts` puts, one after the other. This uses the most memory, because each
        put is then a batch of its own and copies all index nodes from the root to its key.
        """
        end = revision(member) + puts
        writer = member.cluster.spawn(
            *load(member, 'put', prefix, keys, 16), '--order=sequential', '--seconds=100000'
        )
        while (seen := revision(member)) < end:
            wait_until(lambda: revision(member) >= min(end, seen + 1000), member.log)
        writer.kill()

    def assert_complete(self, call):
        self.assertEqual(call.read_rest(), 'trailers')
        self.assertGreaterEqual(len(call.body), self.VALUES * self.VALUE_BYTES)

    def test_memory_stays_within_its_budget_while_a_reader_is_stalled(self):
        member = self.member_with_large_keys()
        stalled = StalledCall(member, *LARGE_READS['range'])
        before = peak_resident_bytes(member)
        self.put_one_at_a_time(member, 'small/', OPTIONS.puts, OPTIONS.puts)
        # Compute the documented memory budget: 150 MB for the process, plus the key length and 55
        # bytes for each key, plus 4 MiB for slow readers.
        for_keys = OPTIONS.puts * (len('small/000000000000') + 55)
        budget, peak = 150e6 + for_keys + 4 * MIB, peak_resident_bytes(member)
        print(
            f'\n{OPTIONS.puts} puts: {before / 1e6:.0f} MB before, '
            f'{peak / 1e6:.0f} MB at the peak, budget {budget / 1e6:.0f} MB'
        )
        if not OPTIONS.no_rss:
            self.assertLessEqual(peak, budget)
            # Also limit the growth during the puts. A short run leaves the caches mostly empty, so
            # a leak could still fit within the total budget.
            self.assertLessEqual(peak - before, 12e6 + 400 * OPTIONS.puts)
        self.assertEqual(member.metric('mainstay_readers_waiting'), 1)
        self.assert_complete(stalled)

    def test_no_kind_of_stalled_read_keeps_replaced_index_nodes_alive(self):
        member = self.member_with_large_keys()
        calls = [StalledCall(member, *read) for read in LARGE_READS.values()]
        # Overwrite one 50 KB key 200 times. The key index is copy-on-write, so each put leaves an
        # outdated 50 KB copy of the key. The stalled readers must not keep all those copies in
        # memory.
        self.put_one_at_a_time(member, 'k' * 50000, 1, 200)
        member.call('kv/deleterange', {'key': encode('large'), 'range_end': encode('largf')})
        self.assertEqual(member.metric('mainstay_readers_waiting'), len(calls))
        wait_until(
            lambda: member.metric('mainstay_readers_retained_bytes') <= 4 * MIB, member.metrics
        )
        for call in calls:
            self.assert_complete(call)

    def test_stalled_readers_are_canceled_before_they_delay_compaction_enough_to_exhaust_the_quota(
        self,
    ):
        member = self.member_with_large_keys(f'--quota-backend-bytes={24 * MIB}')
        calls = [StalledCall(member, *read) for read in LARGE_READS.values()]
        for _ in range(12):
            self.fill(member, 'one', 1, MIB)
            member.call('kv/compaction', {'revision': revision(member)})
            # Wait until the compactions have shrunk the store. A compaction cannot delete revisions
            # that a stalled reader still needs. The server cancels such readers once the store has
            # grown by an eighth of the quota.
            wait_until(
                lambda: int(member.call('maintenance/status', {})['dbSizeInUse']) < 12 * MIB,
                member.log,
            )
        self.assertEqual(
            member.wait_for_entry('canceled reads that delayed a compaction for too long')['reads'],
            len(calls),
        )
        self.assertEqual(
            [call.read_rest() for call in calls], ['reset', 'reset', 'trailers', 'reset', 'reset']
        )
        self.assertIn(
            'delayed a compaction',
            member.wait_for_entry('ended a call because its client reads too slowly')['reason'],
        )
        # The metric counts the stalled calls that the server aborted, which is all of them except
        # RangeStream. That call needs no abort, because it fails by itself with the "compacted"
        # error, as in etcd.
        self.assertEqual(member.metric('mainstay_readers_ended_total'), len(calls) - 1)

    def test_previous_values_queued_after_an_unread_range_count_toward_the_client_budget(self):
        member = self.member_with_large_keys()
        member.put({'old': 'v' * (3 * MIB // 2 - 1000)})
        delete_with_prev_kv = field(1, b'old') + bytes([3 << 3, 1])
        StalledCall(
            member, 'Txn', field(2, field(1, LARGE_KEYS)) + field(2, field(3, delete_with_prev_kv))
        )
        wait_until(
            lambda: member.metric('mainstay_network_memory_bytes') > 3 * MIB // 2,
            lambda: 'they are not counted',
        )

    def test_budgets_follow_the_memory_unless_a_flag_sets_them(self):
        for flags, client_mib in ([], 64), ([f'--max-client-memory-bytes={100 * MIB}'], 100):
            member = self.member(f'--memory-limit-bytes={256 * MIB}', *flags)
            self.assertEqual(member.metric('mainstay_memory_limit_bytes'), 256 * MIB)
            self.assertEqual(
                member.metric('mainstay_network_memory_limit_bytes{port="client"}'),
                client_mib * MIB,
            )

    def test_requests_and_json_responses_beyond_the_client_budget_succeed(self):
        member = self.member(f'--memory-limit-bytes={128 * MIB}')
        check_output(*load(member, 'fill', 'large', 40, 500000)[:-1], '--streams=40')
        found = member.call(
            'kv/range', {'key': encode('large'), 'range_end': encode('largf'), 'limit': 39}
        )
        self.assertEqual(len(found['kvs']), 39)
        self.assertIs(found['more'], True)
        self.assertEqual(found['count'], '40')
        self.assertEqual(member.metric('mainstay_network_memory_refusals_total'), 0)

    def test_client_that_stops_sending_large_requests_does_not_block_others(self):
        member = self.member(f'--memory-limit-bytes={128 * MIB}')
        for _ in range(200):
            member.send_raw(
                http2.HANDSHAKE
                + http2.grpc_headers(1, '/etcdserverpb.KV/Put')
                + http2.frame(http2.DATA, 0, 1, (2 * MIB).to_bytes(5, 'big'))
            )
        wait_until(lambda: member.metric('mainstay_network_memory_waiting') > 150, member.log)
        self.fill(member, 'large', 1, MIB)
        member.put({'json': 'v' * (MIB // 2)})
        self.assertGreater(member.metric('mainstay_network_memory_waiting'), 0)


if __name__ == '__main__':
    main()
