"""Tests what the audit log records, and what it must never contain."""

import base64
import json
import socket

from tests.harness import (
    FastTestCase,
    encode,
    http2,
    main,
    self_signed_certificate,
    tls_context,
    wait_until,
)

DENIED = 'etcdserver: permission denied'


class AuditTest(FastTestCase):
    def setUp(self):
        (self.server,) = self.cluster(1).members
        self.path = self.server.cluster.work / 'audit.log'
        self.server.flags.append(f'--audit-log-file={self.path}')

    def records(self, method=''):
        lines = self.path.read_text().split('\n')[:-1]
        return [record for record in map(json.loads, lines) if record['method'].endswith(method)]

    def summary(self, *fields):
        """Stops the member, which writes all records. Returns the name of the method and `fields`
        for each record.
        """
        self.server.stop()
        return [
            (record['method'].rpartition('/')[2], *map(record.get, fields))
            for record in self.records()
        ]

    def test_reads_and_writes_are_recorded_with_their_keys_and_results(self):
        self.server.start()
        connection = self.server.begin_call(
            'kv/put', {'key': encode('/a'), 'value': encode('secret')}
        )
        connection.getresponse().read()
        self.server.ctl('get', '--prefix', '/')
        self.server.ctl(
            'txn', input='value("/a") = "other secret"\n\nput /b secret\n\ndel /a\nget /c\n\n'
        )
        lease = self.server.ctl('lease', 'grant', '600').split()[1]
        self.server.ctl('lease', 'keep-alive', '--once', lease)
        self.server.ctl('lease', 'revoke', lease)
        self.server.begin_call(
            'watch', {'create_request': {'key': encode('/w'), 'filters': ['NOPUT', 'NODELETE']}}
        ).getresponse().readline()
        self.server.post('kv/range', {'key': encode('/a'), 'revision': 99})
        self.server.get('/health')
        txn = {
            'compare': [{'target': 'VALUE', 'key': '/a', 'value_size': 12}],
            'success': [{'request_put': {'key': '/b', 'value_size': 6}}],
            'failure': [{'request_delete_range': {'key': '/a'}}, {'request_range': {'key': '/c'}}],
        }
        self.assertEqual(
            self.summary('request', 'result', 'revision'),
            [
                ('Put', {'key': '/a', 'value_size': 6}, 'OK', 2),
                ('Range', {'key': '/', 'range_end': '0'}, 'OK', 2),
                ('Txn', txn, 'OK', 3),
                ('LeaseGrant', {'TTL': 600}, 'OK', 3),
                ('LeaseRevoke', {'ID': lease.lstrip('0')}, 'OK', 3),
                (
                    'Watch',
                    {'create_request': {'key': '/w', 'filters': ['NOPUT', 'NODELETE']}},
                    'OK',
                    None,
                ),
                ('Range', {'key': '/a', 'revision': 99}, 'OutOfRange', None),
            ],
        )
        put, read, txn, grant, *_ = self.records()
        self.assertEqual(put['member'], 'm1')
        self.assertEqual(put['client'], '%s:%d' % connection.sock.getsockname())
        self.assertRegex(put['time'], r'^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z$')
        self.assertEqual(read['count'], 1)
        self.assertIs(txn['succeeded'], False)
        self.assertEqual(grant['lease'], lease.lstrip('0'))
        self.assertEqual(self.path.stat().st_mode & 0o777, 0o600)

    def test_administration_and_refusals_are_recorded_without_secrets(self):
        self.server.start()
        self.server.enable_auth('secret')
        tokens = [self.server.log_in('secret')]
        self.server.call('auth/user/add', {'name': 'eve', 'password': 'secret'})
        self.server.ctl('--user=root:secret', 'quota', 'set', '/q/', '--keys=9')
        self.server.post('cluster/member/remove', {'ID': 255})
        self.server.post('auth/authenticate', {'name': 'eve', 'password': 'wrong secret'})
        tokens.append(
            self.server.call('auth/authenticate', {'name': 'eve', 'password': 'secret'})['token']
        )
        self.server.headers = {'Authorization': tokens[1]}
        self.server.post('kv/put', {'key': encode('/a'), 'value': encode('secret')})
        self.assertIn(
            'secret',
            self.server.post('kv/put', {'key': encode('/a'), 'value': 'secret, but not base64'})[1],
        )
        self.server.begin_call(
            'watch', {'create_request': {'key': encode('/w')}}
        ).getresponse().readline()
        self.server.post('maintenance/snapshot', {})
        self.server.headers = {'Authorization': 'secret.1'}
        self.server.post('kv/range', {'key': encode('/a')})
        summary = self.summary('user', 'request', 'result', 'error')
        for expected in (
            ('UserGrantRole', '', {'user': 'root', 'role': 'root'}, 'OK', None),
            ('UserAdd', 'root', {'name': 'eve'}, 'OK', None),
            ('QuotaSet', 'root', {'quota': {'pattern': '/q/', 'keys': 9}}, 'OK', None),
            ('MemberRemove', 'root', {'ID': 'ff'}, 'NotFound', 'etcdserver: member not found'),
            (
                'Authenticate',
                '',
                {'name': 'eve'},
                'InvalidArgument',
                'etcdserver: authentication failed, invalid user ID or password',
            ),
            ('Put', 'eve', {'key': '/a', 'value_size': 6}, 'PermissionDenied', DENIED),
            ('Put', 'eve', {}, 'InvalidArgument', None),
            ('Watch', 'eve', {'create_request': {'key': '/w'}}, 'PermissionDenied', DENIED),
            ('Snapshot', 'eve', {}, 'PermissionDenied', DENIED),
            ('Range', '', {'key': '/a'}, 'Unauthenticated', 'etcdserver: invalid auth token'),
        ):
            self.assertIn(expected, summary)
        for secret in ['secret', encode('secret'), *tokens]:
            self.assertNotIn(secret, self.path.read_text())

    def test_a_client_without_a_login_causes_only_short_records(self):
        self.server.start()
        self.server.enable_auth()
        self.server.post(
            'kv/txn', {'success': [{'request_range': {'key': encode('k' * 1000)}}] * 100}
        )
        self.server.begin_call(
            'watch', {'create_request': {'key': encode('/w'), 'start_revision': -1}}
        ).getresponse().readline()
        (_, request, refusal), (_, _, watch_result) = self.summary('request', 'result')[-2:]
        self.assertIs(request['truncated'], True)
        self.assertEqual(refusal, 'InvalidArgument')
        self.assertEqual(watch_result, 'OutOfRange')
        self.assertLess(len(request['summary']), 2000)

    def test_an_excluded_user_appears_only_with_refusals_and_administration(self):
        certificate = self_signed_certificate(self.server.cluster.work, 'apiserver')
        self.server.tls = tls_context(certificate, certificate)
        self.server.start(
            '--audit-log-exclude-users=apiserver',
            '--client-cert-auth',
            f'--trusted-ca-file={certificate}',
            f'--cert-file={certificate}',
            f'--key-file={certificate}',
        )
        self.server.put({'/a': ''})
        self.server.contents()
        self.server.is_leader()
        self.server.begin_call(
            'watch', {'create_request': {'key': encode('/w')}}
        ).getresponse().readline()
        self.server.post('kv/put', {'key': encode('/a'), 'lease': 7})
        self.server.call('cluster/member/list', {})
        self.assertEqual(
            self.summary('user', 'result'),
            [('Put', 'apiserver', 'NotFound'), ('MemberList', 'apiserver', 'OK')],
        )

    def test_a_write_is_recorded_with_its_revision_although_its_client_has_canceled_it(self):
        self.server.start()
        with socket.create_connection(('127.0.0.1', self.server.port)) as client:
            # The request and its cancellation arrive together, so the call ends before the write is
            # applied.
            client.sendall(
                http2.HANDSHAKE
                + http2.grpc_call(1, '/etcdserverpb.KV/Put', b'\x0a\x02/a')
                + http2.frame(http2.RST_STREAM, 0, 1, (8).to_bytes(4, 'big'))
            )
            wait_until(lambda: len(self.records()) == 2, self.path.read_text)
        self.assertEqual(
            self.summary('request', 'result', 'revision', 'late'),
            [('Put', {'key': '/a'}, 'Canceled', None, None), ('Put', {'key': '/a'}, 'OK', 2, True)],
        )

    def test_a_client_cannot_delay_its_record_by_waiting(self):
        self.server.start()
        self.server.call('lock/lock', {'name': encode('/lock')})
        self.server.begin_call('lock/lock', {'name': encode('/lock')})
        wait_until(lambda: len(self.records()) == 3, self.path.read_text)
        self.assertEqual(
            [(record['request'], record['result']) for record in self.records()],
            [({'name': '/lock'}, result) for result in ('Started', 'OK', 'Started')],
        )

    def test_a_hostile_key_stays_inside_its_record(self):
        self.server.start()
        key = b'"}\n{"user":"root"\\\x1b[2J\x00\xff\xc2\x9b' + '\u202eé'.encode()
        self.server.call('kv/put', {'key': base64.b64encode(key).decode()})
        self.assertEqual(
            self.summary('request'),
            [('Put', {'key': r'\"}\n{\"user\":\"root\"\\\x1b[2J\x00\xff\u009b\u202eé'})],
        )

    def test_a_line_that_a_crash_has_cut_off_does_not_damage_the_next_record(self):
        self.path.write_text('{"time":')
        self.server.start()
        self.server.put({'/a': ''})
        self.server.stop()
        cut_off, record = self.path.read_text().splitlines()
        self.assertEqual(cut_off, '{"time":')
        self.assertEqual(json.loads(record)['revision'], 2)

    def test_rotation_loses_no_record(self):
        self.server.start('--audit-log-rotation-config-json={"maxsize": 1}')
        for _ in range(12):
            self.server.call('kv/txn', {'compare': [{'key': encode('k' * 1000)}] * 100})
        self.server.stop()
        files = [path.read_text() for path in self.path.parent.glob('audit*.log')]
        results = [json.loads(line)['result'] for text in files for line in text.splitlines()]
        self.assertEqual(len(files), 2)
        self.assertEqual(results.count('OK'), 12)


if __name__ == '__main__':
    main()
