"""Tests the interfaces that operators use: help, log messages, profiles and make-mirror. Also tests
damage_store.
"""

import concurrent.futures
import gzip
import os
import pty
import re
import select
import unittest.mock

from tests.harness import (
    TIMEOUT_S,
    FastTestCase,
    check_output,
    encode,
    main,
    run,
    self_signed_certificate,
    wait_until,
)


def put_in_one_txn(member, keys, value='v'):
    puts = [{'request_put': {'key': encode(key), 'value': encode(value)}} for key in keys]
    member.call('kv/txn', {'success': puts})


class MessageTest(FastTestCase):
    def test_help_shows_defaults_and_the_startup_line_shows_every_flag(self):
        defaults = dict(
            re.findall(r"^  --(\S+) '(.*)'$", run('mainstay', '--help=all').stdout, re.M)
        )
        self.assertEqual(defaults['snapshot-count'], '10000')
        self.assertEqual(defaults['pre-vote'], 'true')
        self.assertEqual(defaults['warning-apply-duration'], '100ms')
        self.assertEqual(defaults['listen-peer-urls'], 'http://localhost:2380')
        with unittest.mock.patch.dict(
            os.environ, ETCD_DISCOVERY_PASSWORD='hunter2', ETCD_ROOT_PASSWORD='hunter2'
        ):
            member = self.member(
                '--snapshot-catchup-entries=1000',
                '--discovery-user=me:hunter2',
                '--v2-deprecation=gone',
                '--max-snapshots=9',
                '--bootstrap-defrag-threshold-megabytes=1000',
            )
        (start,) = member.log_entries('starting an etcd server')
        self.assertLessEqual(set(defaults), set(start))
        self.assertEqual(start['listen-peer-urls'], [member.peer_url])
        self.assertEqual(start['quota-backend-bytes'], 2 << 30)
        self.assertNotIn('hunter2', member.log())
        for text in (
            '"snapshot-catchup-entries":1000',
            '"v2-deprecation":"write-only"',
            'Skipping defragmentation',
            '--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8',
            '--v2-deprecation is deprecated and scheduled for removal in v3.8. '
            'The default value is enforced',
        ):
            self.assertIn(text, member.log())

    def test_the_allocator_accepts_its_options_silently(self):
        self.assertEqual(run('mainstay', '--version').stderr, '')

    def test_each_flag_without_effect_warns(self):
        flags = dict(
            re.findall(
                r"^  --(\S+) '(.*)'\n    No effect", run('mainstay', '--help=all').stdout, re.M
            )
        )
        self.assertIn('backend-batch-limit', flags)
        member = self.member(*(f'--{name}={value}' for name, value in flags.items()))
        self.assertEqual(
            {line['flag'] for line in member.log_entries('this flag has no effect in Mainstay')},
            set(flags),
        )

    def test_a_quota_above_8_gb_causes_no_warning(self):
        member = self.member(f'--quota-backend-bytes={100 << 30}')
        member.put({'key': 'value'})
        self.assertEqual(int(member.call('maintenance/status', {})['dbSizeQuota']), 100 << 30)
        self.assertNotRegex(member.log(), '"level":"warn".*quota')

    def test_a_restart_finishes_an_interrupted_compaction(self):
        member = self.member('--compaction-batch-limit=1', '--compaction-sleep-interval=1h')
        for i in range(10):
            member.put({'key': str(i)})
        member.call('kv/compaction', {'revision': 5})
        wait_until(lambda: 'db_compaction_keys_total 3' in member.metrics(), member.log)
        member.stop()
        self.assertNotIn('finished scheduled compaction', member.log())
        member.start()
        self.assertEqual(
            member.wait_for_entry('finished scheduled compaction')['compact-revision'], 5
        )

    def test_a_restore_logs_the_members_that_it_adds(self):
        member = self.member()
        work = member.cluster.work
        member.ctl('snapshot', 'save', work / 'db')
        self.assertRegex(
            run(
                'mainstayutl', 'snapshot', 'restore', work / 'db', '--data-dir', work / 'new'
            ).stderr,
            'added member.*"added-peer-id":"8e9e05c52164694d"',
        )

    def test_a_member_logs_that_a_peer_rejects_its_certificate_name(self):
        cluster = self.cluster(2)
        files = [self_signed_certificate(cluster.work, member.name) for member in cluster.members]
        trusted = cluster.work / 'ca.pem'
        trusted.write_text(
            ''.join(file.read_text().partition('-----END PRIVATE KEY-----\n')[2] for file in files)
        )
        for member in cluster.members:
            member.peer_url = member.peer_url.replace('http', 'https')
        for member, file in zip(cluster.members, files, strict=True):
            member.launch(
                '--peer-cert-file',
                file,
                '--peer-key-file',
                file,
                '--peer-trusted-ca-file',
                trusted,
                '--peer-cert-allowed-cn=m1',
            )
        self.assertTrue(
            cluster.members[1].wait_for_log('remote error: tls: bad certificate'),
            cluster.members[1].log(),
        )


