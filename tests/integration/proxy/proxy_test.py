"""proxy_test.py BIN_DIR [TEST...]: `mainstay gateway` and `mainstay grpc-proxy` between mainstayctl and real members."""
import base64
import http.client
import json
import pathlib
import re
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / 'disk'))
from members import TIMEOUT_S, Cluster, encode, until

BIN = pathlib.Path(sys.argv.pop(1))
WATCHERS = 'etcd_debugging_mvcc_watcher_total'
SHARED = 'etcd_grpc_proxy_watchers_coalescing_total'
DATA, HEADERS, SETTINGS, END_STREAM, END_HEADERS = 0, 1, 4, 1, 4


def page(port, path):
    connection = http.client.HTTPConnection('127.0.0.1', port, timeout=TIMEOUT_S)
    try:
        connection.request('GET', path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def metric(port, name):
    text = page(port, '/proxy/metrics' if 'proxy' in name else '/metrics')[1]
    return float(re.search(rf'(?m)^{name} (.*)', text)[1])


def await_metric(port, name, value):
    until(lambda: metric(port, name) == value, lambda: f'{name} is {metric(port, name)}, not {value}')


def frame(kind, flags, stream, payload=b''):
    return len(payload).to_bytes(3, 'big') + struct.pack('>BBI', kind, flags, stream) + payload


def set_window(size):
    return frame(SETTINGS, 0, 0, struct.pack('>HI', 4, size))


def grpc_call(stream, path, request):
    fields = {':method': 'POST', ':scheme': 'http', ':path': path, ':authority': 'proxy', 'content-type': 'application/grpc'}
    head = b''.join(b'\0%c%s%c%s' % (len(name), name.encode(), len(value), value.encode()) for name, value in fields.items())
    return frame(HEADERS, END_HEADERS, stream, head) + frame(DATA, END_STREAM, stream, struct.pack('>BI', 0, len(request)) + request)


class Background:
    def __init__(self, test, *command):
        with tempfile.NamedTemporaryFile(dir=test.cluster.work, delete=False) as out:
            self.path = pathlib.Path(out.name)
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=out, bufsize=0)
        test.addCleanup(self.kill)

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()

    def says(self, text, times=1):
        until(lambda: self.path.read_text().count(text) >= times, lambda: self.path.read_text()[-2000:])
        return self.path.read_text()

    def keys(self, last):
        return re.findall(r'PUT\n(.*)', self.says(f'PUT\n{last}\n'))


