"""Usage: proxy_test.py BIN_DIR [TEST...]

Tests `mainstay gateway` and `mainstay grpc-proxy` between mainstayctl and real members.
"""

import base64
import json
import re
import socket
import struct
import subprocess

from tests.harness import (
    TIMEOUT_S,
    TestCase,
    check_output,
    encode,
    http2,
    http_get,
    main,
    run,
    self_signed_certificate,
    wait_until,
)
from tests.harness.protobuf import field

WATCHERS = 'etcd_debugging_mvcc_watcher_total'
SHARED = 'etcd_grpc_proxy_watchers_coalescing_total'


def metric(port, name):
    text = http_get(port, '/proxy/metrics' if 'proxy' in name else '/metrics')[1]
    found = re.search(rf'(?m)^{name} (.*)', text)
    # The counters of a method appear with its first call.
    return float(found[1]) if found else None


def wait_for_metric(port, name, value):
    wait_until(
        lambda: metric(port, name) == value, lambda: f'{name} is {metric(port, name)}, not {value}'
    )


def proxy_metrics(port):
    return http_get(port, '/proxy/metrics')[1]


def repeated_calls(count, path, request):
    """Returns the frames of `count` identical gRPC calls, each on a stream of its own."""
    return b''.join(http2.grpc_call(2 * i + 1, path, request) for i in range(count))


def set_window(size):
    return http2.frame(http2.SETTINGS, 0, 0, struct.pack('>HI', 4, size))


def first_response(port, path, request):
    """Makes a gRPC call, and returns its first response message."""
    with (
        socket.create_connection(('127.0.0.1', port), TIMEOUT_S) as client,
        client.makefile('rb') as frames,
    ):
        client.sendall(http2.HANDSHAKE + http2.grpc_call(1, path, request))
        while (frame := http2.read_frame(frames))[0] != http2.DATA:
            assert not (frame[0] == http2.HEADERS and frame[1] & http2.END_STREAM), f'{path} failed'
        return frame[3][5:]


def watched_keys(watcher, last):
    """Waits until `mainstayctl watch` has printed a put of the key `last`. Returns the keys of all
    printed puts.
    """
    return re.findall(r'PUT\n(.*)', watcher.expect_log(f'PUT\n{last}\n'))


