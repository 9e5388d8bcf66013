"""Tests the spans that a member exports, with a collector that speaks just enough gRPC and OTLP."""

import collections
import socket
import socketserver
import tempfile
import threading

from tests.harness import FastTestCase, encode, http2, main, wait_until
from tests.harness.protobuf import decode
from tests.harness.servers import Background

TRACE, PARENT = '0af7651916cd43dd8448eb211c80319c', 'b7ad6b7169203331'
TRACE_ALL = '--distributed-tracing-sampling-rate=1000000'
UNAVAILABLE, INVALID_ARGUMENT = 14, 3

Span = collections.namedtuple(
    'Span', 'trace id parent state name kind began ended attributes events status'
)


def attributes_of(key_values):
    types = {1: bytes.decode, 2: bool, 3: lambda number: number - (number >> 63 << 64)}
    return {
        pair[1][0].decode(): types[kind](value)
        for pair in map(decode, key_values)
        for kind, (value,) in decode(pair[2][0]).items()
    }


def span_of(message):
    span = decode(message)
    return Span(
        trace=span[1][0].hex(),
        id=span[2][0].hex(),
        parent=span[4][0].hex(),
        state=span[3][0].decode(),
        name=span[5][0].decode(),
        kind=span[6][0],
        began=span[7][0],
        ended=span[8][0],
        attributes=attributes_of(span[9]),
        events=[decode(event)[2][0].decode() for event in span[11]],
        status=[dict(decode(status)) for status in span[15]],
    )


class ExportHandler(socketserver.StreamRequestHandler):
    def handle(self):
        collector, body, flags = self.server, b'', 0
        collector.awake.wait()
        assert self.rfile.read(len(http2.PREFACE)) == http2.PREFACE
        self.wfile.write(http2.frame(http2.SETTINGS, 0, 0))
        while not flags & http2.END_STREAM:
            kind, flags, stream, payload = http2.read_frame(self.rfile)
            if kind != http2.DATA:
                flags = 0
            elif payload:
                body += payload
                increment = len(payload).to_bytes(4, 'big')
                self.wfile.write(
                    http2.frame(http2.WINDOW_UPDATE, 0, 0, increment)
                    + http2.frame(http2.WINDOW_UPDATE, 0, stream, increment)
                )
        code = collector.errors.pop(0) if collector.errors else 0
        if code == 0:
            collector.accept(body[5:])
        self.wfile.write(http2.grpc_response(stream, code))
        # Closing first could reset the connection before the member has read the response.
        self.rfile.read()


class Collector(Background, socketserver.TCPServer):
    """Collects spans. It responds only while `awake` is set, and fails the next exports with the
    codes in `errors`.
    """

    def __init__(self, path=None):
        self.address_family = socket.AF_UNIX if path else socket.AF_INET
        super().__init__(path or ('127.0.0.1', 0), ExportHandler)
        self.address = f'unix://{path}' if path else '%s:%d' % self.server_address
        self.awake = threading.Event()
        self.errors = []
        self.spans = {}
        self.resource = None
        self.received = b''
        self.awake.set()
        self.start()

    def accept(self, request):
        resource_spans = decode(decode(request)[1][0])
        self.resource = attributes_of(decode(resource_spans[1][0])[1])
        self.spans = self.spans | {
            span.id: span for span in map(span_of, decode(resource_spans[2][0])[2])
        }
        self.received += request

    def named(self, name):
        return [span for span in self.spans.values() if span.name == name]

    def close(self):
        self.awake.set()
        super().close()


def spans_metric(member, what):
    return member.metric(f'mainstay_trace_spans_{what}_total')