class ProxyTest(unittest.TestCase):
    def start(self, size=1, *flags):
        self.cluster = Cluster(BIN, size, *flags)
        self.addCleanup(self.cluster.close)
        self.members = self.cluster.start()
        return self.members[0]

    def proxy(self, *flags, kind='grpc-proxy', endpoints=None):
        """Returns the port. The text PORT in a flag stands for it."""
        port = self.cluster.reserve_port()
        endpoints = endpoints or ','.join(f'127.0.0.1:{m.port}' for m in self.members)
        self.running = Background(self, BIN / 'mainstay', kind, f'--endpoints={endpoints}', 'start',
                                  f'--listen-addr=127.0.0.1:{port}', *(f.replace('PORT', str(port)) for f in flags))
        self.running.says('started gRPC proxy' if kind == 'grpc-proxy' else 'ready to proxy client requests')
        return port

    def ctl(self, port, *arguments, stdin='', fails=False):
        done = subprocess.run([BIN / 'mainstayctl', f'--endpoints=127.0.0.1:{port}', '--command-timeout=50s', '--dial-timeout=50s',
                               *arguments], input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S)
        self.assertEqual(done.returncode != 0, fails, done.stderr)
        return done.stderr if fails else done.stdout.split()

    def follow(self, port, *arguments):
        return Background(self, BIN / 'mainstayctl', f'--endpoints=127.0.0.1:{port}', '--dial-timeout=50s', *arguments)

    def test_gateway_spreads_connections_and_avoids_a_dead_member(self):
        self.start(3)
        port = self.proxy('--retry-delay=1ms', kind='gateway')

        def reached():
            return {re.search(r'server_id="(\w+)"', page(port, '/metrics')[1])[1] for _ in range(3)}
        self.assertEqual(len(reached()), 3)
        value = 'v' * 1_400_000
        self.ctl(port, 'put', 'k', stdin=value)
        self.members[2].kill()
        self.assertEqual(len(reached()), 2)
        self.running.says('deactivated endpoint')
        self.assertEqual(self.ctl(port, 'get', 'k'), ['k', value])
        self.members[2].start()
        self.assertEqual(len(reached()), 3)
        self.running.process.terminate()
        self.assertEqual(self.running.process.wait(TIMEOUT_S), 0)

    def test_namespace_hides_all_other_keys(self):
        member = self.start()
        outside = member.put({'a': '0', 'ns0': '0'})
        port = self.proxy('--namespace=ns/')
        lease = self.ctl(port, 'lease', 'grant', '600')[1]
        self.ctl(port, 'put', 'a', '1', '--lease', lease)
        self.ctl(member.port, 'put', 'a', '0', '--lease', lease)
        self.assertEqual(self.ctl(port, 'txn', stdin='value("a") = "1"\n\nput b 2\nget a\n\n\n'), ['SUCCESS', 'OK', 'a', '1'])
        self.assertEqual(member.contents(), outside | {'ns/a': '1', 'ns/b': '2'})
        for how in ([], ['--stream']):
            self.assertEqual(self.ctl(port, 'get', '', '--prefix', *how), ['a', '1', 'b', '2'])
        self.assertEqual(self.follow(port, 'watch', '', '--prefix', '--rev=1').keys('b'), ['a', 'b'])
        self.assertEqual(self.ctl(port, 'lease', 'timetolive', lease, '--keys')[-1], 'keys([a])')
        self.assertIn('key is not provided', self.ctl(port, 'put', '', 'x', fails=True))
        self.assertEqual(self.ctl(port, 'del', 'a', '--from-key', '--prev-kv'), ['2', 'a', '1', 'b', '2'])
        self.assertEqual(member.contents(), outside)

    def test_cache_serves_only_serializable_ranges_and_forgets_what_is_written(self):
        member = self.start()
        port = self.proxy()

        def read():
            return self.ctl(port, 'get', 'k', '--prefix', '--consistency=s')
        until(lambda: read() == [] and metric(port, 'etcd_grpc_proxy_cache_hits_total'), read)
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

    def test_watchers_share_one_and_survive_its_member(self):
        self.start(3).put({'k0': 'v'})
        port = self.proxy()
        # A watcher that starts ahead of its member joins only a feed that is there already.
        for member in self.members:
            self.assertIn('k0', member.contents())
        watchers = [self.follow(port, 'watch', 'k', '--prefix', '--rev=2')]
        watchers[0].keys('k0')
        watchers += [self.follow(port, 'watch', 'k', '--prefix', f'--rev={revision}') for revision in (3, 3, 4)]
        await_metric(port, SHARED, 3)
        until(lambda: sum(metric(m.port, WATCHERS) for m in self.members) == 1, lambda: 'one watcher at the members')
        serving, other, _ = sorted(self.members, key=lambda m: -metric(m.port, WATCHERS))
        serving.process.send_signal(signal.SIGTERM)
        serving.process.wait(TIMEOUT_S)
        other.put({'k1': 'v', 'k2': 'v'})
        self.ctl(port, 'put', 'k3', 'v')
        keys = ['k0', 'k1', 'k2', 'k3']
        self.assertEqual([w.keys('k3') for w in watchers], [keys, keys[1:], keys[1:], keys[2:]])
        self.assertRegex(page(port, '/proxy/metrics')[1], r'grpc_server_started_total.*"Watch".* 4\n')
        for watcher in watchers:
            watcher.kill()
        for member in set(self.members) - {serving}:
            await_metric(member.port, WATCHERS, 0)

    def test_a_stopped_watcher_delays_no_other_and_loses_nothing(self):
        member = self.start()
        port = self.proxy()
        slow, fast = (self.follow(port, 'watch', 'k', '--prefix', '--keepalive-time=1h') for _ in range(2))
        await_metric(port, SHARED, 1)
        slow.process.send_signal(signal.SIGSTOP)
        keys = []
        while metric(port, SHARED):
            self.assertLess(len(keys), 100)
            keys += member.put({f'k{len(keys)}': 'v' * 500_000})
            self.assertEqual(fast.keys(keys[-1]), keys)
        slow.process.send_signal(signal.SIGCONT)
        self.assertEqual(slow.keys(keys[-1]), keys)
        keys += member.put({'k-last': 'v'})
        await_metric(port, SHARED, 1)
        self.assertEqual(slow.keys('k-last'), keys)

    def test_streamed_ranges_that_are_not_read_wait_for_each_other(self):
        member = self.start()
        member.put({'k': 'v'})
        port = self.proxy()
        started = r'grpc_server_started_total{grpc_method="RangeStream"\S*'
        with socket.create_connection(('127.0.0.1', port), TIMEOUT_S) as client, client.makefile('rb') as answers:
            client.sendall(b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n' + set_window(0))
            for i in range(40):
                client.sendall(grpc_call(2 * i + 1, '/etcdserverpb.KV/RangeStream', b'\x0a\x01k'))
            until(lambda: re.search(started + ' 40', page(port, '/proxy/metrics')[1]), self.running.path.read_text)
            await_metric(member.port, started, 16)
            self.assertEqual(self.ctl(port, 'get', 'k', '--stream'), ['k', 'v'])
            self.assertEqual(metric(member.port, started), 17)
            client.sendall(set_window(1000))
            ended = 0
            while ended < 40:
                head = answers.read(9)
                answers.read(int.from_bytes(head[:3], 'big'))
                ended += head[3] == HEADERS and head[4] & END_STREAM
        self.assertEqual(metric(member.port, started), 41)

    def test_one_client_cannot_use_up_the_budget_for_watchers(self):
        member = self.start()
        port = self.proxy()
        greedy = self.follow(port, 'watch', '-i')
        for i in range(70):
            greedy.process.stdin.write(f'watch {i}{"k" * 1_000_000}\n'.encode())
        greedy.says('the memory budget for watchers is used up', times=6)
        member.put({'a': 'v'})
        self.assertEqual(self.follow(port, 'watch', 'a', '--rev=1').keys('a'), ['a'])

    def test_progress_and_compaction_reach_the_client(self):
        member = self.start()
        port = self.proxy()
        watcher = self.follow(port, 'watch', '-i')
        watcher.process.stdin.write(b'watch a --rev=1\n')
        member.put({'a': 'v', 'b': 'v', 'c': 'v'})
        watcher.keys('a')
        watcher.process.stdin.write(b'progress\n')
        watcher.says('progress notify: 4')
        self.ctl(port, 'compaction', '4')
        self.assertIn('has been compacted', self.ctl(port, 'watch', 'a', '--rev=2', fails=True))

    def test_keep_alives_share_a_stream(self):
        member = self.start()
        port = self.proxy()
        leases = [self.ctl(port, 'lease', 'grant', ttl)[1] for ttl in ('600', '700')]
        for lease, ttl in zip(leases * 2, (600, 700) * 2):
            self.follow(port, 'lease', 'keep-alive', lease).says(f'lease {lease} keepalived with TTL({ttl})')
        self.assertEqual(metric(member.port, 'grpc_server_started_total.*"LeaseKeepAlive".*'), 1)
        self.assertIn('lease not found', self.ctl(port, 'lease', 'keep-alive', '--once', '1234', fails=True))

    def test_neither_cache_nor_watch_lends_one_users_rights_to_another(self):
        member = self.start(1, '--bcrypt-cost=4')
        member.put({'secret': 'v'})
        port = self.proxy()
        for command in ('user add root:r', 'user add guest:g', 'auth enable'):
            self.ctl(port, *command.split())
        self.assertEqual(self.ctl(port, '--user=root:r', 'get', 'secret', '--consistency=s'), ['secret', 'v'])
        self.follow(port, '--user=root:r', 'watch', 'secret', '--rev=1').keys('secret')
        for command in (['get', '--consistency=s'], ['watch']):
            self.assertIn('permission denied', self.ctl(port, '--user=guest:g', *command, 'secret', fails=True))
        self.assertEqual(page(port, '/health')[0], 200)

    def test_proxies_list_each_other_and_register_again(self):
        member = self.start()
        ports = [self.proxy('--advertise-client-url=127.0.0.1:PORT', '--resolver-prefix=p', '--resolver-ttl=2') for _ in range(2)]

        def listed(port=ports[0]):
            members = json.loads(''.join(self.ctl(port, 'member', 'list', '-w', 'json')))['members']
            return {int(m['clientURLs'][0].split(':')[-1]) for m in members}

        def record():
            return member.call('kv/range', {'key': encode(f'p/127.0.0.1:{ports[0]}')}).get('kvs')
        until(lambda: listed() == set(ports), listed)
        self.running.kill()
        first = until(record, listed)[0]
        self.assertEqual(set(json.loads(base64.b64decode(first['value']))), {'Op', 'Addr', 'Metadata'})
        member.call('lease/revoke', {'ID': first['lease']})
        until(lambda: record() and listed() == {ports[0]}, listed)
        self.assertEqual(listed(self.proxy('--advertise-client-url=')), {member.port})

    def test_endpoints_follow_the_member_list_and_health_follows_the_quorum(self):
        self.start(3)
        metrics = self.cluster.reserve_port()
        port = self.proxy('--endpoints-auto-sync-interval=100ms', f'--metrics-addr=http://127.0.0.1:{metrics}',
                          endpoints=f'localhost:{self.members[2].port}')
        self.running.says('connected to endpoint', 4)
        self.members[2].stop()
        until(lambda: page(metrics, '/proxy/health') == (200, '{"health":"true","reason":""}'), lambda: page(port, '/health'))
        self.assertIn('mainstay_build_info', page(metrics, '/metrics')[1])
        self.ctl(port, 'snapshot', 'save', self.cluster.work / 'saved')
        self.cluster.run('mainstayutl', 'snapshot', 'status', self.cluster.work / 'saved')
        self.members[1].kill()
        self.assertEqual([page(port, path)[0] for path in ('/health', '/other')], [503, 404])

    def test_tls_on_both_sides(self):
        self.start().put({'k': 'v'})
        work = self.cluster.work
        for name, subject in (('plain', '/O=proxy'), ('named', '/CN=root')):
            subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-noenc', '-subj', subject,
                            '-addext', 'subjectAltName=IP:127.0.0.1', '-keyout', work / name, '-out', work / name], check=True, capture_output=True)
        inner = self.proxy(*(f'--{flag}-file={work}/plain' for flag in ('cert', 'key', 'trusted-ca')))
        self.follow(inner, f'--cacert={work}/plain', 'get', 'k')
        self.running.says('rejected connection')
        through = self.proxy(kind='gateway', endpoints=f'https://127.0.0.1:{inner}')
        outer = self.proxy('--auto-tls', f'--data-dir={work}', *(f'--{flag}={work}/plain' for flag in ('cert', 'key', 'cacert')),
                           endpoints=f'127.0.0.1:{through}')
        self.assertEqual(self.ctl(outer, f'--cacert={work}/fixtures/proxy/cert.pem', 'get', 'k'), ['k', 'v'])
        self.refused('grpc-proxy', f'--cert={work}/named', 'cert has non empty Common Name (root)')

    def refused(self, kind, flag, text):
        done = subprocess.run([BIN / 'mainstay', kind, 'start', flag], capture_output=True, text=True, timeout=TIMEOUT_S)
        self.assertEqual(done.returncode, 1, done.stderr)
        self.assertIn(text, done.stderr)

    def test_bad_flags_are_refused_by_name(self):
        member = self.start()
        self.refused('gateway', '--endpoints=localhost:23790', 'should not resolve to the gateway listen addr')
        self.refused('gateway', '--endpoints=host', 'error parsing endpoint "host"')
        self.refused('grpc-proxy', '--resolver-prefix=p', 'invalid resolver-ttl 0')
        self.refused('grpc-proxy', '--tls-max-version=1', 'tls-max-version is invalid')
        self.refused('grpc-proxy', '--experimental-leasing-prefix=l', '--experimental-leasing-prefix is not supported')
        for kind in ('gateway', 'grpc-proxy'):
            self.refused(kind, f'--listen-addr=127.0.0.1:{member.port}', 'already in use')


unittest.main()
