"""Tests locks, comparisons, leases and logins while members are paused, cut off, handing over or
overloaded.
"""

import json
import re
import socket
import time

from tests.harness import TIMEOUT_S, FastTestCase, encode, http2, main, wait_until

NAME = {'name': encode('q')}


def wait_for_watchers(member, count):
    wait_until(
        lambda: f'\netcd_debugging_mvcc_watcher_total {count}\n' in member.metrics(), member.log
    )


def applied_index(member):
    return member.call('maintenance/status', {})['raftAppliedIndex']


def wait_for_entry_after(member, index):
    wait_until(lambda: applied_index(member) != index)


class LockTest(FastTestCase):
    def hold(self, member):
        member.call('lease/grant', {'ID': 2, 'TTL': 600})
        member.put({'q/1': ''})

    def test_the_end_of_an_abandoned_call_leaves_the_key_to_its_retry(self):
        for path in 'lock/lock', 'election/campaign':
            with self.subTest(path):
                member = self.member()
                self.hold(member)
                abandoned = member.begin_call(path, {**NAME, 'lease': 2})
                wait_for_watchers(member, 2)
                retry = member.begin_call(path, {**NAME, 'lease': 2})
                wait_for_watchers(member, 4)
                index = applied_index(member)
                abandoned.close()
                wait_for_entry_after(member, index)
                member.call('lock/unlock', {'key': encode('q/1')})
                self.assertIn(encode('q/2'), retry.getresponse().read().decode())
                self.assertEqual(member.contents(), {'q/2': ''})

    def test_a_member_that_wakes_does_not_release_a_lock_that_was_acquired_elsewhere(self):
        leader, frozen, _ = self.cluster(3).start()
        self.hold(leader)
        abandoned = frozen.begin_call('lock/lock', {**NAME, 'lease': 2})
        wait_for_watchers(frozen, 2)
        frozen.pause()
        abandoned.close()
        leader.call('lock/unlock', {'key': encode('q/1')})
        leader.call('lock/lock', {**NAME, 'lease': 2})
        frozen.resume()
        lock_call_ended = r'grpc_server_handled_total.*grpc_method="Lock".* 1\n'
        wait_until(lambda: re.search(lock_call_ended, frozen.metrics()))
        frozen.put({'later': ''})
        self.assertIn('q/2', leader.contents())

    def test_a_canceled_retry_leaves_the_queue(self):
        member = self.member()
        self.hold(member)
        member.call('kv/put', {'key': encode('q/2'), 'lease': 2})
        retry = member.begin_call('lock/lock', {**NAME, 'lease': 2})
        wait_for_watchers(member, 2)
        retry.close()
        wait_until(lambda: member.contents() == {'q/1': ''})


class ComparisonTest(FastTestCase):
    def test_a_transaction_with_only_a_comparison_needs_a_quorum(self):
        leader, follower = self.cluster(2).start()
        follower.put({'owner': 'me'})
        leader.kill()
        txn = {'compare': [{'key': encode('owner'), 'target': 'VALUE', 'value': encode('me')}]}
        self.assertEqual(follower.post('kv/txn', txn)[0], 503)
        txn['success'] = [{'request_range': {'key': encode('owner'), 'serializable': True}}]
        self.assertTrue(follower.call('kv/txn', txn)['succeeded'])


def time_to_live(member, lease):
    status, body = member.post('lease/timetolive', {'ID': lease})
    return int(json.loads(body).get('TTL', 0)) if status == 200 else float('inf')


class LeaseTest(FastTestCase):
    def test_a_pause_of_the_server_does_not_count_against_a_lease(self):
        member = self.member()
        member.call('lease/grant', {'ID': 1, 'TTL': 4})
        member.pause()
        renewal = member.begin_call('lease/keepalive', {'ID': 1})
        time.sleep(5)  # This is the length of the pause.
        member.resume()
        self.assertEqual(json.loads(renewal.getresponse().readline())['result'].get('TTL'), '4')
        wait_until(lambda: time_to_live(member, 1) == -1, interval=0.2)

    def assert_deadlines_survive(self, hand_over):
        leader, follower, _ = self.cluster(3).start()
        for lease in 1, 2:
            leader.call('lease/grant', {'ID': lease, 'TTL': 600})
        wait_until(lambda: time_to_live(leader, 1) <= 595, interval=0.2)
        renewed_at = time.monotonic()
        leader.call('lease/keepalive', {'ID': 2})
        hand_over(leader, follower)
        # If the TTLs were restarted, both leases would have the same deadline.
        wait_until(
            lambda: time_to_live(follower, 1) + 2 < time_to_live(follower, 2) <= 600,
            leader.log_tail,
            timeout=20,
            interval=0.2,
        )
        self.assertGreaterEqual(
            time_to_live(follower, 2) + 1, 600 - (time.monotonic() - renewed_at)
        )

    def test_a_leadership_transfer_passes_on_the_deadlines(self):
        def transfer(leader, follower):
            target = follower.call('maintenance/status', {})['header']['member_id']
            leader.call('maintenance/transfer-leadership', {'targetID': target})

        self.assert_deadlines_survive(transfer)

    def test_a_leader_that_shuts_down_passes_on_the_deadlines(self):
        self.assert_deadlines_survive(lambda leader, _: leader.stop())


class RangeEndTest(FastTestCase):
    def test_an_explicitly_empty_range_end_selects_one_key(self):
        """Generated clients omit an empty field. Before 3.7.5, etcd could take one that is present
        for an unbounded range.
        """
        member = self.member()
        only_a = b'\x0a\x01a\x12\x00'
        for method, request, deletes in (
            ('Range', only_a, False),
            ('Txn', b'\x12\x07\x0a\x05' + only_a, False),
            ('DeleteRange', only_a, True),
            ('Txn', b'\x12\x07\x1a\x05' + only_a, True),
        ):
            member.put({'a': 'requested', 'b': 'unrelated'})
            with (
                socket.create_connection(('127.0.0.1', member.port), TIMEOUT_S) as connection,
                connection.makefile('rb') as file,
            ):
                connection.sendall(
                    http2.HANDSHAKE + http2.grpc_call(1, f'/etcdserverpb.KV/{method}', request)
                )
                frames = iter(lambda: http2.read_frame(file), None)
                response = next(body for kind, _, _, body in frames if kind == http2.DATA)
            if deletes:
                self.assertNotIn(b'requested', response, request)
            else:
                self.assertIn(b'requested', response, request)
            self.assertNotIn(b'unrelated', response, request)
            self.assertEqual(list(member.contents()), ['b'] if deletes else ['a', 'b'], request)


class LoginTest(FastTestCase):
    def test_a_new_login_overtakes_a_backlog_without_starving_it(self):
        member = self.member('--bcrypt-cost=9')
        member.enable_auth()
        streams, order = range(1, 41, 2), []
        with (
            socket.create_connection(('127.0.0.1', member.port), TIMEOUT_S) as connection,
            connection.makefile('rb') as file,
        ):
            login = '/etcdserverpb.Auth/Authenticate', b'\x0a\x04root\x12\x06secret'
            calls = b''.join(http2.grpc_call(stream, *login) for stream in streams)
            connection.sendall(http2.HANDSHAKE + calls)
            while len(order) < len(streams):
                kind, _, stream, _ = http2.read_frame(file)
                if kind == http2.DATA:
                    order.append(stream)
        self.assertLessEqual({streams[1], streams[-1]}, set(order[:10]))


if __name__ == '__main__':
    main()
