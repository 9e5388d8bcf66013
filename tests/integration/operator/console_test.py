"""Tests the HTTP server of `mainstayctl console` without a browser. tests/interop/console_test.py
tests the page.
"""

import json
import re
import socket

from tests.harness import ROOT, TIMEOUT_S, FastTestCase, encode, main, run, wait_until
from tests.harness.backups import BackupCluster
from tests.harness.console import (
    Console,
    call,
    exchange,
    open_session,
    put_object,
    put_objects,
    request,
    stored_object,
)

READ_ONLY_METHODS = {
    'ClusterStatus',
    'Findings',
    'Clients',
    'Watchers',
    'SlowRequests',
    'Usage',
    'HotKeys',
    'Traffic',
    'Locks',
    'LeaseHolders',
}


def changes(console, **fields):
    """Opens a session, and returns the list of changes for a request with `fields`."""
    console.new_link()
    response = call(console, open_session(console), 'Changes', json.dumps(fields))
    assert response.status == 200, response.text
    return json.loads(response.text)


class ConsoleTest(FastTestCase):
    def setUp(self):
        self.server = self.member()

    def test_a_token_opens_one_session_and_nothing_else(self):
        console = Console(self.server)
        self.assertRegex(console.link, r'^http://127\.0\.0\.1:\d+/#token=[0-9a-f]{32}$')
        self.assertNotEqual(Console(self.server).token, console.token)
        for wrong in (None, '', console.token[:-1], console.token + '0', '0' * 32):
            self.assertEqual(exchange(console, wrong).status, 401, wrong)
            self.assertEqual(call(console, wrong).status, 401, wrong)
        self.assertEqual(call(console, console.token).status, 401)

        opened = exchange(console, console.token)
        secret = json.loads(opened.text)['secret']
        # A browser would send a cookie to every port of the host.
        self.assertIsNone(opened.getheader('Set-Cookie'))
        self.assertIn('A browser has opened the link', console.process.log())
        self.assertEqual(call(console, secret).status, 200)
        for wrong in (None, '', console.token, secret[:-1]):
            self.assertEqual(exchange(console, wrong).status, 401, wrong)
            self.assertEqual(call(console, wrong).status, 401, wrong)
        self.assertEqual(exchange(console, secret).status, 401)

    def test_a_new_link_replaces_the_unused_one_and_the_newest_16_sessions_stay_open(self):
        console = Console(self.server)
        unused, secrets = console.token, []
        for _ in range(17):
            console.new_link()
            self.assertEqual(exchange(console, unused).status, 401)
            secrets.append(open_session(console))
        self.assertEqual([call(console, secret).status for secret in secrets], [401] + [200] * 16)

    def test_other_host_names_and_other_origins_are_refused(self):
        console = Console(self.server)
        secret = open_session(console)
        console.new_link()
        hosts = [
            'evil.example',
            f'evil.example:{console.port}',
            '127.0.0.1.evil.example',
            'localhost.evil.example:80',
            'localhost:80@evil.example',
            'evil.localhost',
            '',
        ]
        origins = [
            'http://evil.example',
            'null',
            '',
            'http://127.0.0.1',
            f'http://127.0.0.1:{self.server.port}',
        ]
        host_headers = [{'Host': host} for host in hosts]
        origin_headers = [{'Origin': origin} for origin in origins]
        for headers in host_headers + origin_headers:
            responses = [
                request(console, 'GET', '/', **headers),
                exchange(console, console.token, **headers),
                call(console, secret, **headers),
            ]
            self.assertEqual([response.status for response in responses], [403] * 3, headers)
        preflight = request(console, 'OPTIONS', '/api/ClusterStatus', Origin='http://evil.example')
        self.assertIsNone(preflight.getheader('Access-Control-Allow-Origin'))
        self.assertEqual(exchange(console, console.token).status, 200)

    def test_an_ssh_tunnel_may_use_another_port(self):
        console = Console(self.server, f'--port={self.server.cluster.reserve_port()}')
        secret = open_session(console)
        for host in ('localhost:9000', '127.0.0.1:9000', '[::1]:9000', '[::1]', 'localhost'):
            self.assertEqual(
                call(console, secret, Host=host, Origin=f'http://{host}').status, 200, host
            )

    def test_the_console_listens_only_on_127_0_0_1(self):
        console = Console(self.server)
        with self.assertRaises(ConnectionRefusedError):
            socket.create_connection(('127.0.0.2', console.port), TIMEOUT_S).close()

    def test_only_read_only_methods_are_reachable(self):
        console = Console(self.server)
        secret = open_session(console)
        methods = re.findall(r'rpc (\w+)\(', (ROOT / 'proto/mainstay/admin.proto').read_text())
        self.assertIn('QuotaSet', methods)
        methods += [
            *READ_ONLY_METHODS,
            '',
            'Put',
            'etcdserverpb.KV/Put',
            'ClusterStatus/../QuotaSet',
            '../v3/kv/put',
        ]
        self.assertEqual(
            {method for method in methods if call(console, secret, method).status != 404},
            READ_ONLY_METHODS,
        )
        self.assertEqual(request(console, 'GET', '/api/ClusterStatus', secret).status, 404)
        self.assertEqual(request(console, 'POST', '/v3/kv/put', secret, '{}').status, 405)

    def test_diffs_show_only_what_the_flag_allows_and_never_a_secret(self):
        for kind in ('ConfigMap', 'Secret'):
            stored = {
                'apiVersion': 'v1',
                'kind': kind,
                'metadata': {'uid': 'u'},
                'data': {'a': 'hunter'},
            }
            self.server.put({kind: json.dumps(stored)})
        self.server.put(
            {'kubeconfig': json.dumps({'apiVersion': 'v1', 'kind': 'Config', 'token': 'hunter'})}
        )
        self.server.put({'plain': 'hunter'})
        for flags, expected in (
            (['--diffs=none'], []),
            ([], ['ConfigMap']),
            (['--diffs=all'], ['ConfigMap', 'plain', 'kubeconfig']),
        ):
            console = Console(self.server, *flags)
            secret = open_session(console)
            self.assertEqual(call(console, None, 'KeyChange').status, 401)
            texts = {
                key: call(console, secret, 'KeyChange', json.dumps({'key': encode(key)})).text
                for key in ('ConfigMap', 'Secret', 'plain', 'kubeconfig')
            }
            self.assertEqual([key for key, text in texts.items() if 'hunter' in text], expected)
        self.assertIn('a: (hidden)', texts['Secret'])

        self.server.ctl(
            'compact', self.server.call('kv/put', {'key': encode('plain')})['header']['revision']
        )
        self.assertIn(
            'is compacted',
            call(console, secret, 'KeyChange', json.dumps({'key': encode('plain')})).text,
        )

    def test_changes_quote_only_what_the_flag_allows_and_never_a_secret(self):
        for value in 'first', 'second':
            for kind in 'ConfigMap', 'Secret':
                put_object(self.server, kind, 'a', value, data={'a': f'{value}-in-{kind}'})
            config = {'apiVersion': 'v1', 'kind': 'Config', 'token': f'{value}-in-kubeconfig'}
            self.server.put({'/registry/configmaps/shop/b': json.dumps(config)})
            self.server.put({'/registry/configmaps/shop/c': f'{value}-in-plain'})
        self.server.ctl('del', '--prefix', '/registry/')
        for flags, expected in (
            (['--diffs=none'], set()),
            ([], {'ConfigMap'}),
            (['--diffs=all'], {'ConfigMap', 'kubeconfig', 'plain'}),
        ):
            console = Console(self.server, *flags)
            self.assertEqual(call(console, None, 'Changes').status, 401)
            text = json.dumps(changes(console))
            self.assertIn('secret/a -n shop', text)
            console.new_link()
            secret = open_session(console)
            for key in (
                'configmaps/shop/a',
                'secrets/shop/a',
                'configmaps/shop/b',
                'configmaps/shop/c',
            ):
                body = json.dumps({'key': encode(f'/registry/{key}')})
                text += call(console, secret, 'KeyWrites', body).text
            self.assertEqual(set(re.findall(r'-in-(\w+)', text)), expected)

    def test_a_list_of_changes_is_bounded_and_keeps_the_newest_diffs(self):
        member = self.member('--max-txn-ops=250', '--max-request-bytes=10000000')
        data = {'a': 'line\n' * 2000}
        maps = [stored_object('ConfigMap', f'{i:03}', 'script', data=data) for i in range(250)]
        put_objects(member, *maps)
        put_object(member, 'ConfigMap', 'last', 'person', data={'a': 'b'})
        listed = changes(Console(member))
        self.assertLess(len(json.dumps(listed)), 3 << 20)
        last, many = listed['entries']
        self.assertIn('a: b', last['writes'][0]['diff'])
        self.assertEqual(len(many['writes']), 200)
        self.assertIn("200 of the entry's 250 writes", many['advice'])
        self.assertIn('only for newer diffs', many['writes'][0]['diff'])
        self.assertIn('For the rest', many['writes'][-1]['diff'])

    def test_changes_continue_in_the_backups(self):
        cluster = self.enterContext(BackupCluster(1))
        (member,) = cluster.start()
        cluster.wait_for_backup(member)
        put_object(member, 'ConfigMap', 'a', 'helm', data={'mode': 'fast'})
        edit = put_object(member, 'ConfigMap', 'a', 'kubectl-edit', data={'mode': 'safe'})
        member.ctl('compaction', str(edit))
        console = Console(member, f'--scratch-dir={cluster.scratch}')
        for _ in range(2):  # The second search uses the same scratch directory.
            listed = changes(console, since='15m')
            entry = listed['entries'][0]
            self.assertEqual(entry['writes'][0]['summary'], 'data.mode: fast -> safe')
            self.assertIn(f'revert --entry {edit}', entry['command'])
            self.assertFalse(listed['incomplete'], listed)

        without = changes(Console(member, '--search-for=0'), since='15m')
        self.assertTrue(without['incomplete'])
        self.assertIn('--search-for=0 leaves the backups out', ' '.join(without['notes']))
        self.assertEqual([entry['command'] for entry in without['entries']], [''])

        console.process.kill()
        wait_until(lambda: not list(cluster.scratch.iterdir()))

    def test_commands_repeat_the_connection_flags_without_the_password(self):
        put_object(self.server, 'ConfigMap', 'a', 'helm', data={'mode': 'fast'})
        put_object(self.server, 'ConfigMap', 'a', 'kubectl-edit', data={'mode': 'safe'})
        self.server.enable_auth('hunter')
        console = Console(self.server, '--user=root:hunter')
        body = json.dumps({'key': encode('/registry/configmaps/shop/a')})
        of_key = json.loads(call(console, open_session(console), 'KeyChange', body).text)
        for suggestion in of_key, changes(console)['entries'][0]:
            self.assertRegex(
                suggestion['command'],
                rf'^mainstayctl revert .* --endpoints=\S*{self.server.address} --user=root$',
            )

    def test_no_undo_is_suggested_for_a_write_whose_change_is_unknown(self):
        for replicas in 1, 2:
            last = put_object(self.server, 'Deployment', 'web', 'helm', spec={'replicas': replicas})
        console = Console(self.server)
        secret = open_session(console)
        body = json.dumps({'key': encode('/registry/deployments/shop/web')})
        self.assertIn('revert deploy/web -n shop', call(console, secret, 'KeyChange', body).text)
        self.server.ctl('compaction', str(last))
        undo = json.loads(call(console, secret, 'KeyChange', body).text)
        self.assertEqual((undo['command'], undo['namespace']), ('', 'shop'))

    def test_no_other_write_stands_in_for_one_that_is_gone(self):
        edits = [put_object(self.server, 'ConfigMap', 'a', 'helm', data={'n': n}) for n in 'abc']
        self.server.ctl('compaction', str(edits[-1]))
        put_object(self.server, 'ConfigMap', 'a', 'helm', data={'n': 'd'})
        other = put_object(self.server, 'ConfigMap', 'b', 'helm', data={'n': 'e'})
        console = Console(self.server)
        secret = open_session(console)
        for revision in edits[1], other:
            body = {'key': encode('/registry/configmaps/shop/a'), 'revision': str(revision)}
            described = json.loads(call(console, secret, 'KeyChange', json.dumps(body)).text)
            self.assertEqual(list(described), ['diff'])
            self.assertIn('This write was not found', described['diff'])

    def test_a_write_from_before_a_restore_is_told_from_the_later_one_with_its_revision(self):
        cluster = self.enterContext(BackupCluster(1))
        (member,) = cluster.start()
        cluster.wait_for_backup(member)
        kept = put_object(member, 'ConfigMap', 'a', 'helm', data={'n': 'kept'})
        lost = put_object(member, 'ConfigMap', 'a', 'helm', data={'n': 'lost'})
        cluster.wait_until_archived(member)
        member.lose_disk()
        flags = '--from', cluster.url, f'--at={kept}', '--bump-revision=0'
        cluster.utl('restore', *flags, *member.identity_flags())
        member.start()
        self.assertEqual(put_object(member, 'ConfigMap', 'a', 'helm', data={'n': 'new'}), lost)
        cluster.wait_until_archived(member)
        console = Console(member, f'--scratch-dir={cluster.scratch}')
        secret = open_session(console)

        def ask(method, **fields):
            body = json.dumps({'key': encode('/registry/configmaps/shop/a'), **fields})
            return json.loads(call(console, secret, method, body).text)

        rows = [row for row in ask('KeyWrites')['revisions'] if row['revision'] == str(lost)]
        new, old = (ask('KeyChange', revision=str(lost), lineage=row['lineage']) for row in rows)
        self.assertIn('+ "n": new', new['diff'])
        self.assertIn('+ "n": lost', old['diff'])
        self.assertIn(f'--lineage={rows[1]["lineage"]}', old['command'])
        self.assertIn('not part of', ask('KeyWrites', lineage='0123456789abcdef')['message'])

    def test_malformed_and_large_requests_are_refused(self):
        console = Console(self.server)
        secret = open_session(console)
        for body in ('{', '{"unknown": 1}', '[' * 60000, b'\xff'):
            self.assertEqual(call(console, secret, body=body).status, 400, body[:20])
        for body in '{', '{"since": "soon"}', '{"since": 1}', '{"namespace": "a/b"}':
            self.assertEqual(call(console, secret, 'Changes', body).status, 400, body)
        for body in '{}', '{"key": "?"}', '{"key": "YQ==", "until": "x", "revision": "-1"}':
            for method in 'KeyWrites', 'KeyChange':
                self.assertEqual(call(console, secret, method, body).status, 400, body)
        self.assertEqual(call(console, secret, body='{}' + ' ' * 65535).status, 413)
        self.assertEqual(call(console, secret, body='{}' + ' ' * 65534).status, 200)

    def test_the_page_is_embedded_and_may_load_only_its_own_files(self):
        console = Console(self.server)
        for file in (ROOT / 'src/cmd/ctl/console/page').iterdir():
            self.assertEqual(request(console, 'GET', f'/{file.name}').text, file.read_text())
        self.assertIn(
            'Released under the MIT License', request(console, 'GET', '/chart.min.js').text
        )
        self.assertEqual(request(console, 'GET', '/../../etc/passwd').status, 404)

        page = request(console, 'GET', '/')
        self.assertEqual(page.getheader('Content-Type'), 'text/html; charset=utf-8')
        self.assertEqual(page.getheader('X-Content-Type-Options'), 'nosniff')
        policy = dict(
            directive.split(' ', 1)
            for directive in page.getheader('Content-Security-Policy').split('; ')
        )
        self.assertEqual(policy.pop('require-trusted-types-for'), "'script'")
        self.assertEqual(policy['default-src'], "'none'")
        self.assertEqual(policy['frame-ancestors'], "'none'")
        self.assertEqual(set(policy.values()), {"'none'", "'self'"})

    def test_member_ids_are_exact_strings_and_are_not_cached(self):
        console = Console(self.server)
        response = call(console, open_session(console))
        self.assertEqual(
            json.loads(response.text)['members'][0]['id'],
            self.server.call('maintenance/status', {})['header']['member_id'],
        )
        self.assertEqual(response.getheader('Cache-Control'), 'no-store')

    def test_the_console_uses_the_credentials_of_the_operator(self):
        self.server.ctl('user', 'add', 'alice:secret')
        self.server.ctl('user', 'add', 'bob:secret')
        self.server.ctl('user', 'grant-role', 'bob', 'root')
        self.server.enable_auth()
        refused = self.server.spawn_ctl(
            'console', '--user=alice:secret', f'--command-timeout={TIMEOUT_S}s'
        )
        self.assertEqual(refused.process.wait(TIMEOUT_S), 1)
        self.assertIn('permission denied', refused.log())

        console = Console(self.server, '--user=bob:secret')
        secret = open_session(console)
        self.assertEqual(call(console, secret).status, 200)
        self.server.ctl('--user=root:secret', 'user', 'revoke-role', 'bob', 'root')
        response = call(console, secret)
        self.assertEqual(response.status, 503)
        self.assertEqual(
            json.loads(response.text), {'code': 7, 'message': 'etcdserver: permission denied'}
        )

    def test_a_port_that_cannot_be_used_is_reported(self):
        for port, text in ((self.server.port, 'choose another --port'), (65536, 'at most 65535')):
            done = run(
                'mainstayctl',
                '--endpoints',
                self.server.address,
                f'--command-timeout={TIMEOUT_S}s',
                'console',
                f'--port={port}',
            )
            self.assertNotEqual(done.returncode, 0)
            self.assertIn(text, done.stderr)


if __name__ == '__main__':
    main()
