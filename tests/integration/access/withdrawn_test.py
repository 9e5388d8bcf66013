"""Tests that rights end when they are withdrawn, also for calls that are already running."""

import json
import socket

from tests.harness import TIMEOUT_S, FastTestCase, encode, http2, main, wait_until

PREFIX = {'key': encode('app'), 'range_end': encode('apq')}
KEY = {'key': encode('app/x')}


class WithdrawnTest(FastTestCase):
    def start(self, *flags):
        """Starts a member on which the user `u` may read and write PREFIX, and read the keys `app`
        and `other`.
        """
        self.server = self.member(*flags)
        self.server.call('auth/user/add', {'name': 'u', 'password': 'p'})
        self.server.call('auth/role/add', {'name': 'r'})
        self.server.call('auth/user/grant', {'user': 'u', 'role': 'r'})
        for key in 'app', 'other':
            self.grant('READ', {'key': encode(key)})
        self.grant('READWRITE', PREFIX)
        self.server.enable_auth()
        self.server.log_in()
        self.token = self.server.call('auth/authenticate', {'name': 'u', 'password': 'p'})['token']

    def grant(self, kind, keys):
        self.server.call('auth/role/grant', {'name': 'r', 'perm': {'permType': kind, **keys}})

    def revoke(self):
        self.server.call('auth/role/revoke', {'role': 'r', **PREFIX})

    def begin(self, path, *requests):
        connection = self.server.connect()
        connection.request(
            'POST',
            '/v3/' + path,
            ''.join(map(json.dumps, requests)),
            {'Authorization': self.token} if self.token else {},
        )
        return connection

    def call(self, path, request):
        return self.begin(path, request).getresponse().read().decode()

    def watch(self, *ranges):
        stream = self.begin('watch', *({'create_request': keys} for keys in ranges)).getresponse()
        for _ in ranges:
            self.assertNotIn('canceled', json.loads(stream.readline())['result'])
        return stream

    def assert_next(self, stream, text):
        self.server.put({'app/x': 'new'})
        self.assertIn(text, stream.readline().decode())

    def test_a_permission_that_is_lowered_to_read_allows_no_writes(self):
        self.start()
        stream = self.watch(KEY)
        self.grant('READ', PREFIX)
        self.assertIn('permission denied', self.call('kv/put', KEY))
        self.assertEqual(
            self.server.call('auth/role/get', {'role': 'r'})['perm'],
            [{'key': encode('app')}, PREFIX, {'key': encode('other')}],
        )
        self.assert_next(stream, encode('new'))

    def test_a_revoked_permission_cancels_only_the_watchers_that_need_it(self):
        self.start()
        stream = self.watch(PREFIX, {'key': encode('other')})
        self.revoke()
        self.assert_next(stream, 'permission denied')
        self.server.put({'other': 'visible'})
        self.assert_next(stream, encode('visible'))

    def test_an_idle_watch_ends_with_its_role(self):
        self.start()
        stream = self.watch(KEY)
        self.server.call('auth/user/revoke', {'name': 'u', 'role': 'r'})
        self.assertIn(b'permission denied', stream.readline())

    def test_a_watch_ends_with_its_user_or_password(self):
        for path, request in ('delete', {}), ('changepw', {'password': 'q'}):
            with self.subTest(path):
                self.start()
                stream = self.watch(KEY)
                self.server.call('auth/user/' + path, {'name': 'u', **request})
                self.assert_next(stream, 'log in again')

    def test_an_anonymous_watch_ends_when_authentication_is_enabled(self):
        self.server, self.token = self.member(), None
        stream = self.watch(KEY)
        self.server.enable_auth()
        self.server.log_in()
        self.assert_next(stream, 'log in again')

    def start_with_jwt(self):
        key = self.cluster(0).work / 'key'
        key.write_text('k' * 32)
        self.start(f'--auth-token=jwt,sign-method=HS256,priv-key={key}')

    def test_a_watch_outlives_its_token(self):
        self.start_with_jwt()
        stream = self.watch(KEY)
        self.server.call('auth/role/add', {'name': 'unrelated'})
        self.assertIn('is old', self.call('kv/range', KEY))
        self.server.log_in()
        self.assert_next(stream, encode('new'))

    def test_a_jwt_ends_with_its_user_or_password(self):
        self.start_with_jwt()
        self.server.call('auth/user/delete', {'name': 'u'})
        self.assertIn('is old', self.call('lease/grant', {'TTL': 60}))
        self.server.call('auth/user/changepw', {'name': 'root', 'password': 'q'})
        self.assertIn('is old', self.server.post('auth/disable', {})[1])

    def test_a_jwt_survives_an_unrelated_change_and_a_restart(self):
        self.start_with_jwt()
        self.server.call('auth/role/add', {'name': 'unrelated'})
        flags = map(str, self.server.process.args)
        self.server.restart(*(flag for flag in flags if flag.startswith('--auth-token')))
        self.assertIn('"TTL"', self.call('lease/grant', {'TTL': 60}))

    def test_an_observer_ends_with_its_permission(self):
        self.start()
        self.server.put({'app/x': 'old'})
        stream = self.begin('election/observe', {'name': encode('app')}).getresponse()
        self.assertIn(encode('old'), stream.readline().decode())
        self.revoke()
        self.assert_next(stream, 'permission denied')

    def test_a_waiter_that_loses_its_permission_leaves_the_queue(self):
        for path in 'lock/lock', 'election/campaign':
            with self.subTest(path):
                self.start()
                self.server.put({'app/x': 'holder'})
                self.server.call('lease/grant', {'ID': 1, 'TTL': 600})
                waiter = self.begin(path, {'name': encode('app'), 'lease': 1})
                wait_until(lambda: 'app/1' in self.server.contents())
                self.revoke()
                self.server.call('kv/deleterange', KEY)
                self.assertIn(b'permission denied', waiter.getresponse().read())
                wait_until(lambda: not self.server.contents())

    def test_a_download_ends_with_its_permission(self):
        self.start()
        self.server.put({f'big{i}': 'x' * 100_000 for i in range(30)})
        for method, request in (
            ('Maintenance/Snapshot', b''),
            ('KV/RangeStream', b'\x0a\x01b\x12\x01c'),
        ):
            with (
                self.subTest(method),
                socket.create_connection(('127.0.0.1', self.server.port), TIMEOUT_S) as connection,
                connection.makefile('rb') as file,
            ):
                self.server.call('auth/user/grant', {'user': 'u', 'role': 'root'})
                decoder, fields = self.server.cluster.close_later(http2.HeaderDecoder()), {}
                connection.sendall(
                    http2.HANDSHAKE
                    + http2.grpc_call(1, '/etcdserverpb.' + method, request, token=self.token)
                )
                while 'grpc-status' not in fields:
                    kind, _, _, payload = http2.read_frame(file)
                    fields = decoder.decode(payload) if kind == http2.HEADERS else {}
                    if ':status' in fields:  # The download has begun, and flow control holds it up.
                        self.assertNotIn('grpc-status', fields)
                        self.server.call('auth/user/revoke', {'name': 'u', 'role': 'root'})
                        increment = (1 << 30).to_bytes(4, 'big')
                        windows = [
                            http2.frame(http2.WINDOW_UPDATE, 0, stream, increment)
                            for stream in (0, 1)
                        ]
                        connection.sendall(b''.join(windows))
                self.assertEqual(fields.get('grpc-message'), 'etcdserver: permission denied')


if __name__ == '__main__':
    main()