class ProxyTest(TestCase):
    def start(self, size=1, *flags):
        """Starts the cluster behind the proxy and returns its leader."""
        self.backend = self.cluster(size, *flags)
        self.members = self.backend.start()
        return self.members[0]

    def proxy(self, *flags, kind='grpc-proxy', endpoints=None):
        """Starts a proxy, stores its Process in self.running, and returns its port. PORT in a flag
        is replaced by that port.
        """
        port = self.backend.reserve_port()
        endpoints = endpoints or ','.join(f'127.0.0.1:{member.port}' for member in self.members)
        self.running = self.backend.spawn(
            'mainstay',
            kind,
            f'--endpoints={endpoints}',
            'start',
            f'--listen-addr=127.0.0.1:{port}',
            *(flag.replace('PORT', str(port)) for flag in flags),
        )
        self.running.expect_log(
            'started gRPC proxy' if kind == 'grpc-proxy' else 'ready to proxy client requests'
        )
        return port

    def ctl(self, port, *arguments, stdin='', fails=False):
        done = run(
            'mainstayctl',
            f'--endpoints=127.0.0.1:{port}',
            '--command-timeout=50s',
            '--dial-timeout=50s',
            *arguments,
            input=stdin,
        )
        self.assertEqual(done.returncode != 0, fails, done.stderr)
        return done.stderr if fails else done.stdout.split()

    def follow(self, port, *arguments):
        return self.backend.spawn(
            'mainstayctl',
            f'--endpoints=127.0.0.1:{port}',
            '--dial-timeout=50s',
            *arguments,
            stdin=subprocess.PIPE,
            bufsize=0,
        )

    def test_gateway_spreads_connections_and_avoids_a_dead_member(self):
        self.start(3)
        port = self.proxy('--retry-delay=1ms', kind='gateway')

        def reached():
            return {
                re.search(r'server_id="(\w+)"', http_get(port, '/metrics')[1])[1] for _ in range(3)
            }

        self.assertEqual(len(reached()), 3)
        value = 'v' * 1_400_000
        self.ctl(port, 'put', 'k', stdin=value)
        self.members[2].kill()
        self.assertEqual(len(reached()), 2)
        self.running.expect_log('deactivated endpoint')
        self.assertEqual(self.ctl(port, 'get', 'k'), ['k', value])
        self.members[2].start()
        self.assertEqual(len(reached()), 3)
        self.assertEqual(self.running.stop(), 0)

    def test_namespace_hides_all_other_keys(self):
        member = self.start()
        outside = member.put({'a': '0', 'ns0': '0'})
        port = self.proxy('--namespace=ns/')
        lease = self.ctl(port, 'lease', 'grant', '600')[1]
        self.ctl(port, 'put', 'a', '1', '--lease', lease)
        self.ctl(member.port, 'put', 'a', '0', '--lease', lease)
        self.assertEqual(
            self.ctl(port, 'txn', stdin='value("a") = "1"\n\nput b 2\nget a\n\n\n'),
            ['SUCCESS', 'OK', 'a', '1'],
        )
        self.assertEqual(member.contents(), outside | {'ns/a': '1', 'ns/b': '2'})
        for how in ([], ['--stream']):
            self.assertEqual(self.ctl(port, 'get', '', '--prefix', *how), ['a', '1', 'b', '2'])
        self.assertEqual(
            watched_keys(self.follow(port, 'watch', '', '--prefix', '--rev=1'), 'b'), ['a', 'b']
        )
        self.assertEqual(self.ctl(port, 'lease', 'timetolive', lease, '--keys')[-1], 'keys([a])')
        self.assertIn('key is not provided', self.ctl(port, 'put', '', 'x', fails=True))
        self.assertEqual(
            self.ctl(port, 'del', 'a', '--from-key', '--prev-kv'), ['2', 'a', '1', 'b', '2']
        )
        self.assertEqual(member.contents(), outside)

    def test_namespace_applies_to_locks_and_elections(self):
        member = self.start()
        outside = member.put({'secret/1': 'outside'})
        member.call('lease/grant', {'ID': 7, 'TTL': 600})
        lease = b'\x10\x07'
        port = self.proxy('--namespace=ns/')
        first_response(port, '/v3lockpb.Lock/Unlock', field(1, b'secret/1'))
        self.assertEqual(member.contents(), outside)
        self.assertIn(field(2, b'/7'), first_response(port, '/v3lockpb.Lock/Lock', lease))
        won = first_response(port, '/v3electionpb.Election/Campaign', field(1, b'secret') + lease)
        leader = field(1, won[won.index(field(1, b'secret') + field(2, b'secret/7')) :])
        first_response(port, '/v3electionpb.Election/Proclaim', leader + field(2, b'inside'))
        self.assertEqual(member.contents(), outside | {'ns//7': '', 'ns/secret/7': 'inside'})
        for method in 'Leader', 'Observe':
            self.assertIn(
                field(1, b'secret/7'),
                first_response(port, f'/v3electionpb.Election/{method}', field(1, b'secret')),
            )
        first_response(port, '/v3electionpb.Election/Resign', leader)
        first_response(port, '/v3lockpb.Lock/Unlock', field(1, b'/7'))
        self.assertEqual(member.contents(), outside)

    def test_namespace_refuses_calls_that_reach_other_keys(self):
        member = self.start()
        port = self.proxy('--namespace=ns/')
        own, foreign = (self.ctl(port, 'lease', 'grant', '600')[1] for _ in range(2))
        self.ctl(port, 'put', 'a', 'v', '--lease', own)
        self.ctl(member.port, 'put', 'b', 'v', '--lease', foreign)
        for command in (
            f'lease revoke {foreign}',
            f'snapshot save {self.backend.work}/saved',
            'user add root:r',
            'member add spy --learner --peer-urls=http://127.0.0.1:1',
        ):
            self.assertIn('--namespace', self.ctl(port, *command.split(), fails=True))
        self.ctl(port, 'lease', 'revoke', own)
        self.ctl(port, 'endpoint', 'health')
        self.assertEqual(member.contents(), {'b': 'v'})

    def test_the_proxy_stops_fetching_ranges_for_a_stalled_connection(self):
        member = self.start()
        member.put({f'k{i}': 'v' * 1_000_000 for i in range(9)})
        port = self.proxy()
        started = r'grpc_server_started_total{grpc_method="Range"\S*'
        with (
            socket.create_connection(('127.0.0.1', port), TIMEOUT_S) as client,
            client.makefile('rb') as responses,
        ):
            calls = repeated_calls(12, '/etcdserverpb.KV/Range', field(1, b'k') + field(2, b'l'))
            client.sendall(http2.PREFACE + set_window(0) + calls)
            at_least_four_handled = r'handled_total.*"Range".* ([4-9]|1\d)\n'
            wait_until(lambda: re.search(at_least_four_handled, proxy_metrics(port)))
            self.assertEqual(self.ctl(port, 'get', 'other', '--prefix'), [])
            # Four responses fill the connection's 32 MiB. The fifth call is the other client's.
            self.assertEqual(metric(member.port, started), 5)
            client.sendall(
                set_window(1 << 30)
                + http2.frame(http2.WINDOW_UPDATE, 0, 0, struct.pack('>I', 1 << 30))
            )
            received = 0
            while received < 12 * 9_000_000:
                received += len(http2.read_frame(responses)[3])

    def test_the_proxy_stops_fetching_old_events_for_a_stalled_connection(self):
        member = self.start()
        member.ctl('put', 'k', input='v' * 1_400_000)
        port = self.proxy()
        started = r'grpc_server_started_total{grpc_method="Watch"\S*'
        with socket.create_connection(('127.0.0.1', port), TIMEOUT_S) as client:
            request = field(1, field(1, b'k') + b'\x18\x01')
            calls = repeated_calls(900, '/etcdserverpb.Watch/Watch', request)
            client.sendall(http2.PREFACE + set_window(0) + calls)
            wait_until(lambda: re.search(started + ' 900', proxy_metrics(port)), self.running.log)
            self.assertEqual(watched_keys(self.follow(port, 'watch', 'k', '--rev=1'), 'k'), ['k'])
            self.assertLess(metric(member.port, started), 450)

    def test_one_connection_cannot_open_unlimited_observe_calls(self):
        member = self.start()
        port = self.proxy()
        with socket.create_connection(('127.0.0.1', port), TIMEOUT_S) as client:
            calls = repeated_calls(100, '/v3electionpb.Election/Observe', field(1, b'e'))
            client.sendall(http2.PREFACE + set_window(0) + calls)
            refused = r'ResourceExhausted.*"Observe".* 36\n'
            wait_until(lambda: re.search(refused, proxy_metrics(port)))
            wait_for_metric(member.port, r'grpc_server_started_total{grpc_method="Observe"\S*', 64)

    def test_the_cache_serves_only_serializable_ranges_and_writes_invalidate_it(self):
        member = self.start()
        port = self.proxy()

        def read():
            return self.ctl(port, 'get', 'k', '--prefix', '--consistency=s')

        wait_until(lambda: read() == [] and metric(port, 'etcd_grpc_proxy_cache_hits_total'), read)
        self.ctl(port, 'put', 'l', 'outside the range')
        self.assertEqual(metric(port, 'etcd_grpc_proxy_cache_keys_total'), 1)
        self.ctl(port, 'put', 'k1', 'a')
        self.assertEqual(read(), ['k1', 'a'])
        self.ctl(port, 'txn', stdin='\ndel a --from-key\n\n\n')
        self.assertEqual(read(), [])
        member.put({'k2': 'b'})
        self.assertEqual(self.ctl(port, 'get', 'k', '--prefix'), ['k2', 'b'])

    def test_ordering_does_not_serve_an_older_revision(self):
        member = self.start()
        port = self.proxy('--experimental-serializable-ordering')
        self.ctl(port, 'get', 'k', '--consistency=s')
        member.put({'k': 'new'})
        self.ctl(port, 'get', 'other')
        self.assertEqual(self.ctl(port, 'get', 'k', '--consistency=s'), ['k', 'new'])

    def test_watchers_share_one_upstream_watch_and_survive_the_loss_of_its_member(self):
        self.start(3).put({'k0': 'v'})
        port = self.proxy()
        # Make a linearizable read at every member, so that all members have applied the put. The
        # proxy lets clients share its own watch on a member only if that watch is at exactly the
        # member's current revision. A lagging member could therefore prevent the sharing.
        for member in self.members:
            self.assertIn('k0', member.contents())
        watchers = [self.follow(port, 'watch', 'k', '--prefix', '--rev=2')]
        watched_keys(watchers[0], 'k0')
        watchers += [
            self.follow(port, 'watch', 'k', '--prefix', f'--rev={revision}')
            for revision in (3, 3, 4)
        ]
        wait_for_metric(port, SHARED, 3)
        wait_until(
            lambda: sum(metric(member.port, WATCHERS) for member in self.members) == 1,
            lambda: 'one watcher at the members',
        )
        serving, other, _ = sorted(self.members, key=lambda member: -metric(member.port, WATCHERS))
        serving.stop()
        other.put({'k1': 'v', 'k2': 'v'})
        self.ctl(port, 'put', 'k3', 'v')
        keys = ['k0', 'k1', 'k2', 'k3']
        self.assertEqual(
            [watched_keys(watcher, 'k3') for watcher in watchers],
            [keys, keys[1:], keys[1:], keys[2:]],
        )
        self.assertRegex(proxy_metrics(port), r'grpc_server_started_total.*"Watch".* 4\n')
        for watcher in watchers:
            watcher.kill()
        for member in set(self.members) - {serving}:
            wait_for_metric(member.port, WATCHERS, 0)

    def test_a_frozen_watcher_delays_no_other_watcher_and_loses_no_events(self):
        member = self.start()
        port = self.proxy()
        slow, fast = (
            self.follow(port, 'watch', 'k', '--prefix', '--keepalive-time=1h') for _ in range(2)
        )
        wait_for_metric(port, SHARED, 1)
        slow.pause()
        keys = []
        while metric(port, SHARED) > 0:
            self.assertLess(len(keys), 100)
            keys += member.put({f'k{len(keys)}': 'v' * 500_000})
            self.assertEqual(watched_keys(fast, keys[-1]), keys)
        slow.resume()
        self.assertEqual(watched_keys(slow, keys[-1]), keys)
        keys += member.put({'k-last': 'v'})
        wait_for_metric(port, SHARED, 1)
        self.assertEqual(watched_keys(slow, 'k-last'), keys)

    def test_the_proxy_limits_concurrent_range_streams_that_a_client_does_not_read(self):
        member = self.start()
        member.put({'k': 'v'})
        port = self.proxy()
        started = r'grpc_server_started_total{grpc_method="RangeStream"\S*'
        with (
            socket.create_connection(('127.0.0.1', port), TIMEOUT_S) as client,
            client.makefile('rb') as responses,
        ):
            client.sendall(http2.PREFACE + set_window(0))
            for i in range(40):
                client.sendall(
                    http2.grpc_call(2 * i + 1, '/etcdserverpb.KV/RangeStream', b'\x0a\x01k')
                )
            wait_until(lambda: re.search(started + ' 40', proxy_metrics(port)), self.running.log)
            wait_for_metric(member.port, started, 16)
            self.assertEqual(self.ctl(port, 'get', 'k', '--stream'), ['k', 'v'])
            self.assertEqual(metric(member.port, started), 17)
            client.sendall(set_window(1000))
            ended = 0
            while ended < 40:
                kind, flags, _, _ = http2.read_frame(responses)
                ended += kind == http2.HEADERS and flags & http2.END_STREAM
        self.assertEqual(metric(member.port, started), 41)

    def test_one_client_cannot_use_up_the_budget_for_watchers(self):
        member = self.start()
        port = self.proxy()
        greedy = self.follow(port, 'watch', '-i')
        for i in range(70):
            greedy.process.stdin.write(f'watch {i}{"k" * 1_000_000}\n'.encode())
        greedy.expect_log('the memory budget for watchers is used up', count=6)
        member.put({'a': 'v'})
        self.assertEqual(watched_keys(self.follow(port, 'watch', 'a', '--rev=1'), 'a'), ['a'])

    def test_progress_and_compaction_reach_the_client(self):
        member = self.start()
        port = self.proxy()
        watcher = self.follow(port, 'watch', '-i')
        watcher.process.stdin.write(b'watch a --rev=1\n')
        member.put({'a': 'v', 'b': 'v', 'c': 'v'})
        watched_keys(watcher, 'a')
        watcher.process.stdin.write(b'progress\n')
        watcher.expect_log('progress notify: 4')
        self.ctl(port, 'compaction', '4')
        self.assertIn('has been compacted', self.ctl(port, 'watch', 'a', '--rev=2', fails=True))

    def test_keep_alives_share_a_stream(self):
        member = self.start()
        port = self.proxy()
        leases = [self.ctl(port, 'lease', 'grant', ttl)[1] for ttl in ('600', '700')]
        for lease, ttl in zip(leases * 2, (600, 700) * 2, strict=True):
            self.follow(port, 'lease', 'keep-alive', lease).expect_log(
                f'lease {lease} keepalived with TTL({ttl})'
            )
        self.assertEqual(metric(member.port, 'grpc_server_started_total.*"LeaseKeepAlive".*'), 1)
        self.assertIn(
            'lease not found', self.ctl(port, 'lease', 'keep-alive', '--once', '1234', fails=True)
        )

    def test_the_cache_and_shared_watches_do_not_bypass_permissions(self):
        member = self.start(1, '--bcrypt-cost=4')
        member.put({'secret': 'v'})
        port = self.proxy()
        for command in ('user add root:r', 'user add guest:g', 'auth enable'):
            self.ctl(port, *command.split())
        self.assertEqual(
            self.ctl(port, '--user=root:r', 'get', 'secret', '--consistency=s'), ['secret', 'v']
        )
        watched_keys(self.follow(port, '--user=root:r', 'watch', 'secret', '--rev=1'), 'secret')
        for command in (['get', '--consistency=s'], ['watch']):
            self.assertIn(
                'permission denied',
                self.ctl(port, '--user=guest:g', *command, 'secret', fails=True),
            )
        self.assertEqual(http_get(port, '/health')[0], 200)

    def test_proxies_list_each_other_and_register_again_after_losing_their_lease(self):
        member = self.start()
        ports = [
            self.proxy(
                '--advertise-client-url=127.0.0.1:PORT', '--resolver-prefix=p', '--resolver-ttl=2'
            )
            for _ in range(2)
        ]

        def listed(port=ports[0]):
            members = json.loads(''.join(self.ctl(port, 'member', 'list', '-w', 'json')))['members']
            return {int(entry['clientURLs'][0].split(':')[-1]) for entry in members}

        def registration():
            return member.call('kv/range', {'key': encode(f'p/127.0.0.1:{ports[0]}')}).get('kvs')

        wait_until(lambda: listed() == set(ports), listed, interval=0.2)
        self.running.kill()
        first = wait_until(registration, listed)[0]
        self.assertEqual(
            set(json.loads(base64.b64decode(first['value']))), {'Op', 'Addr', 'Metadata'}
        )
        member.call('lease/revoke', {'ID': first['lease']})
        wait_until(lambda: registration() and listed() == {ports[0]}, listed, interval=0.2)
        self.assertEqual(listed(self.proxy('--advertise-client-url=')), {member.port})

    def test_endpoints_follow_the_member_list_and_health_follows_the_quorum(self):
        self.start(3)
        metrics = self.backend.reserve_port()
        port = self.proxy(
            '--endpoints-auto-sync-interval=100ms',
            f'--metrics-addr=http://127.0.0.1:{metrics}',
            endpoints=f'localhost:{self.members[2].port}',
        )
        self.running.expect_log('connected to endpoint', 4)
        self.members[2].stop()
        wait_until(
            lambda: http_get(metrics, '/proxy/health') == (200, '{"health":"true","reason":""}'),
            lambda: http_get(port, '/health'),
        )
        self.assertIn('mainstay_build_info', http_get(metrics, '/metrics')[1])
        self.ctl(port, 'snapshot', 'save', self.backend.work / 'saved')
        check_output('mainstayutl', 'snapshot', 'status', self.backend.work / 'saved')
        self.members[1].kill()
        self.assertEqual(http_get(port, '/health')[0], 503)
        self.assertEqual(http_get(port, '/other')[0], 404)

    def test_tls_on_both_sides(self):
        self.start().put({'k': 'v'})
        work = self.backend.work
        plain = self_signed_certificate(work, 'plain', '/O=proxy')
        named = self_signed_certificate(work, 'root')
        inner = self.proxy(*(f'--{flag}-file={plain}' for flag in ('cert', 'key', 'trusted-ca')))
        self.follow(inner, f'--cacert={plain}', 'get', 'k')
        self.running.expect_log('rejected connection')
        through = self.proxy(kind='gateway', endpoints=f'https://127.0.0.1:{inner}')
        outer = self.proxy(
            '--auto-tls',
            f'--data-dir={work}',
            *(f'--{flag}={plain}' for flag in ('cert', 'key', 'cacert')),
            endpoints=f'127.0.0.1:{through}',
        )
        self.assertEqual(
            self.ctl(outer, f'--cacert={work}/fixtures/proxy/cert.pem', 'get', 'k'), ['k', 'v']
        )
        self.assert_startup_fails(
            'grpc-proxy', f'--cert={named}', 'cert has non empty Common Name (root)'
        )

    def assert_startup_fails(self, kind, flag, text):
        done = run('mainstay', kind, 'start', flag)
        self.assertEqual(done.returncode, 1, done.stderr)
        self.assertIn(text, done.stderr)

    def test_invalid_flags_fail_with_specific_errors(self):
        member = self.start()
        self.assert_startup_fails(
            'gateway',
            '--endpoints=localhost:23790',
            'should not resolve to the gateway listen addr',
        )
        self.assert_startup_fails('gateway', '--endpoints=host', 'error parsing endpoint "host"')
        self.assert_startup_fails('grpc-proxy', '--resolver-prefix=p', 'invalid resolver-ttl 0')
        self.assert_startup_fails('grpc-proxy', '--tls-max-version=1', 'tls-max-version is invalid')
        self.assert_startup_fails(
            'grpc-proxy',
            '--experimental-leasing-prefix=l',
            '--experimental-leasing-prefix is not supported',
        )
        for kind in ('gateway', 'grpc-proxy'):
            self.assert_startup_fails(
                kind, f'--listen-addr=127.0.0.1:{member.port}', 'already in use'
            )


if __name__ == '__main__':
    main()
