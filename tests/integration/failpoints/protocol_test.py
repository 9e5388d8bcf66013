"""Usage: protocol_test.py BIN_DIR [TEST...]

Tests that a server with failpoints speaks the protocol of gofail, etcd's failpoint library.
"""

import subprocess
import time

from tests.harness import TIMEOUT_S, FastTestCase, binary, encode, main, wait_until
from tests.harness.failpoints import Failpoints

DEFRAG = 'defragBeforeCopy'  # Each Defragment request reaches this failpoint exactly once.


class ProtocolTest(FastTestCase):
    def launch(self, settings=''):
        (member,) = self.cluster(1).members
        failpoints = Failpoints(member)
        failpoints.launch(settings)
        return member, failpoints

    def start(self, settings=''):
        member, failpoints = self.launch(settings)
        self.assertTrue(member.wait_ready(), member.log())
        return member, failpoints

    def test_failpoints_are_listed_set_read_and_deleted(self):
        _, failpoints = self.start('raftAfterSave=off;noSuchName=panic')
        request = failpoints.request
        listed = request('GET', '/')[1].splitlines()
        self.assertLessEqual(
            {'raftAfterSave=off', 'raftBeforeApplySnap=', 'storeFaultyAfterRename='}, set(listed)
        )
        self.assertEqual(failpoints.names(), sorted(set(failpoints.names())))
        self.assertEqual(
            request('GET', f'/{DEFRAG}'), (404, 'failed to GET: failpoint: failpoint is disabled\n')
        )
        self.assertEqual(request('GET', f'/{DEFRAG}/count')[0], 500)
        self.assertEqual(request('DELETE', f'/{DEFRAG}')[0], 400)
        self.assertEqual(request('PUT', f'/{DEFRAG}', 'sleep("1s")'), (204, ''))
        self.assertEqual(request('GET', f'/{DEFRAG}'), (200, 'sleep("1s")\n'))
        self.assertEqual(request('GET', f'/{DEFRAG}/count'), (200, '0'))
        self.assertEqual(
            request('PUT', '/failpoints', f'{DEFRAG}=print;afterCommit=return'), (204, '')
        )
        self.assertEqual(request('GET', f'/{DEFRAG}')[1], 'print\n')
        self.assertEqual(request('GET', '/afterCommit')[1], 'return\n')
        self.assertEqual(request('DELETE', f'/{DEFRAG}'), (204, ''))
        self.assertEqual(request('GET', f'/{DEFRAG}')[0], 404)

    def test_bad_requests_change_nothing(self):
        _, failpoints = self.start(f'{DEFRAG}=off')
        request = failpoints.request
        for terms in (
            '',
            'panik',
            '3',
            '3*',
            '3panic',
            '1.5*off',
            '1..5%off',
            'off->',
            'sleep',
            'sleep(1s)',
            'sleep(1',
            'break',
        ):
            self.assertEqual(
                request('PUT', f'/{DEFRAG}', terms),
                (400, 'fail to set failpoint: failpoint: could not parse terms\n'),
                terms,
            )
        for method, path, body, status in (
            ('PUT', '/noSuchName', 'off', 400),
            ('DELETE', '/noSuchName', None, 400),
            ('GET', '/noSuchName', None, 404),
            ('GET', '/noSuchName/count', None, 404),
            ('PUT', '/failpoints', 'noSuchName=off', 400),
            ('PUT', '/failpoints', DEFRAG, 400),
            ('POST', f'/{DEFRAG}', 'panic', 405),
        ):
            self.assertEqual(request(method, path, body)[0], status, (method, path))
        self.assertEqual(request('GET', f'/{DEFRAG}'), (200, 'off\n'))

    def test_a_chain_runs_the_first_term_that_its_count_and_probability_allow(self):
        member, failpoints = self.start(
            f'{DEFRAG}=0.0%panic->1*off->100.0%2*print->1*sleep("200ms")->1*sleep(200)'
        )
        printed, took = [], []
        for _ in range(6):
            began = time.monotonic()
            member.call('maintenance/defragment', {})
            took.append(time.monotonic() - began)
            printed.append(member.log().count(f'failpoint print: {DEFRAG}\n'))
        self.assertEqual(printed, [0, 1, 2, 2, 2, 2])
        self.assertGreaterEqual(min(took[3:5]), 0.2)
        self.assertEqual(failpoints.count(DEFRAG), 5, 'the sixth request found all terms used up')
        failpoints.enable(DEFRAG, 'off')
        self.assertEqual(failpoints.count(DEFRAG), 0)

    def test_the_request_that_enables_a_panic_gets_its_response(self):
        member, failpoints = self.start()
        failpoints.enable('raftBeforeLeaderSend', 'panic')
        member.begin_call('kv/put', {'key': 'a2V5'})
        member.process.wait(TIMEOUT_S)
        self.assertTrue(failpoints.panicked_at('raftBeforeLeaderSend'), member.log())

    def test_a_sleep_before_a_watch_response_delays_no_write(self):
        member, failpoints = self.start()
        responses = member.begin_call(
            'watch', {'create_request': {'key': encode('key')}}
        ).getresponse()
        self.assertIn(b'"created":true', responses.readline())
        member.put({'key': 'first'})
        # This response must have passed the failpoint.
        self.assertIn(b'"events"', responses.readline())
        failpoints.enable('beforeSendWatchResponse', 'sleep("1h")')
        member.put({'key': 'second'})
        wait_until(lambda: failpoints.count('beforeSendWatchResponse'))
        written = member.put({'key': 'third'})
        self.assertEqual(member.contents(), written)

    def test_malformed_settings_stop_the_startup(self):
        member, _ = self.launch('raftBeforeSave=panik')
        self.assertIn('could not parse terms', member.wait_for_fatal_error())

    def test_the_server_cannot_sync_or_rename_past_the_failpoints(self):
        # src/cmd/main/disk_failpoints.cc defines the first three functions. The others have no
        # failpoints.
        imported = subprocess.check_output(
            ['nm', '--dynamic', '--undefined-only', binary('mainstay')], text=True
        )
        self.assertIn(' fnmatch@', imported)
        self.assertNotRegex(imported, r' (fsync|fdatasync|rename|renameat2?|syncfs|sync)@')


if __name__ == '__main__':
    main()
