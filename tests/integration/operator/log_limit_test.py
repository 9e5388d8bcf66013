"""Tests that a stranger cannot fill the server log."""

import contextlib
import socket

from tests.harness import (
    TIMEOUT_S,
    FastTestCase,
    encode,
    main,
    self_signed_certificate,
    tls_context,
    wait_until,
)

ATTEMPTS = 400


class LogLimitTest(FastTestCase):
    def assert_limited_and_counted(self, member, message):
        def suppressed():
            reports = member.log_entries('suppressed repeated log lines')
            return sum(
                report['suppressed-lines'] for report in reports if report['message'] == message
            )

        wait_until(
            lambda: len(member.log_entries(message)) + suppressed() == ATTEMPTS, member.log_tail
        )
        self.assertGreater(suppressed(), 0)

    def test_rejected_connections_are_counted_instead_of_logged(self):
        (member,) = self.cluster(1).members
        pem = self_signed_certificate(member.cluster.work, 'server')
        member.tls = tls_context(pem)
        member.start('--cert-file', pem, '--key-file', pem)
        for _ in range(ATTEMPTS):
            with (
                socket.create_connection(('127.0.0.1', member.port), TIMEOUT_S) as stranger,
                contextlib.suppress(ConnectionError),
            ):
                stranger.sendall(b'\x16\x03\x01\x00\x04junk')
                stranger.recv(100)
        self.assert_limited_and_counted(member, 'rejected connection on client endpoint')

    def test_a_shutdown_reports_the_suppressed_lines(self):
        member = self.member()
        member.enable_auth()
        member.headers = {'Authorization': 'guessed.1'}
        for _ in range(ATTEMPTS):
            self.assertEqual(member.post('kv/put', {'key': encode('k')})[0], 401)
        member.stop()
        self.assert_limited_and_counted(member, 'invalid auth token')


if __name__ == '__main__':
    main()
