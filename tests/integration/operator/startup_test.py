"""Failed starts, members that wait for their peers, and TLS files that change under running members."""
import contextlib
import http.client
import json
import socket
import ssl
import subprocess
import unittest

from harness import BIN, TIMEOUT_S, OperatorTest, await_line, certificate, lines, until

IGNORED = 'a flag contradicts the data directory and is ignored'
CLOSED = 'closed a connection whose certificate is no longer trusted'


def bundle(path, *certificates):
    """Replaces the file atomically, and returns its path."""
    part = path.with_suffix('.part')
    part.write_bytes(b''.join(c.read_bytes() for c in certificates))
    return part.rename(path)


class FailedStarts(OperatorTest):
    def test_a_failed_first_start_leaves_nothing_and_its_last_line_names_the_cause(self):
        member, = self.cluster(1).members
        work = member.cluster.work
        member.dir = work / 'new' / 'm1'
        busy = socket.create_server(('127.0.0.1', 0))
        self.addCleanup(busy.close)
        url, own = f'http://127.0.0.1:{busy.getsockname()[1]}', f'http://127.0.0.1:{member.port}'
        (work / 'locked').mkdir(0o500)
        listen = 'failed to listen', 'address already in use', 'choose another port'
        for flags, (message, error, advice) in (
                ([f'--listen-client-urls={url}', '--peer-auto-tls'], listen),
                ([f'--listen-peer-urls={url}'], listen),
                ([f'--listen-metrics-urls={own}'], listen),
                ([f'--listen-migration-urls={url}', f'--listen-metrics-urls=unix://{work}/socket'], listen),
                (['--peer-cert-file=no-cert', '--peer-key-file=no-key'], ('failed to set up TLS', 'no-cert', 'certificate')),
                (['--auth-token=jwt,sign-method=RS256,priv-key=no-key'], ('authentication tokens', 'no-key', '--auth-token')),
                ([f'--backup-to=file://{work}/to', '--backup-key-file=no-key'], ('backups', 'no-key', '--backup-')),
                ([f'--data-dir={work}/locked'], ('data directory', 'belongs to user', 'owner')),
                ([f'--wal-dir={work}/locked/wal'], ('data directory', '--wal-dir', 'owner')),
                (['--name=other'], ('bootstrap', 'local name', '--initial-cluster'))):
            with self.subTest(flags):
                member.refusal(*flags, '--log-level=error')
                line, = map(json.loads, member.log().splitlines())
                for field, words in ('msg', message), ('error', error), ('advice', advice):
                    self.assertIn(words, line[field])
                self.assertEqual({path.name for path in work.rglob('*')}, {'locked', 'm1.log'})

    def test_a_foreign_wal_directory_leaves_no_data_directory(self):
        owner = self.member()
        member, = self.cluster(1).members
        member.refusal('--wal-dir', owner.wal)
        self.assertFalse(member.dir.exists())

    def test_the_socket_file_of_a_running_member_is_not_taken(self):
        owner, = self.cluster(1).members
        flag = f'--listen-metrics-urls=unix://{owner.cluster.work}/socket'
        owner.start(flag)
        self.assertIn('address already in use', self.cluster(1).members[0].refusal(flag))
        owner.kill()
        owner.start(flag)

    def test_flags_that_contradict_the_directory_bring_a_warning(self):
        member = self.member()
        member.stop()
        member.start('--initial-cluster-token=etcd-cluster')
        self.assertNotIn('contradicts', member.log())
        member.stop()
        member.start('--name=new', f'--initial-cluster=new={member.peer_url},b=http://b:1,c=http://c:1',
                     '--initial-cluster-token=other', '--initial-advertise-peer-urls=http://a:1')
        self.assertEqual({line['flag']: line['stored-value'] for line in lines(member, IGNORED)},
                         {'initial-cluster': f'm1={member.peer_url}', 'initial-advertise-peer-urls': member.peer_url,
                          'initial-cluster-token': '(another token)'})
        self.assertIn('--name contradicts', member.log())

    def test_the_wildcard_address_serves_ipv4_and_ipv6(self):
        try:
            socket.create_server(('::1', 0), family=socket.AF_INET6).close()
        except OSError:
            self.skipTest('this machine has no IPv6')
        member, = self.cluster(1).members
        member.start(f'--listen-client-urls=http://0.0.0.0:{member.port}')
        for host in '127.0.0.1', '::1':
            socket.create_connection((host, member.port), TIMEOUT_S).close()


