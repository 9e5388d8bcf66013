"""Usage: takeover_test.py BIN_DIR [TEST...]

Tests takeover and export on data directories that a real etcd left behind after kill -9. Each
etcd-X.Y.tar.gz contains such a directory and the last state that etcd reported. `tools/dev python
tests/interop/migration.py fixture` creates the archives.
"""

import fcntl
import os
import re
import shutil
import socket
import subprocess
import time

from tests.harness import TestCase, check_output, docs, main, run, wait_until
from tests.harness.member_state import cluster_version, describe, disarm, files, unpack_etcd_member

# For k0s and RKE2: the data directory, a file that the distribution writes, and its setting for an
# external datastore.
DISTRIBUTIONS = (
    ('etcd', 'pki/k0s-api.crt', 'spec.storage.etcd.externalCluster'),
    ('server/db/etcd', 'server/db/etcd/config', 'datastore-endpoint'),
)
DISTRIBUTION_WARNING = (
    "the Kubernetes distribution may fail to restart without etcd's member/snap/db"
)


def wait_for_cluster_version(member, version):
    wait_until(lambda: cluster_version(member) == version, member.log)


def documented_export_paths(data_dir, wal_dir, in_place):
    """Returns the paths that an export leaves according to its page."""
    table = docs.documented('export-paths')
    paths = set()
    for variable, pattern, contents in re.findall(r'(?m)^\| `\$(DATA|WAL)/(.*?)` \|(.*)', table):
        if in_place or 'Only `--in-place`' not in contents:
            found = set((data_dir if variable == 'DATA' else wal_dir).glob(pattern))
            assert found, f'the export has not left ${variable}/{pattern}'
            paths |= found
    return paths