class ProfileTest(FastTestCase):
    def profile_under_load(self, member, name):
        def fetch():
            connection = member.connect()
            connection.request('GET', '/debug/pprof/' + name)
            response = connection.getresponse()
            body = response.read()
            connection.close()
            return gzip.decompress(body) if response.status == 200 else body

        with concurrent.futures.ThreadPoolExecutor() as pool:
            profile = pool.submit(fetch)
            while not profile.done():
                member.metrics()
        return profile.result()

    def test_profiles_are_disabled_by_default(self):
        self.assertEqual(self.member().get('/debug/pprof/heap')[0], 404)

    def test_cpu_profiles_contain_function_names_and_run_one_at_a_time(self):
        member = self.member('--enable-pprof')
        self.assertEqual(member.get('/debug/pprof/profile?seconds=9999999999999')[0], 400)
        rivals = [member.connect() for _ in range(2)]
        for rival in rivals:
            rival.request('GET', '/debug/pprof/profile?seconds=3000')
        (refused,), _, _ = select.select([rival.sock for rival in rivals], [], [], TIMEOUT_S)
        self.assertIn(b' 500 ', refused.recv(100))
        for rival in rivals:
            rival.close()
        wait_until(
            lambda: b'RenderText' in self.profile_under_load(member, 'profile?seconds=1'),
            member.log,
        )

    def test_the_heap_profile_names_the_allocating_functions(self):
        member = self.member('--enable-pprof')
        # Look for jemalloc's file name, or for the prefix of its messages.
        if not re.search(rb'libjemalloc\.so|<jemalloc>', member.binary.read_bytes()):
            self.skipTest('this build does not use jemalloc')
        with unittest.mock.patch.dict(os.environ, MALLOC_CONF='prof:true'):
            if 'Invalid conf pair: prof:true' in run('mainstay', '--version').stderr:
                self.skipTest("this build's jemalloc lacks profiling")

        def profile_names_the_applier():
            member.put({'k': 'v' * 500000})
            return b'Applier' in self.profile_under_load(member, 'heap')

        wait_until(profile_names_the_applier, member.log)


class CommandLineTest(FastTestCase):
    def test_make_mirror_copies_all_pages_and_then_follows_changes(self):
        source, copy = self.member(), self.member('--max-txn-ops=2')
        for page in range(9):
            put_in_one_txn(source, [f'o_{page}_{i}' for i in range(112)])
        source.put({'other': 'v'})
        source.spawn_ctl(
            'make-mirror', '--prefix=o_', '--dest-prefix=d_', '--max-txn-ops=2', copy.address
        )
        wait_until(lambda: copy.call('kv/range', {'key': encode('d_8_99')}).get('kvs'), copy.log)
        put_in_one_txn(source, ['o_a', 'o_b', 'o_c'])
        source.call('kv/deleterange', {'key': encode('o_0_0')})
        source.put({'o_a': 'new'})
        expected = {
            'd' + key[1:]: value for key, value in source.contents().items() if key != 'other'
        }
        wait_until(lambda: copy.contents() == expected, copy.log)

    def test_make_mirror_does_not_overwrite_its_own_source(self):
        source = self.member()
        source.put({'a/x': 'outer', 'a/b/x': 'inner'})
        wait_until(lambda: 'history_id' in source.ctl('history', 'a/x', '-w', 'json'))
        failed = run(
            'mainstayctl',
            '--endpoints',
            source.address,
            'make-mirror',
            '--prefix=a/',
            '--dest-prefix=a/b/',
            source.address,
        )
        self.assertIn('would overwrite its own source', failed.stderr)
        self.assertEqual(source.contents(), {'a/x': 'outer', 'a/b/x': 'inner'})

    def test_make_mirror_from_a_revision_with_a_login(self):
        source, copy = self.member(), self.member()
        source.put({'o_2': 'v', 'o_3': 'v', 'o_4': 'v'})
        source.call('kv/compaction', {'revision': 3})
        copy.enable_auth('pw')
        failed = run(
            'mainstayctl', '--endpoints', source.address, 'make-mirror', '--rev=2', copy.address
        )
        self.assertEqual(failed.returncode, 1)
        self.assertEqual(
            failed.stderr, 'Error: etcdserver: mvcc: required revision has been compacted\n'
        )
        source.spawn_ctl(
            'make-mirror',
            '--prefix=o_',
            '--no-dest-prefix',
            '--rev=4',
            '--dest-user=root:pw',
            copy.address,
        )
        self.assertEqual(
            wait_until(lambda: copy.ctl('--user=root:pw', 'get', '', '--prefix'), copy.log),
            '4\nv\n',
        )

    def test_check_perf_draws_a_bar_on_a_terminal(self):
        screen, terminal = pty.openpty()
        self.member().spawn_ctl('check', 'perf', stderr=terminal)
        os.close(terminal)
        with open(screen, 'rb', buffering=0) as drawn:
            wait_until(
                lambda: re.search(rb'\r\d+ / 60 \[[= ]{40}\] \d+%', drawn.read(4096)),
                lambda: 'no bar',
            )


class DamageToolTest(FastTestCase):
    def test_damage_store_changes_only_the_selected_data(self):
        member = self.member()
        member.put({'a': '1', 'b': '1', 'c': '1'})
        healthy = member.call('maintenance/hashkv', {})['hash']
        self.assertEqual(run('damage_store', member.dir, 'key', 'a').returncode, 1)
        member.stop()
        for code, *what in (
            (0, 'key', 'a'),
            (0, 'revision', '4'),
            (1, 'key', 'd'),
            (1, 'page', '9999'),
        ):
            self.assertEqual(run('damage_store', member.dir, *what).returncode, code)
        member.start()
        self.assertEqual(member.contents(), {'a': '2', 'b': '1', 'c': '2'})
        self.assertNotEqual(member.call('maintenance/hashkv', {})['hash'], healthy)
        member.stop()
        check_output('damage_store', member.dir, 'page', '0')
        self.assertIn('no other member has the data', member.startup_error())

    def test_the_initial_check_finds_a_changed_value(self):
        member = self.cluster(3).start()[2]
        member.put({'a': '1'})
        for other in member.cluster.members:
            self.assertEqual(other.contents(), {'a': '1'})
        member.stop()
        check_output('damage_store', member.dir, 'key', 'a')
        member.launch('--feature-gates=InitialCorruptCheck=true')
        member.wait_for_entry('found different hash values from remote peer')


if __name__ == '__main__':
    main()