class Waiting(OperatorTest):
    def test_a_member_without_a_leader_names_its_peers_and_what_is_wrong_with_them(self):
        member, foreign, absent = self.cluster(3, '--heartbeat-interval=20', '--election-timeout=200').members
        foreign.start(f'--initial-cluster=m2={foreign.peer_url}')
        member.launch()
        line = await_line(member, 'there is no leader; waiting for a peer that does not respond',
                          lambda line: line['remote-peer-name'] == 'm3' and 'connection refused' in line['error'])
        self.assertEqual(line['remote-peer-urls'], absent.peer_url)
        line = await_line(member, 'there is no leader, and a peer belongs to another cluster')
        self.assertEqual(line['remote-peer-name'], 'm2')
        self.assertIn('empty its data directory', line['advice'])
        self.assertIn('empty its data directory', await_line(foreign, 'request cluster ID mismatch')['advice'])
        absent.start()
        self.assertEqual(await_line(member, 'peer became active')['peer-name'], 'm3')


class TlsFiles(OperatorTest):
    def https(self, port, own):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.load_cert_chain(own)
        connection = http.client.HTTPSConnection('127.0.0.1', port, timeout=TIMEOUT_S, context=context)
        self.addCleanup(connection.close)
        return connection

    def await_end(self, connection):
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            while connection.sock.recv(4096):
                pass

    def test_a_client_whose_ca_is_removed_loses_its_connections_on_every_port(self):
        member, = self.cluster(1).members
        work = member.cluster.work
        server, client = certificate(work, 'server'), certificate(work, 'client')
        ca = bundle(work / 'ca', server, client)
        tls, metrics = member.cluster.reserve_port(), member.cluster.reserve_port()
        member.start(f'--listen-client-urls=https://127.0.0.1:{tls},http://127.0.0.1:{member.port}', f'--cert-file={server}',
                     f'--key-file={server}', f'--trusted-ca-file={ca}', f'--listen-metrics-urls=https://127.0.0.1:{metrics}')
        watch, websocket, scrape = self.https(tls, client), self.https(tls, client), self.https(metrics, client)
        watch.request('POST', '/v3/watch', '{"create_request":{"key":"YQ=="}}')
        websocket.request('GET', '/v3/watch', headers={'Upgrade': 'websocket', 'Connection': 'Upgrade', 'Sec-WebSocket-Version': '13',
                                                       'Sec-WebSocket-Key': 'dGhlIHNhbXBsZSBub25jZQ=='})
        scrape.request('GET', '/livez')
        for connection, status in (watch, b' 200 '), (websocket, b' 101 '), (scrape, b' 200 '):
            self.assertIn(status, connection.sock.recv(4096))
        bundle(ca, server)
        for connection in watch, websocket, scrape:
            self.await_end(connection)
        until(lambda: sorted(line['endpoint'] for line in lines(member, CLOSED)) == ['client', 'client', 'metrics'], member.log)
        self.assertEqual(self.get(member, '/readyz')[0], 200)

        bundle(ca, client)
        await_line(member, "this member's certificate is not valid; TLS handshakes will fail")
        self.assertIn(b'[-]tls_certificate failed', self.get(member, '/readyz')[1])
        self.assertEqual([self.get(member, path)[0] for path in ('/health', '/livez', '/health?serializable=true')], [503, 200, 200])

    def test_a_member_whose_ca_is_removed_is_cut_off_in_both_directions(self):
        cluster = self.cluster(2)
        first, second = cluster.members
        own = {member: certificate(cluster.work, member.name) for member in cluster.members}
        for member in cluster.members:
            member.peer_url = member.peer_url.replace('http:', 'https:')
        for member in cluster.members:
            member.launch(f'--peer-cert-file={own[member]}', f'--peer-key-file={own[member]}',
                          f'--peer-trusted-ca-file={bundle(cluster.work / f"{member.name}.ca", *own.values())}')
        self.assertTrue(first.serves() and second.serves())
        until(lambda: len(lines(first, 'established TCP streaming connection with remote peer')) >= 4, first.log)
        bundle(cluster.work / 'm1.ca', own[first])
        self.assertEqual(await_line(first, CLOSED)['endpoint'], 'peer')
        await_line(first, 'lost TCP streaming connection with remote peer', lambda line: 'unknown authority' in line['error'])
        await_line(first, 'peer became inactive (message send to peer failed)')

    def test_the_proxy_follows_the_ca_files_of_both_sides(self):
        member, = self.cluster(1).members
        work, port = member.cluster.work, member.cluster.reserve_port()
        server, client, other = (certificate(work, name) for name in ('server', 'client', 'other'))
        member.start(f'--listen-client-urls=https://127.0.0.1:{member.port}', f'--cert-file={server}', f'--key-file={server}')
        members_ca, clients_ca, log = bundle(work / 'members', server), bundle(work / 'clients', client), work / 'proxy.log'

        def spawn(output, *command):
            with open(output, 'w') as file:
                process = subprocess.Popen(command, stdout=file, stderr=file)
            self.addCleanup(process.wait)
            self.addCleanup(process.kill)
        spawn(log, BIN / 'mainstay', 'grpc-proxy', 'start', f'--endpoints=https://127.0.0.1:{member.port}', f'--cacert={members_ca}',
              f'--listen-addr=127.0.0.1:{port}', f'--cert-file={server}', f'--key-file={server}', f'--trusted-ca-file={clients_ca}')
        until(lambda: 'connected to endpoint' in log.read_text(), log.read_text)
        spawn(work / 'watch.log', BIN / 'mainstayctl', f'--endpoints=https://127.0.0.1:{port}', '--dial-timeout=60s',
              f'--cacert={server}', f'--cert={client}', f'--key={client}', 'watch', 'key')

        def await_watchers(count):
            def reached():
                connection = self.https(member.port, client)
                connection.request('GET', '/metrics')
                text = connection.getresponse().read().decode()
                connection.close()
                return f'\netcd_debugging_mvcc_watcher_total {count}\n' in text
            until(reached, log.read_text)
        await_watchers(1)
        bundle(members_ca, other)
        await_watchers(0)
        bundle(members_ca, other, server)
        await_watchers(1)
        bundle(clients_ca, other)
        await_watchers(0)
        self.assertIn(CLOSED, log.read_text())

    def test_rsa_keys_of_1024_bits_work_as_with_etcd(self):
        member, = self.cluster(1).members
        weak = member.cluster.work / 'weak.pem'
        weak.write_bytes(subprocess.run(['openssl', 'req', '-x509', '-newkey', 'rsa:1024', '-nodes', '-keyout', '-', '-subj', '/CN=a'],
                                        check=True, capture_output=True).stdout)
        member.start(f'--listen-client-urls=https://127.0.0.1:{member.port}', f'--cert-file={weak}', f'--key-file={weak}',
                     f'--trusted-ca-file={weak}')
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.set_ciphers('DEFAULT:@SECLEVEL=1')
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.load_cert_chain(weak)
        with contextlib.closing(http.client.HTTPSConnection('127.0.0.1', member.port, timeout=TIMEOUT_S, context=context)) as connection:
            connection.request('GET', '/readyz')
            self.assertEqual(connection.getresponse().status, 200)


if __name__ == '__main__':
    unittest.main()