class TracingTest(FastTestCase):
    def start(self, *flags, path=None, **environment):
        self.collector = Collector(path)
        self.addCleanup(self.collector.close)
        (member,) = self.cluster(1).members
        member.environment = environment
        member.start(
            '--enable-distributed-tracing',
            f'--distributed-tracing-address={self.collector.address}',
            *flags,
        )
        return member

    def test_spans_have_the_names_and_attributes_of_etcd_and_no_values(self):
        member = self.start(
            TRACE_ALL,
            '--distributed-tracing-instance-id=one',
            OTEL_RESOURCE_ATTRIBUTES='zone = a+b%2Cc,service.name=overridden',
        )
        lease = int(member.call('lease/grant', {'TTL': 600})['ID'])
        member.put({'a': 'the secret'})
        member.call('kv/range', {'key': encode('a'), 'range_end': '//8=', 'limit': 3})
        member.call(
            'kv/txn',
            {
                'compare': [{'key': encode('a'), 'target': 'VALUE', 'value': encode('the secret')}],
                'success': [{'request_delete_range': {'key': encode('b')}}],
            },
        )
        member.call('kv/deleterange', {'key': encode('a')})
        member.call('kv/compaction', {'revision': 2})
        member.ctl('get', '--stream', 'a')
        member.ctl('lease', 'keep-alive', '--once', f'{lease:x}')
        member.call('lease/revoke', {'ID': lease})
        member.begin_call(
            'watch', {'create_request': {'key': encode('a'), 'prev_kv': True}}
        ).getresponse().readline()
        member.stop()
        read = {'range_begin': 'a', 'range_end': '', 'rev': 0, 'limit': 0, 'count_only': False}
        expected = {
            'KV/Put': ('put', {'key': 'a'}),
            'KV/Range': (
                'range',
                read | {'range_end': r'\xff\xff', 'limit': 3, 'keys_only': False},
            ),
            'KV/RangeStream': ('range_streaming', read),
            'KV/Txn': (
                'txn',
                {
                    'compare_first_key': 'a',
                    'success_first_key': 'b',
                    'success_first_type': 'delete_range',
                    'success_first_lease': -1,
                    'compare_len': 1,
                    'success_len': 1,
                    'failure_len': 0,
                    'read_only': False,
                },
            ),
            'KV/DeleteRange': ('delete_range', {'range_begin': 'a', 'range_end': ''}),
            'KV/Compact': ('compact', {'is_physical': False, 'rev': 2}),
            'Lease/LeaseGrant': ('lease_grant', {'id': lease, 'ttl': 600}),
            'Lease/LeaseKeepAlive': ('lease_renew', {'id': lease}),
            'Lease/LeaseRevoke': ('lease_revoke', {'id': lease}),
            'Watch/Watch': (
                'watch',
                {
                    'key': 'a',
                    'range_end': '',
                    'start_rev': 0,
                    'progress_notify': False,
                    'prev_kv': True,
                    'fragment': False,
                },
            ),
        }
        for method, (name, attributes) in expected.items():
            (server,) = self.collector.named('etcdserverpb.' + method)
            (child,) = self.collector.named(name)
            self.assertEqual(server.kind, 2, server)
            self.assertEqual(server.parent, '', server)
            self.assertEqual(server.attributes['rpc.method'], server.name)
            self.assertEqual(child.kind, 1, child)
            self.assertEqual(child.trace, server.trace, child)
            self.assertEqual(child.parent, server.id, child)
            self.assertEqual(child.attributes, attributes, child)
            self.assertLessEqual(server.began, child.began, (server, child))
            self.assertLessEqual(child.began, child.ended, (server, child))
            self.assertLessEqual(child.ended, server.ended, (server, child))
        self.assertEqual(len({span.trace for span in self.collector.spans.values()}), len(expected))
        self.assertEqual(
            self.collector.named('put')[0].events, ['Send raft proposal', 'Receive raft result']
        )
        (put,) = self.collector.named('etcdserverpb.KV/Put')
        self.assertEqual(
            sum(ns for name, ns in put.attributes.items() if name.startswith('mainstay.time_ns.')),
            put.ended - put.began,
        )
        self.assertEqual(
            self.collector.resource,
            {'service.name': 'etcd', 'service.instance.id': 'one', 'zone': 'a+b,c'},
        )
        self.assertNotIn(b'secret', self.collector.received)

    def test_the_client_decides_whether_a_request_with_a_trace_context_is_traced(self):
        for flags, keys in (((), ['sampled']), ((TRACE_ALL,), ['sampled', 'malformed'])):
            member = self.start(*flags)
            for key, trace_flags in ('sampled', '01'), ('unsampled', '00'), ('malformed', 'xx'):
                member.headers = {
                    'Grpc-Metadata-Traceparent': f'00-{TRACE}-{PARENT}-{trace_flags}',
                    'Grpc-Metadata-Tracestate': 'a=b',
                }
                member.put({key: ''})
            member.stop()
            self.assertEqual([span.attributes['key'] for span in self.collector.named('put')], keys)
            server = self.collector.named('etcdserverpb.KV/Put')[0]
            self.assertEqual(server.trace, TRACE)
            self.assertEqual(server.parent, PARENT)
            self.assertEqual(server.state, 'a=b')

    def test_the_sampling_rate_is_per_million(self):
        member = self.start('--distributed-tracing-sampling-rate=250000')
        for _ in range(400):
            member.call('kv/range', {'key': encode('a')})
        member.stop()
        # The bounds are seven standard deviations away from 100.
        self.assertIn(len(self.collector.named('range')), range(40, 161))

    def test_only_failures_of_the_server_mark_a_span_as_failed(self):
        member = self.start(TRACE_ALL)
        member.post('lease/revoke', {'ID': 5})
        member.post('election/leader', {'name': encode('nobody')})
        member.stop()
        self.assertEqual(
            [
                (span.attributes['rpc.response.status_code'], span.status)
                for span in self.collector.spans.values()
                if span.kind == 2
            ],
            [('NOT_FOUND', []), ('UNKNOWN', [{2: [b'election: no leader'], 3: [2]}])],
        )

    def test_requests_succeed_while_the_collector_hangs_and_every_span_is_exported_or_counted(self):
        member = self.start()
        self.collector.awake.clear()
        self.collector.errors = [INVALID_ARGUMENT]
        member.headers = {
            'Grpc-Metadata-Traceparent': f'00-{TRACE}-{PARENT}-01',
            'Grpc-Metadata-Tracestate': 'a' * 512,
        }
        requests = 0
        while spans_metric(member, 'dropped') == 0:
            requests += 200
            self.assertLess(requests, 5000, 'the queue has no limit')
            for _ in range(200):
                member.call(
                    'kv/range', {'key': encode('\\' * 1024), 'range_end': encode('\\' * 1024)}
                )
        dropped_while_full = spans_metric(member, 'dropped')
        self.collector.awake.set()

        def exported_or_dropped():
            return spans_metric(member, 'exported') + spans_metric(member, 'dropped')

        # Each request has two spans. The last, incomplete batch is left for the member to export
        # when it stops.
        wait_until(lambda: exported_or_dropped() > 2 * requests - 100, member.log, interval=0.1)
        dropped = spans_metric(member, 'dropped')
        member.stop()
        self.assertEqual(len(self.collector.spans) + dropped, 2 * requests)
        self.assertGreater(dropped, dropped_while_full, 'the rejected export is not counted')
        self.assertIn('failed to export spans', member.log())

    def test_spans_reach_a_collector_on_a_unix_socket(self):
        member = self.start(
            TRACE_ALL, path=self.enterContext(tempfile.TemporaryDirectory()) + '/otlp'
        )
        member.put({'a': ''})
        member.stop()
        self.assertEqual(len(self.collector.named('put')), 1)

    def test_an_unavailable_collector_does_not_keep_the_member_from_stopping(self):
        member = self.start(TRACE_ALL)
        self.collector.errors = [UNAVAILABLE] * 1000
        member.put({'a': ''})
        member.stop()
        line = member.wait_for_entry(
            'dropped the records that could not be written before shutdown'
        )
        self.assertEqual(line['records'], 2)


if __name__ == '__main__':
    main()