class TakeoverTest(TestCase):
    def unpack(self, version):
        cluster = self.cluster(1)
        return cluster.members[0], unpack_etcd_member(cluster, version)

    def export(self, member, version, *flags):
        out = member.dir.with_name(member.dir.name + '.out')
        check_output(
            'mainstayutl',
            'export',
            '--data-dir',
            member.dir,
            '--output-dir',
            out,
            '--storage-version',
            version,
            *flags,
        )
        member.dir = out

    def test_each_version_is_served_and_exported(self):
        for version in ('3.5', '3.6', '3.7'):
            with self.subTest(version):
                member, state = self.unpack(version)
                snap, wal = files(member.dir / 'member/snap'), files(member.wal)
                member.start()
                self.assertGreater(
                    member.log_entries('converted the data of etcd')[0]['entries-only-in-log'], 3
                )
                self.assertEqual(describe(member), state)
                self.assertEqual(files(member.dir / 'member/snap.etcd'), snap)
                self.assertEqual(files(member.wal / 'wal.etcd'), wal)
                disarm(member)
                member.put({'new': 'not flushed'})
                state = describe(member)
                member.kill()
                self.export(member, version)
                member.start()
                self.assertEqual(describe(member), state)
                self.assertEqual(cluster_version(member), version)

    def test_a_separate_wal_directory_is_taken_over(self):
        member, state = self.unpack('3.6')
        wal = member.wal.rename(member.cluster.work / 'wal')
        before = files(member.dir)
        self.assertIn('check --wal-dir', member.startup_error())
        self.assertEqual(files(member.dir), before)
        member.start('--wal-dir', wal)
        self.assertEqual(describe(member), state)
        member.kill()
        self.assertRaisesRegex(AssertionError, 'check --wal-dir', self.export, member, '3.6')
        self.export(member, '3.6', '--wal-dir', wal)

    def test_a_configuration_error_prevents_the_takeover(self):
        member, _ = self.unpack('3.5')
        work, before = member.cluster.work, files(member.dir)
        busy = self.enterContext(socket.create_server(('127.0.0.1', 0)))
        busy_url, free = f'http://127.0.0.1:{busy.getsockname()[1]}', '127.0.0.1:0'
        for name, days in ('good', '1'), ('expired', '0'):
            subprocess.run(
                f'openssl req -new -newkey ed25519 -nodes -keyout {name}.key -subj /CN=a | '
                f'openssl x509 -req -key {name}.key -days {days} -out {name}',
                shell=True,
                cwd=work,
                check=True,
                capture_output=True,
            )
        # OpenSSL 3.5 rejects a negative lifetime, so the certificate is valid until the end of the
        # current second.
        expired_at = int(time.time()) + 1
        wait_until(lambda: time.time() > expired_at)

        def tls(name):
            return [
                f'--listen-metrics-urls=https://{free}',
                f'--cert-file={work / name}',
                f'--key-file={work / name}.key',
            ]

        for text, flags in (
            ('address already in use', [f'--listen-client-urls={busy_url}']),
            (
                'malformed crl',
                [*tls('good'), f'--trusted-ca-file={work}/good', f'--client-crl-file={work}/good'],
            ),
            ('has expired', tls('expired')),
        ):
            self.assertIn(text, member.startup_error(*flags))
            self.assertEqual(files(member.dir), before, text)

    def unpack_in_layout(self, data_dir, marker):
        """Like unpack(), but moves the data directory to `data_dir` and creates the file
        `marker`.
        """
        member, state = self.unpack('3.6')
        work = member.cluster.work
        (work / data_dir).parent.mkdir(parents=True, exist_ok=True)
        member.dir = member.dir.rename(work / data_dir)
        (work / marker).parent.mkdir(exist_ok=True)
        (work / marker).touch()
        return member, state

    def test_the_directory_of_a_distribution_is_neither_converted_nor_initialized(self):
        for data_dir, marker, setting in DISTRIBUTIONS:
            member, _ = self.unpack_in_layout(data_dir, marker)
            work, before = member.cluster.work, files(member.dir)
            (work / 'link').symlink_to(member.dir)
            for path in member.dir, f'{member.dir}/./', work / 'link':
                self.assertIn(setting, member.startup_error('--data-dir', path))
            member.dir.symlink_to(member.dir.rename(work / 'other-disk'))
            self.assertIn(setting, member.startup_error())
            self.assertEqual(files(work / 'other-disk'), before)
            shutil.rmtree(member.dir / 'member')
            self.assertIn(setting, member.startup_error())
            self.assertFalse((member.dir / 'member').exists())

    def test_a_member_that_already_runs_under_a_distribution_only_warns(self):
        for data_dir, marker, setting in DISTRIBUTIONS:
            member, state = self.unpack_in_layout(data_dir, marker + '.other')
            member.start()  # The path alone does not identify a distribution.
            self.assertNotIn(DISTRIBUTION_WARNING, member.log())
            member.stop()
            (member.cluster.work / marker).touch()
            member.start()
            self.assertIn(setting, member.log_entries(DISTRIBUTION_WARNING)[0]['advice'])
            self.assertEqual(describe(member), state)

    def test_a_directory_that_was_moved_out_of_a_distribution_is_taken_over(self):
        for data_dir, marker, _ in DISTRIBUTIONS:
            member, state = self.unpack_in_layout(data_dir, marker)
            member.dir = member.dir.rename(member.dir.with_name('external-etcd'))
            member.start()
            self.assertEqual(describe(member), state)

    def test_an_interrupted_takeover_under_a_distribution_continues_if_etcd_is_fenced_out(self):
        member, state = self.unpack_in_layout(*DISTRIBUTIONS[0][:2])
        fence = 'member/wal/ffffffffffffffff-ffffffffffffffff.wal.taken-over-by-mainstay.wal'
        (member.dir / fence).mkdir()
        member.start()
        self.assertEqual(describe(member), state)

    def test_both_file_locks_of_etcd_are_respected(self):
        member, _ = self.unpack('3.7')
        before = files(member.dir)
        for lock, path in (
            (fcntl.flock, member.dir / 'member/snap/db'),
            (fcntl.lockf, member.wal_segments()[-1]),
        ):
            with open(path, 'r+b') as file:
                lock(file, fcntl.LOCK_EX)
                self.assertIn(f'{path} is locked by another process', member.startup_error())
        self.assertEqual(files(member.dir), before)

    def test_the_operator_raises_the_cluster_version(self):
        member, _ = self.unpack('3.5')
        member.start(
            '--enable-v2=false', '--proxy=off', '--experimental-initial-corrupt-check=true'
        )
        member.log_in()
        for learner in member.call('cluster/member/list', {})['members']:
            # Remove the learner, because it would block an upgrade of the cluster version. An
            # upgrade needs the version of every member, and the learner has never run to report
            # one.
            if learner.get('isLearner'):
                member.call('cluster/member/remove', {'ID': learner['ID']})
        member.restart()
        self.assertTrue(member.wait_for_log('keeping the current cluster version'))
        self.assertEqual(cluster_version(member), '3.5')
        member.restart('--raise-cluster-version')
        wait_for_cluster_version(member, '3.7')
        member.restart()
        member.log_in()
        # Enabling a downgrade lowers the cluster version to 3.6, and canceling it must restore 3.7.
        # Mainstay normally raises the cluster version only with --raise-cluster-version, but
        # canceling a downgrade must work without that flag.
        for action, version in (('ENABLE', '3.6'), ('CANCEL', '3.7')):
            member.call('maintenance/downgrade', {'action': action, 'version': '3.6'})
            wait_for_cluster_version(member, version)

    def test_an_interrupted_export_to_another_directory_can_be_repeated(self):
        member, state = self.unpack('3.7')
        member.start()
        member.stop()
        part = member.dir.with_name(member.dir.name + '.out') / 'member.part'
        (part / 'snap').mkdir(parents=True)
        (part / 'snap/db').write_text('half a database')
        # The same name may be in use by a running export, or by a restore.
        running_export = os.open(part.parent, os.O_RDONLY)
        fcntl.flock(running_export, fcntl.LOCK_EX)
        self.assertRaisesRegex(AssertionError, 'in use by another', self.export, member, '3.7')
        os.close(running_export)
        (part / 'store.lock').touch()
        self.assertRaisesRegex(AssertionError, 'is not empty', self.export, member, '3.7')
        self.assertTrue((part / 'snap/db').exists())
        (part / 'store.lock').unlink()
        self.export(member, '3.7')
        member.start()
        self.assertEqual(describe(member), state)

    def test_only_a_lone_member_lowers_its_version_after_a_crash_in_its_first_moments(self):
        for size in 1, 2:
            member, *_ = members = self.cluster(size).start()
            wait_until(lambda one=member: cluster_version(one).startswith('3.7'), member.log)
            written = member.put({'a': '1'})
            for one in members:
                one.kill()
            (member.dir / 'member/members.copy').unlink()
            if size == 1:
                self.export(member, '3.5')
                member.start()
                self.assertEqual(member.contents(), written)
            else:
                self.assertRaisesRegex(AssertionError, 'whole-cluster', self.export, member, '3.5')

    def test_the_repetition_of_a_complete_export_says_that_it_is_complete(self):
        member, _ = self.unpack('3.7')
        member.start()
        member.stop()
        export = 'export', '--in-place', '--data-dir', member.dir, '--storage-version=3.7'
        check_output('mainstayutl', *export)
        with self.assertRaisesRegex(AssertionError, 'is already a data directory of etcd'):
            check_output('mainstayutl', *export)

    def assert_export_matches_its_page(self, data_dir, wal_dir, in_place):
        member_dir = data_dir / 'member'
        left = {*data_dir.iterdir(), *member_dir.iterdir(), *wal_dir.iterdir()}
        self.assertEqual(
            left - {member_dir, wal_dir}, documented_export_paths(data_dir, wal_dir, in_place)
        )

    def test_an_export_leaves_exactly_the_files_that_its_page_names(self):
        member, state = self.unpack('3.7')
        wal = member.wal.rename(member.cluster.work / 'wal')
        member.start('--wal-dir', wal)
        wait_until((member.dir / 'member/ballast').exists, member.log)
        member.stop()
        # A member has these files if its WAL is on another disk, and if it joined with --replace.
        (wal / 'ballast').touch()
        (member.dir / 'member/replace.started').write_text('m2')
        export = 'export', '--data-dir', member.dir, '--wal-dir', wal, '--storage-version=3.7'

        out = member.cluster.work / 'out'
        check_output('mainstayutl', *export, '--output-dir', out)
        self.assert_export_matches_its_page(out, out / 'member/wal', in_place=False)

        self.assertIn('was exported', run('mainstayutl', *export, '--in-place').stderr)
        (member.dir / 'member/exported').unlink()
        check_output('mainstayutl', *export, '--in-place')
        self.assert_export_matches_its_page(member.dir, wal, in_place=True)
        member.start('--wal-dir', wal)
        self.assertEqual(describe(member), state)

    def test_an_exported_directory_starts_only_after_its_mark_is_removed(self):
        member, state = self.unpack('3.7')
        member.start()
        member.stop()
        source = member.dir
        self.export(member, '3.7')
        exported, member.dir = member.dir, source
        mark = source / 'member/exported'
        self.assertRegex(member.startup_error(), f'was exported to {exported}.*remove {mark}')
        again = member, '3.7', '--output-dir', f'{exported}2'
        self.assertRaisesRegex(AssertionError, 'was exported', self.export, *again)
        mark.unlink()
        member.start()
        self.assertEqual(describe(member), state)

    def test_export_rejects_data_that_is_unsafe_for_etcd(self):
        member, state = self.unpack('3.7')
        member.start()
        self.assertRaisesRegex(
            AssertionError, 'held by another process', self.export, member, '3.7'
        )
        member.stop()
        self.assertRaisesRegex(AssertionError, 'must be 3.5', self.export, member, '3.4')
        self.assertRaisesRegex(
            AssertionError, 'cluster version is above 3.5', self.export, member, '3.5'
        )
        self.assertRaisesRegex(
            AssertionError, 'is not empty', self.export, member, '3.7', '--output-dir', member.dir
        )
        (member.dir / 'member/log.incomplete').touch()
        self.assertRaisesRegex(AssertionError, 'has lost entries', self.export, member, '3.7')
        (member.dir / 'member/log.incomplete').unlink()
        self.export(member, '3.5', '--whole-cluster')
        member.start()
        self.assertEqual(describe(member), state)
        self.assertEqual(cluster_version(member), '3.5')


if __name__ == '__main__':
    main()
