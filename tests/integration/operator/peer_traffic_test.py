"""Tests what members send each other: large values compressed, and revision reads."""

import contextlib
import functools
import http.client
import json
import threading
import time

from tests.harness import TestCase, encode, main, post_on, wait_until

SENT = 'etcd_network_peer_sent_bytes_total'


class PeerTrafficTest(TestCase):
    def test_all_hops_together_take_fewer_bytes_than_one_value(self):
        members = self.cluster(3).start()
        value = ''.join(f'line {number % 100}\n' for number in range(40_000))

        def bytes_sent_for_a_put(member):
            before = sum(each.metric(SENT) for each in members)
            member.put({member.name: value})
            for each in members:
                self.assertEqual(each.contents()[member.name], value)
            return int(sum(each.metric(SENT) for each in members) - before)

        for member in members:
            # Until a stream to a peer is open, entries go by POST, which is never compressed.
            wait_until(lambda member=member: bytes_sent_for_a_put(member) < len(value), member.log)
            self.assertIn(bytes_sent_for_a_put(member), range(1, len(value)))

    def test_an_api_servers_reads_on_one_member_notify_its_watch_on_another(self):
        holder, reader, _ = self.cluster(3).start()
        watch, reads = holder.connect(), reader.connect()
        self.addCleanup(reads.close)
        pods = {'key': encode('/pods/'), 'range_end': encode('/pods0'), 'progress_notify': True}
        requests = {'create_request': pods}, {'progress_request': {}}
        watch.request('POST', '/v3/watch', ''.join(map(json.dumps, requests)))
        responses, notified = watch.getresponse(), set()
        self.assertTrue(json.loads(responses.readline())['result']['created'])
        self.assertEqual(json.loads(responses.readline())['result']['watch_id'], '-1')
        rounds_end = time.monotonic() + 0.12  # Until then, every write is reported.

        def collect():
            with contextlib.suppress(OSError, http.client.HTTPException):  # The member has ended.
                for line in responses:
                    notified.add(
                        json.loads(line).get('result', {}).get('header', {}).get('revision')
                    )

        def is_followed_up(path, request, revisions):
            if time.monotonic() > rounds_end:
                reader.put({'/nodes/a': ''})
                revisions.add(json.loads(post_on(reads, path, request))['header']['revision'])
            return revisions & notified

        threading.Thread(target=collect, daemon=True).start()
        outdated = {'key': encode('/nodes/a'), 'target': 'MOD', 'mod_revision': 1}
        conflict = {
            'compare': [outdated],
            'success': [{'request_put': {'key': encode('/nodes/a')}}],
        }
        for call in ('kv/range', {'key': encode('/pods'), 'limit': 1}), ('kv/txn', conflict):
            wait_until(functools.partial(is_followed_up, *call, set()), holder.log)


if __name__ == '__main__':
    main()
