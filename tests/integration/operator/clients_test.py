"""Plants a heavy client, a stalled watcher, a lease leak, a contended lock and a slow write, and
finds them with mainstayctl.
"""

import json
import re
import socket
import ssl
import subprocess

from tests.harness import (
    TIMEOUT_S,
    FastTestCase,
    encode,
    http2,
    http_get,
    main,
    post_on,
    run,
    self_signed_certificate,
    start_together,
    tls_context,
    wait_until,
)
from tests.harness.protobuf import field

COMMANDS = 'clients', 'clients watchers', 'clients leases', 'clients locks', 'slow'


def address_of(sock):
    return '{}:{}'.format(*sock.getsockname())


class ClientsTest(FastTestCase):
    def shown(self, member, pattern, *arguments):
        """Runs a command until its output matches `pattern`, and returns the match."""
        match = wait_until(
            lambda: re.search(pattern, member.ctl(*arguments), re.M),
            lambda: member.ctl(*arguments),
            interval=0.2,
        )
        self.assertLessEqual(max(map(len, match.string.splitlines())), 100)
        return match

    def watch_without_reading(self, member, key, range_end=b''):
        """Opens a watch whose client grants no flow-control credit beyond the initial 64 KiB.
        Returns the socket.
        """
        request = field(1, field(1, key) + field(2, range_end))
        return member.send_raw(
            http2.HANDSHAKE
            + http2.grpc_headers(1, '/etcdserverpb.Watch/Watch')
            + http2.frame(http2.DATA, 0, 1, len(request).to_bytes(5, 'big') + request)
        )[0]

    def test_one_endpoint_finds_what_clients_of_other_members_do(self):
        first, second, third = self.cluster(3).start()
        with self.subTest('a stalled watcher'):
            stalled = self.watch_without_reading(first, b'/registry/pods/', b'/registry/pods0')
            self.watch_without_reading(second, b'/registry/pods/a\x1b[2J' + b'x' * 90)
            self.watch_without_reading(second, b'/registry/secrets/', b'/registry/secrets0')
            self.shown(third, 'Showing 1 of 3 watchers', 'clients', 'watchers', '--limit=1')
            first.put({f'/registry/pods/{i}': 'x' * 400_000 for i in range(6)})
            match = self.shown(
                third,
                r'\AKEYS.*\n'
                rf'/registry/pods/\* +(\w+) +{first.name} +{address_of(stalled)} '
                r'+[1-9] +unread for \d+s\n'
                rf'/registry/pods/a\\x1b.* {second.name} .* 0 +current\n\Z',
                'clients',
                'watchers',
                '/registry/pods/',
            )
            self.assertIn(
                f'from {address_of(stalled)} to {first.name}',
                third.ctl('clients', 'kill', match[1]),
            )
            while stalled.recv(1 << 20):
                pass
            self.shown(third, 'Showing 1 of 2 watchers', 'clients', 'watchers', '--limit=1')
            self.assertIn(
                'no connection has this ID', third.try_ctl('clients', 'kill', match[1]).stderr
            )

        with self.subTest('a heavy client'):
            heavy = second.connect()

            def is_first():
                for _ in range(3):
                    post_on(heavy, 'kv/range', {'key': encode('/'), 'range_end': encode('0')})
                return re.match(
                    rf'ID.*\n\w{{8}} +{second.name} +{address_of(heavy.sock)} .* MB\n',
                    third.ctl('clients', '--connections'),
                )

            wait_until(is_first, lambda: third.ctl('clients'))

        with self.subTest('a lease leak'):
            leaker = first.connect()
            for i in range(30):
                lease = json.loads(post_on(leaker, 'lease/grant', {'TTL': 7200}))['ID']
                post_on(leaker, 'kv/put', {'key': encode(f'/sessions/{i}'), 'lease': lease})
            post_on(leaker, 'lease/revoke', {'ID': lease})
            for member in first, second, third:
                member.call('lease/grant', {'TTL': 600})
            self.shown(
                third,
                rf'\ALEASES.*\n29 +29 +2h +\w{{8}} +{address_of(leaker.sock)} +- +/sessions/\d+\n'
                r'3 +0 +10m +\(3\) +127.0.0.1 +- +-\n\Z',
                'clients',
                'leases',
            )

        with self.subTest('a contended lock'):
            # The waiter's key sorts first, so only the create revisions give the right order.
            holder, waiter = first.connect(), second.connect()
            post_on(holder, 'lease/grant', {'TTL': 600, 'ID': 0xBB})
            post_on(holder, 'lock/lock', {'name': encode('jobs/nightly'), 'lease': 0xBB})
            post_on(waiter, 'lease/grant', {'TTL': 600, 'ID': 0xAA})
            second.begin_call('lock/lock', {'name': encode('jobs/nightly'), 'lease': 0xAA})
            self.shown(
                third,
                rf'\ANAME.*\njobs/nightly +holds +0+bb +10m +\w{{8}} +{address_of(holder.sock)}\n'
                rf'jobs/nightly +waits \(1\) +0+aa +10m +\w{{8}} +{address_of(waiter.sock)}\n\Z',
                'clients',
                'locks',
            )
            self.assertEqual(
                third.ctl('clients', 'locks', 'other'), 'No lock holders or waiters.\n'
            )

        with self.subTest('a renewal moves a lease to the renewing client'):
            renewer = third.connect()
            post_on(renewer, 'lease/keepalive', {'ID': 0xBB})
            self.shown(first, f'holds .* {address_of(renewer.sock)}$', 'clients', 'locks')

        with self.subTest('a member is down'):
            first.kill()
            for command in COMMANDS:
                self.shown(
                    third, f'^Not included: {first.name} does not respond.$', *command.split()
                )
                self.assertEqual(
                    json.loads(third.ctl(*command.split(), '-w', 'json'))['missing'][0]['name'],
                    first.name,
                )
            self.shown(third, '^30 +29 +2h +unknown ', 'clients', 'leases')

    def test_slow_says_where_a_write_waited(self):
        leader, follower = self.cluster(2).start()
        follower.pause()
        leader.headers = {'Grpc-Timeout': '500m'}
        self.assertNotEqual(
            leader.post('kv/put', {'key': encode('/slow/key'), 'value': encode('v')})[0], 200
        )
        follower.resume()
        match = self.shown(
            follower, rf'{leader.name} +\d+ms +log-sync \d+% +Put \(failed\) +/slow/key ', 'slow'
        )
        self.assertIn('log-sync: The write waited for the disks', re.sub(' +', ' ', match.string))

    def test_clients_reports_certificates(self):
        cluster = self.cluster(1)
        (member,) = cluster.members
        pem = self_signed_certificate(cluster.work, 'api-server')
        member.tls = tls_context(pem, pem)
        metrics_port = cluster.reserve_port()
        member.start(
            '--cert-file',
            pem,
            '--key-file',
            pem,
            '--trusted-ca-file',
            pem,
            '--client-cert-auth',
            f'--listen-metrics-urls=http://127.0.0.1:{metrics_port}',
        )
        idle = member.connect()
        idle.connect()
        expiry = ssl.cert_time_to_seconds(idle.sock.getpeercert()['notAfter'])

        def listed():
            tls = '--cacert', pem, '--cert', pem, '--key', pem
            report = json.loads(member.ctl(*tls, 'clients', '--connections', '-w', 'json'))
            for connection in report['connections']:
                if connection['client']['address'] == address_of(idle.sock):
                    return connection

        connection = wait_until(listed)
        self.assertEqual(connection['client']['user'], 'api-server')
        self.assertEqual(connection['certificate_expiry'], expiry)

        def metric():
            metrics = http_get(metrics_port, '/metrics')[1]
            pattern = r'\nmainstay_client_certificate_expiry_timestamp_seconds (.*)'
            return float(re.search(pattern, metrics)[1])

        self.assertEqual(metric(), expiry)
        idle.close()
        wait_until(lambda: metric() == float('inf'))

    def test_clients_groups_connections_and_tells_two_cas_of_one_name_apart(self):
        def openssl(*arguments):
            return subprocess.run(
                ['openssl', *arguments], check=True, capture_output=True, text=True
            ).stdout

        cluster = self.cluster(2)
        own = self_signed_certificate(cluster.work, 'member')
        bundle, contexts, issuers = own.read_text(), {}, {}
        for name in 'old', 'new':
            ca = self_signed_certificate(cluster.work, name, subject='/CN=etcd-ca\x1b')
            leaf = cluster.work / f'{name}-client.pem'
            leaf.write_text(
                openssl(
                    'req', '-x509', '-key', own, '-CA', ca, '-CAkey', ca, '-subj', '/CN=api-server'
                )
            )
            bundle += ca.read_text()
            fingerprint = openssl('x509', '-in', ca, '-noout', '-fingerprint', '-sha256')
            issuers[name] = fingerprint.partition('=')[2][:11]
            contexts[name] = tls_context(own, leaf, own)
        trusted = cluster.work / 'trusted.pem'
        trusted.write_text(bundle)
        first, second = cluster.members
        for member in first, second:
            member.tls = contexts['new']
        start_together(
            cluster.members,
            '--cert-file',
            own,
            '--key-file',
            own,
            '--trusted-ca-file',
            trusted,
            '--client-cert-auth',
        )

        def connect(member, ca, session=None):
            sock = socket.create_connection(('127.0.0.1', member.port), TIMEOUT_S)
            sock = self.enterContext(
                contexts[ca].wrap_socket(sock, server_hostname='127.0.0.1', session=session)
            )
            sock.sendall(b'GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n')
            sock.recv(1 << 16)
            return sock

        for member in first, second, first, second, first:
            connect(member, 'new')
        resumed = connect(first, 'old', connect(first, 'old').session)
        self.assertTrue(resumed.session_reused)

        clients = '--cacert', own, '--cert', own, '--key', own, 'clients'
        self.shown(second, rf'^\(5\) +\(2\) +127.0.0.1 +api-server .* {issuers["new"]}$', *clients)
        self.shown(second, rf'^{issuers["old"]} +2 +etcd-ca\\x1b$', *clients, '--limit=1')
        self.shown(
            second,
            rf'\AID.*\n\(2\) +{first.name} +127.0.0.1 +api-server .* {issuers["old"]}\n\(N\).*\n\n',
            *clients,
            '--issuer',
            issuers['old'].lower(),
        )
        self.shown(
            second, rf'{address_of(resumed)} .* {issuers["old"]}$', *clients, '--connections'
        )
        self.shown(second, r'\ANo connections with this issuer', *clients, '--issuer=00:00:00:00')
        self.assertIn('needs a fingerprint', second.try_ctl(*clients, '--issuer=etcd-ca').stderr)

    def test_the_operator_commands_need_the_root_role(self):
        member = self.member()
        member.ctl('user', 'add', 'alice:secret')
        member.enable_auth()
        harmless = (
            'status',
            'du',
            'top',
            'quota set /a/ --keys=1',
            'quota list',
            'quota status',
            'quota delete /a/',
        )
        for command in (
            *harmless,
            *COMMANDS,
            'clients kill 01234567',
            'backup now',
            'backup status',
            'backup list',
            'backup check',
        ):
            refused = member.try_ctl('--user=alice:secret', *command.split())
            self.assertEqual(refused.returncode, 1, command)
            self.assertEqual(refused.stdout, '', command)
            self.assertIn('permission denied', refused.stderr)
        for command in harmless:
            member.ctl('--user=root:secret', *command.split())
        connection = member.connect()
        post_on(connection, 'kv/range', {'key': encode('k')}, {'Authorization': member.log_in()})
        self.shown(
            member,
            f'{address_of(connection.sock)} +root ',
            '--user=root:secret',
            'clients',
            '--connections',
        )

    def test_abbreviations_keep_the_meaning_that_they_have_in_etcdctl(self):
        for short, name in (
            ('wat', 'watch'),
            ('le', 'lease'),
            ('loc', 'lock'),
            ('mo', 'move-leader'),
            ('u', 'user'),
            ('cli', 'clients'),
        ):
            self.assertRegex(
                run('mainstayctl', short, '--help').stdout, rf'Usage:\s+mainstayctl {name}\b'
            )


if __name__ == '__main__':
    main()
