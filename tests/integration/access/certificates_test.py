"""Tests that a cluster keeps serving when all members get the same new CA file or CRL at once."""

import contextlib
import http.client
import ssl
import subprocess

from tests.harness import TIMEOUT_S, FastTestCase, check_output, http_get, main, wait_until
from tests.harness.member_state import describe, unpack_etcd_member

KEPT = 'the new CA file would cut off working certificates; the previous CAs stay trusted'
OPENSSL_CONFIG = """
[req]
distinguished_name=empty
[empty]
[ca]
default_ca=own
[own]
database=index
default_md=sha256
default_crl_days=1
[leaf]
subjectAltName=IP:127.0.0.1
authorityKeyIdentifier=keyid,issuer:always
[server_only]
subjectAltName=IP:127.0.0.1
extendedKeyUsage=serverAuth
[other_host]
subjectAltName=IP:127.0.0.9
"""


def peer_port(member):
    return int(member.peer_url.rpartition(':')[2])


class CertificatesTest(FastTestCase):
    def prepare(self, cluster):
        """Creates the CA `old`, and the certificate `member` that all members share."""
        self.work = cluster.work
        (self.work / 'config').write_text(OPENSSL_CONFIG)
        (self.work / 'index').touch()
        self.create_ca('old')
        self.issue('member', 'old')
        self.install('ca', 'old.crt')
        self.publish_crl()

    def openssl(self, command):
        subprocess.run(
            ['openssl', *command.split()], cwd=self.work, check=True, capture_output=True
        )

    def create_key(self, name):
        self.openssl(f'genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256 -out {name}.key')

    def create_ca(self, name, key=None, key_id='hash'):
        """Writes `name`.crt with a random serial number. All CAs have the same subject."""
        if not key:
            self.create_key(name)
        self.openssl(
            f'req -x509 -config config -key {key or name}.key -subj /CN=ca '
            f'-out {name}.crt -addext basicConstraints=critical,CA:TRUE '
            f'-addext subjectKeyIdentifier={key_id} -addext authorityKeyIdentifier=none'
        )

    def issue(self, name, ca, extensions='leaf'):
        """Replaces `name`.pem with a new key, and a certificate that names the CA's identifiers."""
        self.create_key(name)
        self.openssl(f'req -new -config config -key {name}.key -subj /CN={name} -out request')
        self.openssl(
            f'x509 -req -in request -CA {ca}.crt -CAkey {ca}.key -extfile config '
            f'-extensions {extensions} -out {name}.crt'
        )
        self.install(f'{name}.pem', f'{name}.crt', f'{name}.key')

    def install(self, target, *sources):
        part = self.work / 'part'
        part.write_bytes(b''.join((self.work / source).read_bytes() for source in sources))
        part.rename(self.work / target)

    def publish_crl(self, *revoked):
        command = 'ca -config config -cert old.crt -keyfile old.key'
        for name in revoked:
            self.openssl(f'{command} -revoke {name}.crt')
        self.openssl(f'{command} -gencrl -out crl.new')
        self.install('crl', 'crl.new')

    def tls_flags(self, prefix):
        own = self.work / 'member.pem'
        return [
            f'--{prefix}cert-file={own}',
            f'--{prefix}key-file={own}',
            f'--{prefix}trusted-ca-file={self.work}/ca',
            f'--{prefix or "client-"}crl-file={self.work}/crl',
        ]

    def serve_metrics_with_tls(self, member):
        """Adds a port that uses the client port's TLS files. Returns its number."""
        port = member.cluster.reserve_port()
        member.flags += [*self.tls_flags(''), f'--listen-metrics-urls=https://127.0.0.1:{port}']
        return port

    def start_cluster(self):
        cluster = self.cluster(3)
        self.prepare(cluster)
        self.members = cluster.members
        self.metrics_ports = [self.serve_metrics_with_tls(member) for member in self.members]
        for member in self.members:
            member.peer_url = member.peer_url.replace('http:', 'https:')
            member.flags += self.tls_flags('peer-')
        cluster.start()

    def context(self, name):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.load_cert_chain(self.work / f'{name}.pem')
        return context

    def accepts(self, port, context):
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            return http_get(port, '/version', context)[0] in (200, 404)
        return False

    def assert_all_serve(self):
        for member in self.members:
            member.put({'key': member.name})

    def test_a_ca_that_is_renewed_with_the_same_key_stops_nobody(self):
        self.start_cluster()
        for key_id in 'hash', '0123456789abcdef':
            with self.subTest(key_id=key_id):
                self.create_ca('renewed', key='old', key_id=key_id)
                self.install('ca', 'renewed.crt')
                for member in self.members:
                    self.assertTrue(self.accepts(peer_port(member), self.context('member')))
                    self.assertEqual(member.metric('mainstay_tls_reload_failed'), 0)
        self.members[0].restart()
        self.assert_all_serve()

    def test_a_takeover_works_under_a_renewed_ca(self):
        cluster = self.cluster(1)
        member, state = cluster.members[0], unpack_etcd_member(cluster, '3.7')
        self.prepare(cluster)
        self.create_ca('renewed', key='old', key_id='0123456789abcdef')
        self.install('ca', 'renewed.crt')
        port = self.serve_metrics_with_tls(member)
        member.start()
        self.assertEqual(describe(member), state)
        self.assertTrue(self.accepts(port, self.context('member')))

    def test_an_unused_sha1_certificate_in_the_own_chain_does_no_harm(self):
        cluster = self.cluster(1)
        self.prepare(cluster)
        client = self.context('member')
        self.openssl('x509 -req -in request -CA old.crt -CAkey old.key -sha1 -out sha1.crt')
        self.install('member.pem', 'member.crt', 'sha1.crt', 'member.key')
        port = self.serve_metrics_with_tls(cluster.members[0])
        cluster.start()
        self.assertTrue(self.accepts(port, client))

    def test_certificates_can_be_renewed_in_a_directory_with_a_renewed_ca(self):
        self.work = self.cluster(0).work
        check_output('mainstayutl', 'cert', 'client', 'app', cwd=self.work)
        self.openssl('x509 -in ca/ca.crt -key ca/ca.key -days 9999 -out renewed.crt')
        self.install('ca/ca.crt', 'renewed.crt')
        output = check_output('mainstayutl', 'cert', 'renew', 'certs/app', cwd=self.work)
        self.assertIn('Renewed', output)

    def test_a_replaced_ca_stays_trusted_until_the_members_have_new_certificates(self):
        self.start_cluster()
        old = self.context('member')
        self.create_ca('new')
        self.install('ca', 'new.crt')
        for member in self.members:
            self.assertTrue(self.accepts(peer_port(member), old))
            member.wait_for_entry(KEPT)
            self.assertEqual(member.metric('mainstay_tls_reload_failed{role="peer"}'), 1)
        self.assert_all_serve()

        self.issue('member', 'new')
        for member in self.members:
            self.assertFalse(self.accepts(peer_port(member), old))
            self.assertEqual(member.metric('mainstay_tls_reload_failed{role="peer"}'), 0)
        self.assert_all_serve()

    def close_a_client_by_revocation(self, name, ports=None):
        """Revokes the certificate, and waits until every member has closed a connection with it."""
        connections = []
        for port in ports or self.metrics_ports:
            connection = http.client.HTTPSConnection(
                '127.0.0.1', port, timeout=TIMEOUT_S, context=self.context(name)
            )
            self.addCleanup(connection.close)
            connection.request('GET', '/livez')
            connection.getresponse().read()
            connections.append(connection)
        self.publish_crl(name)
        for connection in connections:
            with contextlib.suppress(ConnectionError, ssl.SSLError):
                self.assertEqual(connection.sock.recv(1), b'')

    def test_revoking_the_certificate_of_all_members_spares_only_their_open_connections(self):
        self.start_cluster()
        revoked = self.context('member')
        self.issue('client', 'old')
        self.close_a_client_by_revocation('member')
        # The second revocation shows that each member has had time to act on the first.
        self.close_a_client_by_revocation('client')
        for member in self.members:
            self.assertEqual(member.metric('mainstay_tls_connections_closed_total{role="peer"}'), 0)
            self.assertFalse(self.accepts(peer_port(member), revoked))
            self.assertEqual(member.metric('mainstay_tls_certificate_invalid{role="peer"}'), 1)
            # All members share the certificate, so a failed check would make them all unready.
            for path in '/readyz', '/health', '/livez':
                self.assertEqual(member.get(path)[0], 200, path)
        self.assert_all_serve()

        self.issue('member', 'old')
        closed = 'mainstay_tls_connections_closed_total{role="peer"}'
        wait_until(lambda: any(member.metric(closed) for member in self.members))
        self.assert_all_serve()

    def test_the_old_ca_closes_no_peer_connection_until_the_new_certificates_work(self):
        for mistake in 'server_only', 'other_host':
            with self.subTest(mistake=mistake):
                self.start_cluster()
                old = self.context('member')
                self.create_ca('new')
                self.install('ca', 'old.crt', 'new.crt')
                self.await_all_streams()
                self.issue('member', 'new', extensions=mistake)
                self.install('ca', 'new.crt')
                for member in self.members:
                    member.expect_log('keeping peer connections with withdrawn certificates')
                    self.assertFalse(self.accepts(peer_port(member), old))
                # This revocation shows that each member has had time to close connections.
                self.issue('client', 'new')
                self.close_a_client_by_revocation('client')
                self.assertEqual(self.closed_peer_connections(), 0)

                self.issue('member', 'new')
                wait_until(self.closed_peer_connections)
                self.assert_all_serve()

    def test_a_faulty_own_certificate_does_not_protect_a_revoked_stranger(self):
        self.start_cluster()
        self.issue('member', 'old', extensions='server_only')
        self.issue('stranger', 'old')
        self.close_a_client_by_revocation('stranger', ports=map(peer_port, self.members))

    def await_all_streams(self):
        wait_until(
            lambda: all(member.metric('etcd_network_active_peers') == 2 for member in self.members)
        )

    def closed_peer_connections(self):
        return sum(
            member.metric(f'mainstay_tls_connections_closed_total{{role="{role}"}}')
            for member in self.members
            for role in ('peer', 'peer-dial')
        )


if __name__ == '__main__':
    main()
