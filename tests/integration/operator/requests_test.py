"""Tests that the server log alone identifies the clients and requests that make a member slow."""

import re

from tests.harness import (
    ALL_KEYS,
    FastTestCase,
    encode,
    main,
    post_on,
    self_signed_certificate,
    wait_until,
)

COSTS, STATS, SLOW_APPLY = 'clients that cost most', 'request stats', 'apply request took too long'
ALL_ARE_SLOW = '--warning-unary-request-duration=1ns', '--warning-apply-duration=1ns'


def seconds(duration):
    units = {'ns': 1e-9, 'µs': 1e-6, 'ms': 1e-3, 's': 1, 'm': 60}
    return sum(
        float(number) * units[unit] for number, unit in re.findall(r'([\d.]+)([^\d.]+)', duration)
    )


def stats_of(member, method):
    return member.wait_for_entry(STATS, lambda line: line['response type'].endswith('/' + method))


class ClientCostTest(FastTestCase):
    def test_the_client_that_lists_all_keys_ranks_first(self):
        """Fifty clients on five hosts send the same number of range requests. One of them requests
        all keys.
        """
        member = self.member('--client-cost-log-interval=1s')
        member.put(
            {f'/registry/pods/{i}': 'v' * 100000 for i in range(40)} | {'/registry/leases/a': 'v'}
        )
        clients = [member.connect(f'127.0.0.{2 + i % 5}') for i in range(50)]
        heavy = clients[17]

        def first_of_three():
            for client in clients:
                post_on(
                    client,
                    'kv/range',
                    ALL_KEYS if client is heavy else {'key': encode('/registry/leases/a')},
                )
            # Every second, the member logs its most expensive clients. Find such a line in which
            # the top client has completed a large range request. On a busy machine, a second can
            # pass without one.
            tops = [
                line['clients'][0]
                for line in member.log_entries(COSTS)
                if len(line['clients']) == 3
            ]
            return next(
                (top for top in tops if top['sent-bytes'] > 4000000 and top['requests'] > 0), None
            )

        top = wait_until(first_of_three, member.log)
        self.assertEqual(top['address'], '%s:%d' % heavy.sock.getsockname())
        self.assertIs(top['several-connections'], False)
        self.assertEqual(top['method'], '/etcdserverpb.KV/Range')
        self.assertEqual(top['prefix'], '')
        self.assertIs(top['ranges'], True)

    def test_the_cost_of_an_open_watch_is_attributed_to_its_user(self):
        member = self.member('--client-cost-log-interval=1s')
        member.enable_auth('pw')
        member.log_in('pw')
        member.spawn_ctl('--user=root:pw', 'watch', '--prefix', '/jobs/')

        def watcher():
            member.put({'/jobs/a': 'v' * 100000})
            for line in member.log_entries(COSTS):
                for client in line['clients']:
                    if client['sent-bytes'] > 100000:
                        return client

        found = wait_until(watcher, member.log, interval=0.1)
        self.assertEqual(found['method'], '/etcdserverpb.Watch/Watch')
        self.assertEqual(found['user'], 'root')
        self.assertEqual(found['prefix'], '/jobs/')


class SlowRequestTest(FastTestCase):
    def assert_phases(self, line, *names):
        phases = {
            name[5:]: seconds(text) for name, text in line.items() if name.startswith('time-')
        }
        self.assertLessEqual(set(names), set(phases))
        self.assertAlmostEqual(sum(phases.values()), seconds(line['time spent']))

    def test_slow_request_lines_show_the_client_the_request_and_the_time_of_each_phase(self):
        leader, member, _ = self.cluster(3, *ALL_ARE_SLOW).start()
        member.put({'/a': 'v' * 900000})
        put = member.wait_for_entry(
            STATS, lambda line: line['request count'] == 1 and line['code'] == 'OK'
        )
        self.assertEqual(put['level'], 'warn')
        self.assertEqual(put['request content'], 'key:"/a" value_size:900000')
        self.assertEqual(put['request size'], 900008)
        self.assert_phases(put, 'queue', 'log-sync', 'apply')
        applied = leader.wait_for_entry(SLOW_APPLY, lambda line: line['remote'] == put['remote'])
        self.assertEqual(applied['request'], put['request content'])
        self.assertEqual(applied['revision'], put['revision'])
        member.contents()
        read = member.wait_for_entry(STATS, lambda line: line['response size'] > 900000)
        self.assertEqual(read['request content'], r'key:"\x00" range_end:"\x00"')
        self.assertEqual(read['response count'], 1)
        self.assert_phases(read, 'queue', 'read-index', 'read', 'sending')
        member.wait_for_entry(
            SLOW_APPLY,
            lambda line: (line['prefix'], line['remote']) == ('read-only range ', read['remote']),
        )

    def test_the_user_is_taken_from_the_client_certificate(self):
        (member,) = self.cluster(1).members
        pem = self_signed_certificate(member.cluster.work, 'apiserver')
        url = 'https://' + member.address
        member.start(
            *ALL_ARE_SLOW,
            '--listen-client-urls',
            url,
            '--cert-file',
            pem,
            '--key-file',
            pem,
            '--trusted-ca-file',
            pem,
        )
        member.ctl('--cert', pem, '--key', pem, '--cacert', pem, 'get', 'a')
        self.assertEqual(stats_of(member, 'Range')['user'], 'apiserver')

    def test_debug_logs_each_request_and_no_secret(self):
        member = self.member('--log-level=debug', '--warning-apply-duration=1ns')
        pair = {'key': encode('"\n' + 'k' * 9000), 'value': encode('hunter2')}
        member.call(
            'kv/txn',
            {
                'compare': [{'target': 'VALUE', **pair}],
                'success': [{'request_range': {'key': pair['key']}}],
                'failure': [{'request_txn': {'success': [{'request_put': pair}]}}],
            },
        )
        member.call('kv/txn', {'compare': [{'target': 'VALUE', **pair}] * 100})
        member.enable_auth('hunter2')
        token = member.call('auth/authenticate', {'name': 'root', 'password': 'hunter2'})['token']
        member.ctl('--auth-jwt-token', token, 'put', 'a', 'hunter2')
        put = stats_of(member, 'Put')
        self.assertEqual(put['level'], 'debug')
        self.assertEqual(put['user'], 'root')
        self.assertIn(
            r'compare:<target:VALUE key:"\"\nkkk', stats_of(member, 'Txn')['request content']
        )
        member.stop()
        self.assertLess(
            max(len(line['request content']) for line in member.log_entries(STATS)), 1500
        )
        for secret in 'hunter2', encode('hunter2'), token.split('.')[0], '$2', encode('$2a'):
            self.assertNotIn(secret, member.log())

    def test_many_slow_requests_are_counted_not_logged(self):
        member = self.member('--warning-unary-request-duration=1ns', '--warning-apply-duration=1h')
        client = member.connect()
        for _ in range(500):
            post_on(client, 'kv/range', ALL_KEYS)
        client.request('GET', '/metrics')
        metrics = client.getresponse().read().decode()
        counts = dict(re.findall(r'^mainstay_slow_(\w+)_total (\d+)', metrics, re.M))
        member.stop()
        logged = len(member.log_entries(STATS))
        self.assertEqual(counts, {'requests': '500', 'request_lines_suppressed': str(500 - logged)})
        self.assertLess(logged, 250)
        self.assertEqual(member.log_entries(SLOW_APPLY), [])


if __name__ == '__main__':
    main()
