"""The log alone says who makes a member slow."""
import json
import re
import subprocess
import unittest

from harness import OperatorTest, address, await_line, certificate, ctl, enable_auth, encode, lines, until

COSTS, STATS, SLOW_APPLY = 'clients that cost most', 'request stats', 'apply request took too long'
ALL_ARE_SLOW = '--warning-unary-request-duration=1ns', '--warning-apply-duration=1ns'
EVERYTHING = {'key': encode('\0'), 'range_end': encode('\0')}


def ask(connection, path, request):
    connection.request('POST', '/v3/' + path, json.dumps(request))
    response = connection.getresponse()
    assert response.status == 200, response.read()
    return response.read()


def seconds(duration):
    units = {'ns': 1e-9, 'µs': 1e-6, 'ms': 1e-3, 's': 1, 'm': 60}
    return sum(float(number) * units[unit] for number, unit in re.findall(r'([\d.]+)([^\d.]+)', duration))


def stats_of(member, method):
    return await_line(member, STATS, lambda line: line['response type'].endswith('/' + method))


class Costs(OperatorTest):
    def test_who_lists_everything(self):
        """Fifty clients on five hosts send equally many ranges. One of them asks for all keys."""
        member = self.member('--client-cost-log-interval=1s')
        member.put({f'/registry/pods/{i}': 'v' * 100000 for i in range(40)} | {'/registry/leases/a': 'v'})
        clients = [self.connect(member, f'127.0.0.{2 + i % 5}') for i in range(50)]
        heavy = clients[17]

        def first_of_three():
            for client in clients:
                ask(client, 'kv/range', EVERYTHING if client is heavy else {'key': encode('/registry/leases/a')})
            # On a busy machine an interval may pass without a whole list.
            tops = [line['clients'][0] for line in lines(member, COSTS) if len(line['clients']) == 3]
            return next((top for top in tops if top['sent-bytes'] > 4000000 and top['requests'] > 0), None)

        top = until(first_of_three, member.log)
        self.assertEqual([top[name] for name in ('address', 'several-connections', 'method', 'prefix', 'ranges')],
                         ['%s:%d' % heavy.sock.getsockname(), False, '/etcdserverpb.KV/Range', '', True])

    def test_an_open_watch_counts_under_its_user(self):
        member = self.member('--client-cost-log-interval=1s')
        enable_auth(member, 'pw')
        self.spawn_ctl(member, '--user=root:pw', 'watch', '--prefix', '/jobs/', stdout=subprocess.DEVNULL)

        def watcher():
            ctl(member, '--user=root:pw', 'put', '/jobs/a', 'v' * 100000)
            return next((c for line in lines(member, COSTS) for c in line['clients'] if c['sent-bytes'] > 100000), None)

        found = until(watcher, member.log)
        self.assertEqual((found['method'], found['user'], found['prefix']), ('/etcdserverpb.Watch/Watch', 'root', '/jobs/'))


class SlowRequests(OperatorTest):
    def assert_phases(self, line, *names):
        phases = {name[5:]: seconds(text) for name, text in line.items() if name.startswith('time-')}
        self.assertLessEqual(set(names), set(phases))
        self.assertAlmostEqual(sum(phases.values()), seconds(line['time spent']))

    def test_lines_say_who_asked_for_what_and_where_the_time_went(self):
        leader, member, _ = self.cluster(3, *ALL_ARE_SLOW).start()
        member.put({'/a': 'v' * 900000})
        put = await_line(member, STATS, lambda line: line['request count'] == 1 and line['code'] == 'OK')
        self.assertEqual((put['level'], put['request content'], put['request size']), ('warn', 'key:"/a" value_size:900000', 900008))
        self.assert_phases(put, 'queue', 'log-sync', 'apply')
        applied = await_line(leader, SLOW_APPLY, lambda line: line['remote'] == put['remote'])
        self.assertEqual((applied['request'], applied['revision']), (put['request content'], put['revision']))
        member.contents()
        read = await_line(member, STATS, lambda line: line['response size'] > 900000)
        self.assertEqual((read['request content'], read['response count']), (r'key:"\x00" range_end:"\x00"', 1))
        self.assert_phases(read, 'queue', 'read-index', 'read', 'sending')
        await_line(member, SLOW_APPLY, lambda line: (line['prefix'], line['remote']) == ('read-only range ', read['remote']))

    def test_a_certificate_names_its_client(self):
        member, = self.cluster(1).members
        pem, url = certificate(member.cluster.work, 'apiserver'), 'https://' + address(member)
        member.start(*ALL_ARE_SLOW, '--listen-client-urls', url, '--cert-file', pem, '--key-file', pem, '--trusted-ca-file', pem)
        ctl(member, '--cert', pem, '--key', pem, '--cacert', pem, 'get', 'a')
        self.assertEqual(stats_of(member, 'Range')['user'], 'apiserver')

    def test_debug_logs_each_request_and_no_secret(self):
        member = self.member('--log-level=debug', '--warning-apply-duration=1ns')
        pair = {'key': encode('"\n' + 'k' * 9000), 'value': encode('hunter2')}
        member.call('kv/txn', {'compare': [{'target': 'VALUE', **pair}], 'failure': [{'request_txn': {'success': [{'request_put': pair}]}}],
                               'success': [{'request_range': {'key': pair['key']}}]})
        member.call('kv/txn', {'compare': [{'target': 'VALUE', **pair}] * 100})
        enable_auth(member, 'hunter2')
        token = member.call('auth/authenticate', {'name': 'root', 'password': 'hunter2'})['token']
        ctl(member, '--auth-jwt-token', token, 'put', 'a', 'hunter2')
        put = stats_of(member, 'Put')
        self.assertEqual((put['level'], put['user']), ('debug', 'root'))
        self.assertIn(r'compare:<target:VALUE key:"\"\nkkk', stats_of(member, 'Txn')['request content'])
        member.stop()
        self.assertLess(max(len(line['request content']) for line in lines(member, STATS)), 1500)
        for secret in 'hunter2', encode('hunter2'), token.split('.')[0], '$2', encode('$2a'):
            self.assertNotIn(secret, member.log())

    def test_many_slow_requests_are_counted_not_logged(self):
        member = self.member('--warning-unary-request-duration=1ns', '--warning-apply-duration=1h')
        client = self.connect(member)
        for _ in range(500):
            ask(client, 'kv/range', EVERYTHING)
        client.request('GET', '/metrics')
        counts = dict(re.findall(r'^mainstay_slow_(\w+)_total (\d+)', client.getresponse().read().decode(), re.M))
        member.stop()
        logged = len(lines(member, STATS))
        self.assertEqual(counts, {'requests': '500', 'request_lines_suppressed': str(500 - logged)})
        self.assertLess(logged, 250)
        self.assertEqual(lines(member, SLOW_APPLY), [])


unittest.main()
