"""Tests that `history`, `get --at` and `undelete` continue in the backups, and how they find
them.
"""

import contextlib
import glob
import json
import os
import signal
import subprocess
import threading
import unittest

from tests.harness import TIMEOUT_S, TestCase, binary, main, run, wait_until
from tests.harness.backups import BackupCluster, enable_auth, metric, moment, state
from tests.integration.backup.s3_servers import KEYS, FaultyLink, S3Server

WEB = '/registry/deployments/shop/web'


def stored(kind, manager, spec, status=0, **metadata):
    managed = [
        {
            'manager': manager,
            'operation': 'Update',
            'time': '2026-01-01T00:00:00Z',
            'fieldsV1': {'f:spec': {}},
        }
    ]
    return json.dumps(
        {
            'apiVersion': 'apps/v1' if kind == 'Deployment' else 'v1',
            'kind': kind,
            'metadata': {'uid': 'u', 'managedFields': managed, **metadata},
            'spec': spec,
            'status': {'ready': status},
        },
        separators=(',', ':'),
    )


def controlled_pod(manager, spec):
    return stored('Pod', manager, spec, ownerReferences=[{'uid': 'r'}])


class PastTest(TestCase):
    def setUp(self):
        self.backup_cluster = self.enterContext(BackupCluster(1))
        (self.server,) = self.backup_cluster.members

    def start(self, *flags):
        self.server.start(*flags)
        self.backup_cluster.wait_for_backup(self.server)

    def compact(self):
        self.server.call('kv/compaction', {'revision': state(self.server)[0]})

    def back_up(self):
        self.backup_cluster.wait_until_archived(self.server)
        self.server.ctl('backup', 'now')

    def ctl(self, *arguments, code=0, **variables):
        done = self.server.try_ctl(
            *arguments,
            cwd='/',
            env=os.environ | {'TMPDIR': str(self.backup_cluster.scratch)} | variables,
        )
        self.assertEqual(done.returncode, code, done)
        self.assertEqual(list(self.backup_cluster.scratch.iterdir()), [], done)
        return done

    def history(self, *arguments):
        listed = json.loads(
            self.ctl('history', '-w', 'json', f'--search-for={TIMEOUT_S}s', *arguments).stdout
        )
        rows = [{**row, 'read_revision': 0} for row in listed.get('revisions', [])]
        return rows, ' '.join(listed.get('notes', []))

    def compact_step_by_step(self, *flags):
        """Writes, and checks that a compaction at any revision changes no answer.

        Returns a time early in the writes, and a function that checks the answers again.
        """
        self.start('--backup-key-file', os.path.relpath(self.backup_cluster.key_file), *flags)
        self.server.put({WEB: 'one', 'other': 'x'})
        then = moment()
        self.server.put({WEB: 'two'})
        self.back_up()
        self.server.ctl('del', '--prefix', '')
        self.assertIn(
            'revision 5 for 1 of 2 keys: mainstayctl undelete other',
            self.ctl('history', 'other').stdout,
        )
        self.server.put({WEB: 'three'})
        self.server.put({WEB: 'four'})

        def answers():
            return (
                self.history(WEB),
                self.history('-n', 'shop', '--since', then, '--diff'),
                self.ctl('get', '--prefix', '', '--order=DESCEND', '--at', then).stdout,
            )

        expected = answers()
        (key_rows, _), (namespace_rows, _), _ = expected
        self.assertEqual([row['revision'] for row in key_rows], [7, 6, 5, 4, 2])
        self.assertEqual([row['revision'] for row in namespace_rows], [7, 6, 5, 4])
        for revision in range(3, 8):
            self.server.call('kv/compaction', {'revision': revision})
            self.assertEqual(answers(), expected, revision)
        return then, lambda: self.assertEqual(answers(), expected)

    def test_the_index_answers_without_the_wal_and_the_replay_without_the_index(self):
        self.backup_cluster.access = '--backup-key-file', self.backup_cluster.key_file
        then, check_answers = self.compact_step_by_step()
        self.assertNotIn('replayed', self.ctl('get', WEB, '--at', then).stderr)
        self.assertNotIn('replayed', self.ctl('history', WEB, '--until=5').stderr)
        limited = self.ctl('get', '--prefix', '', '--limit=1', '--at=4', '-w', 'json').stdout
        self.assertEqual(json.loads(limited)['count'], 2)

        def index_row():
            done = self.backup_cluster.attempt(
                'drill', '--from', self.backup_cluster.url, '-w', 'json'
            )
            (row,) = (row for row in json.loads(done.stdout) if row['check'] == 'index')
            return done.returncode, row['found']

        self.assertEqual(index_row(), (0, '1 keys at revision 7'))
        segments = {path: path.read_bytes() for path in self.backup_cluster.target.glob('*/log/*')}
        for segment in segments:
            segment.write_bytes(b'damaged')
        check_answers()
        for segment, content in segments.items():
            segment.write_bytes(content)

        for part in self.backup_cluster.target.glob('*/index-parts/*'):
            self.assertNotIn(b'three', part.read_bytes())
            part.write_bytes(b'damaged')
        check_answers()
        done = self.ctl('get', WEB, '--at=6', '--print-value-only')
        self.assertEqual(done.stdout, 'three\n')
        self.assertIn('The history index is unreadable, so the backups are replayed', done.stderr)
        code, found = index_row()
        self.assertEqual(code, 1)
        self.assertIn('is damaged', found)
        self.server.ctl('backup', 'now')
        wait_until(lambda: index_row() == (0, '1 keys at revision 7'), self.backup_cluster.logs)

    def test_a_period_in_the_index_lacks_the_write_before_it(self):
        self.start()
        self.server.put({WEB: 'before'})
        self.compact()
        wait_until(lambda: metric(self.server, 'index_revision') == 2, self.server.log)
        then = moment()
        self.server.put({WEB: 'within', 'other': ''})
        self.compact()
        rows, _ = self.history('deploy/web', '-n', 'shop', '--since', then)
        self.assertEqual([row['revision'] for row in rows], [3])

    def test_a_period_in_the_index_may_have_more_entries_than_the_limit(self):
        self.start()
        for manager in 'installer', 'helm', 'argocd', 'kubectl':
            self.server.put({WEB: stored('Deployment', manager, {'image': manager})})
        self.compact()
        listed = self.ctl('history', '-A', '--since=3', '--limit=1').stdout
        self.assertRegex(listed, '^Entry 5, ')
        self.assertNotIn('Entry 4', listed)

    def test_the_index_does_not_build_on_what_precedes_a_doubt_or_a_new_writer(self):
        def has_image(revision):
            return any(self.backup_cluster.target.glob(f'*/index/*-{revision:x}-0-*.idx'))

        self.start()
        wait_until(lambda: has_image(1), self.server.log)
        self.server.put({'k': 'before the alarm'})
        alarm = {'memberID': 1, 'alarm': 'CORRUPT'}
        self.server.call('maintenance/alarm', {'action': 'ACTIVATE', **alarm})

        def is_paused():
            with contextlib.suppress(FileNotFoundError):  # Old records are deleted.
                lease = max(self.backup_cluster.target.glob('*/lease/*/*')).read_text()
                return 'indexes' not in json.loads(lease)['content']

        wait_until(is_paused, self.server.log)
        self.server.call('maintenance/alarm', {'action': 'DEACTIVATE', **alarm})
        wait_until(lambda: has_image(2), self.server.log)
        self.server.put({'k': 'before the restart'})
        self.server.restart()
        wait_until(lambda: has_image(3), self.server.log)

    def test_parts_of_an_unfinished_table_go_once_the_index_is_off(self):
        self.start('--backup-index=false', '--backup-every=200ms')
        (lineage,) = self.backup_cluster.target.iterdir()
        part = lineage / 'index-parts/00000001-9-0-1234.0'
        part.parent.mkdir()
        part.touch()
        wait_until(lambda: not part.exists(), self.server.log)

    def test_a_time_before_the_first_write_is_refused_with_one_reason(self):
        self.start()
        before = moment()
        self.backup_cluster.save(self.server, {'k': 'v'})
        error = self.ctl('get', 'k', '--at', before, code=1).stderr
        self.assertEqual(error.count('is before the first write'), 1, error)

    def test_without_the_index_a_compaction_at_any_revision_changes_no_answer(self):
        then, _ = self.compact_step_by_step('--backup-index=false')
        self.assertEqual(list(self.backup_cluster.target.glob('*/index*')), [])
        self.assertIn('so the backups are replayed', self.ctl('get', WEB, '--at=6').stderr)
        key_rows, _ = self.history(WEB)
        rows, notes = self.history(WEB, '--limit=2')
        self.assertEqual(rows, key_rows[:2])
        self.assertEqual(notes, 'There are older revisions. Add --until=5 to list them.')
        self.assertEqual(self.history(WEB, '--until=5')[0], key_rows[2:])
        self.assertIn('Add --until=4 to go on', self.history(WEB, '--search-for=1ns')[1])
        self.assertEqual(self.history('deploy/web', '-n', 'shop', '--since', then)[0], key_rows[:4])
        self.assertIn('-one\n+four\n', self.ctl('history', WEB, '--since', then).stdout)

        for segment in self.backup_cluster.target.glob('*/log/*'):
            segment.write_bytes(b'damaged')
        rows, notes = self.history(WEB)
        self.assertEqual(
            [(row['revision'], 'time_ms' in row) for row in rows],
            [(7, True), (4, False), (2, False)],
        )
        self.assertIn('lacks revisions 5 to 7', notes)
        done = self.ctl('get', WEB, '--at=6', code=1)
        self.assertEqual(done.stdout, '')
        self.assertNotIn('--revision', done.stderr)
        for flags in (), ('--from=file:///missing',):
            self.assertIn(
                'is incomplete',
                self.ctl('history', '-n', 'shop', '--since=4', *flags, code=1).stdout,
            )

    def test_the_overview_lists_a_write_that_precedes_the_first_backup(self):
        flags, self.backup_cluster.flags = self.backup_cluster.flags, []
        self.server.start()
        self.server.put({'early': ''})
        self.server.put({'later': ''})
        self.compact()
        self.server.stop()
        self.backup_cluster.flags = flags
        self.start()
        self.assertRegex(
            self.ctl('history').stdout, r'(?s)later.*early.*Earlier writes are unknown'
        )

    def test_what_a_person_may_have_done_is_listed(self):
        self.start()
        for manager in 'kube-controller-manager', 'k9s':
            self.server.put({'/registry/pods/shop/p': controlled_pod(manager, {'image': manager})})
        self.server.ctl('del', '/registry/pods/shop/p')
        self.assertEqual([row['revision'] for row in self.history('-n', 'shop')[0]], [3])
        deletes, _ = self.history('-n', 'shop', '--deletes')
        self.assertEqual([row['revision'] for row in deletes], [4])
        self.assertIn('shopp does not exist', self.ctl('history', '-n', 'shopp', code=1).stderr)
        self.server.put({'/registry/namespaces/shop': stored('Namespace', 'helm', {})})
        self.assertEqual(
            self.ctl('history', '-n', 'shop', '--since=5').stdout, 'No change was found.\n'
        )

    def test_an_edit_is_found_in_any_namespace_after_a_rollout(self):
        self.start()
        key = '/registry/configmaps/shop/settings'
        self.server.put(
            {
                '/registry/namespaces/default': stored('Namespace', 'helm', {}),
                key: stored('ConfigMap', 'helm', {'mode': 'good'}),
            }
        )
        self.server.put({key: stored('ConfigMap', 'kubectl', {'mode': 'bad'})})
        for n in range(200):
            self.server.put({f'/registry/pods/shop/{n}': controlled_pod('kubelet', {})})
        self.server.ctl('del', '--prefix', '/registry/pods/')
        for flags in ('-n', 'shop'), ('-A',), ('--since=1d',), ('--since', '5m ago'), ():
            listed = self.ctl('history', *flags).stdout
            self.assertRegex(listed, '^Entry 4, .*\n  4 .* good -> bad\nTo undo: ')
        self.assertIn(
            '-n default does not exist', self.ctl('history', 'cm/settings', code=1).stderr
        )
        self.assertRegex(self.ctl('revert', key, '--at=4', '-y', code=1).stderr, r'--at\s3')
        self.ctl(*listed.partition('mainstayctl')[2].splitlines()[0].split(), '-y')
        self.assertIn('good', self.server.ctl('get', key))

    def test_controllers_bury_neither_an_edit_nor_the_command_that_undoes_it(self):
        self.start()
        for n, manager in enumerate(['helm', 'kubectl'] + ['kube-controller-manager'] * 120):
            spec = {'replicas': n, 'image': 'bad' if n else 'good'}
            self.server.put({WEB: stored('Deployment', manager, spec)})
        for n in range(2):  # `revert` refuses this kind.
            value = stored('IP', 'ovn', {'n': n}).replace('"v1"', '"kubeovn.io/v1"')
            self.server.put({f'/registry/kubeovn.io/ips/{"x" * 60}': value})
        self.assertRegex(
            self.ctl('history', '-A').stdout,
            '(?s)refuses ips.kube.*To undo: mainstayctl revert --entry 3 .*what controllers write',
        )
        self.assertIn(
            'revision 3 and all later changes: mainstayctl revert deploy/web',
            self.ctl('history', 'deploy/web', '-n', 'shop', '--limit=200').stdout,
        )
        self.assertIn('x' * 60, self.ctl('history', '-A', '-w=table').stdout)
        self.assertEqual(len(self.history('-A', '--limit=200')[0]), 4)
        self.assertEqual(len(self.history('--limit=200', '--all')[0]), 124)
        self.server.put({WEB: 'edited'})
        self.compact()
        self.assertNotIn('To undo', self.ctl('history', WEB, '--search-for=0').stdout)

    def test_removed_addresses_are_listed_only_if_no_controller_manages_them(self):
        self.start()
        for resource, manager in (
            ('services/endpoints', 'kubectl'),
            ('services/endpoints', 'k3s'),
            ('endpointslices', 'k3s'),
        ):
            for spec in {'a': 1, 'b': 2}, {'a': 1}:
                self.server.put(
                    {f'/registry/{resource}/shop/{manager}': stored('Endpoints', manager, spec)}
                )
        self.assertEqual([row['revision'] for row in self.history('-n', 'shop')[0]], [3, 2])

    def test_the_suggested_command_reaches_the_same_cluster_and_shows_no_password(self):
        self.start('--backup-key-file', self.backup_cluster.key_file)
        for value in 'good', 'bad':
            self.server.put({'k': value})
        self.compact()
        enable_auth(self.server)
        flags = (
            '--user=root:hunter2',
            f'--from={self.backup_cluster.url}',
            f'--backup-key-file={self.backup_cluster.key_file}',
        )
        variables = {'ETCDCTL_INSECURE_DISCOVERY': 'false'}  # The same flag would conflict with it.
        for undo in 'revert', 'undelete':
            output = self.ctl('history', 'k', *flags, **variables).stdout
            suggested = output.partition('mainstayctl')[2]
            self.assertRegex(suggested, f'^ {undo} k .*--user=root ')
            done = run(
                'mainstayctl',
                *suggested.split(),
                '--yes',
                '--password=hunter2',
                f'--command-timeout={TIMEOUT_S}s',
                f'--dial-timeout={TIMEOUT_S}s',
                env=os.environ | {'TMPDIR': str(self.backup_cluster.work)} | variables,
            )
            self.assertEqual(
                self.server.ctl('del', 'k', '--prev-kv', flags[0]), '1\nk\ngood\n', done
            )

    def test_a_secret_inside_a_string_is_hidden(self):
        self.start()
        manifest = json.dumps({'kind': 'Secret', 'data': {'p': 'hunter'}})
        spec = {
            'yaml': 'kind: Secret\nstringData:\n  p: hunter\n',
            'quoted': json.dumps(manifest),
            'to': 'kind: Secret\nmetadata: shown',
        }
        self.server.put(
            {WEB: stored('Widget', 'kapp', spec, annotations={'kapp.k14s.io/original': manifest})}
        )
        diff = self.ctl('history', WEB, '--diff').stdout
        self.assertNotIn('hunter', diff)
        self.assertIn('shown', diff)

    def test_the_listed_time_of_a_write_selects_that_write(self):
        self.start()
        # A segment that began during the write would give it a later time.
        self.server.restart('--backup-to=')
        self.server.put({'k': 'one'})
        listed = self.ctl('history', 'k').stdout.splitlines()[-1].split()[1]
        self.server.put({'k': 'two'})
        self.compact()
        self.server.restart()
        self.assertEqual(self.ctl('get', 'k', '--at', listed).stdout, 'k\none\n')
        self.assertEqual(self.ctl('get', 'k', '--at', listed.partition('T')[2]).stdout, 'k\none\n')
        self.assertEqual(len(self.history('k', '--until', listed)[0]), 1)

    def test_a_namespace_shows_the_edits_without_the_noise(self):
        self.start()
        self.server.put({WEB: stored('Deployment', 'helm', {'image': 'web:1'})})
        then = moment()
        self.server.put({WEB: stored('Deployment', 'kubectl-set', {'image': 'web:2'})})
        self.compact()
        self.server.put(
            {
                '/registry/example.com/widgets/shop/w\x1b': stored('Widget', 'argo', {}),
                '/registry/pods/shop/p': controlled_pod('kubelet', {}),
                '/registry/events/shop/e': 'e',
                '/registry/leases/shop/l': 'l',
                '/registry/secrets/shops/s': 's',
                WEB: stored('Deployment', 'kubectl-set', {'image': 'web:2'}, status=1),
            }
        )
        self.compact()
        done = self.ctl('history', '-n', 'shop', '--since', then)
        self.assertRegex(
            done.stdout,
            r'^Entry 4, .*: argo created 1 object\n  4  widgets.example.com/w\\x1b  created\n.*\n\n'
            r'Entry 3, .*: kubectl-set changed 1 object\n  3  deploy/web  image: web:1 -> web:2\n'
            r'To undo: mainstayctl revert --entry 3 -n shop --endpoints=\S+\n\n'
            r'The entries are inferred.*\n'
            r'Hidden without --all: events, leases, status updates, what controllers write.\n$',
        )
        self.assertNotIn('Reading the backup of ', done.stderr)
        self.assertEqual(len(self.history('-n', 'shop', '--since', then, '--all')[0]), 6)
        diff = self.ctl('history', 'deploy/web', '-n', 'shop', '--diff')
        self.assertIn('revert deploy/web -n shop --at 2', diff.stderr)
        self.assertRegex(
            diff.stdout,
            r'^--- revision 2\n\+\+\+ revision 3 .* kubectl-set\n.*\n-.*web:1\n\+.*web:2\n$',
        )
        self.assertIn('web:1', self.ctl('get', 'deploy/web', '-n', 'shop', '--at', then).stdout)
        self.assertIn('needs --at', self.ctl('get', 'deploy/web', '-n', 'shop', code=128).stderr)
        self.assertIn(
            'revision 3 and all later changes:',
            self.ctl('history', 'deploy/web', '-n', 'shop', '--until=3').stdout,
        )
        for phase in 'pending', 'deployed':
            self.server.put({'/registry/secrets/shop/sh.helm.release.v1.web.v2': phase})
        self.assertIn(
            'revert --entry 3 ', self.ctl('history', '-n', 'shop', '--since', then).stdout
        )
        record = self.ctl('history', 'secret/sh.helm.release.v1.web.v2', '-n', 'shop')
        self.assertNotIn('To undo', record.stdout)
        self.server.put({'/registry/namespaces/shop': stored('Namespace', 'helm', {})})
        self.server.ctl('del', WEB)
        self.assertIn(
            f'restore  {WEB}', self.ctl('undelete', 'deploy/web', '-n', 'shop', '--dry-run').stdout
        )

    def test_the_time_before_a_restore_is_read_although_its_revisions_repeat(self):
        self.start()
        self.server.put({'k': 'old'})
        then = moment()
        self.server.put({'k': 'last'})
        given_up = moment()
        self.backup_cluster.save(self.server, {'lost': 'x'})
        self.server.stop()
        (parent,) = self.backup_cluster.lineages()
        self.server.dir = self.backup_cluster.work / 'restored'
        self.backup_cluster.utl(
            'restore',
            '--from',
            self.backup_cluster.url,
            '--at=2',
            '--bump-revision=0',
            *self.server.identity_flags(),
        )
        self.start()
        self.server.put({'k': 'new', 'other': 'x'})
        _, notes = self.history('other', '--limit=1')
        self.assertEqual(notes, 'The time before a restore was not searched. Raise --limit.')
        for prepare in self.back_up, self.compact:
            prepare()
            self.assertEqual(self.ctl('get', 'k', '--at', then).stdout, 'k\nold\n')
            self.assertEqual(self.ctl('get', 'k', '--at', given_up).stdout, 'k\nlast\n')
            self.assertEqual(self.ctl('get', 'k', '--at=3').stdout, 'k\nnew\n')
            rows = [(row['revision'], row.get('lineage')) for row in self.history('k')[0]]
            self.assertEqual(rows, [(3, None), (3, parent), (2, parent)])
        self.assertIn(
            f'mainstayctl revert k --at 2 --lineage={parent}',
            self.ctl('history', 'k', '--until', given_up).stdout,
        )
        self.assertIn('-last\n+new', self.ctl('history', 'k', '--since', given_up).stdout)
        self.assertIn('the restore itself', self.ctl('undelete', 'lost', '--yes').stdout)
        self.assertEqual(self.server.contents()['lost'], 'x')
        self.assertEqual(self.ctl('get', 'k', '--at', then, '--lineage', parent).stdout, 'k\nold\n')
        self.assertEqual(
            [row['revision'] for row in self.history('k', '--lineage', parent)[0]], [3, 2]
        )

    def test_only_a_local_member_chooses_where_credentials_go(self):
        s3 = self.enterContext(contextlib.closing(S3Server(self.backup_cluster)))
        s3.start()
        link = self.enterContext(contextlib.closing(FaultyLink(s3)))
        self.backup_cluster.configure(link.url)
        self.server.environment = KEYS
        self.start('--backup-index=false')  # Only a replay unpacks data.
        self.server.put({'k': 'old', 'other': ''})
        self.server.ctl('del', 'k')
        self.compact()
        seen = []
        link.fault = lambda request: seen.append(str(request.headers))
        self.assertEqual(
            self.ctl(
                'get', 'k', '--at=2', AWS_ACCESS_KEY_ID='PRIVATE', AWS_SECRET_ACCESS_KEY='x'
            ).stdout,
            'k\nold\n',
        )
        own = self.backup_cluster.work / 'own'
        own.write_text('aws_access_key_id = PRIVATE\naws_secret_access_key = x\n')
        for command in (('get', 'k', '--at=2'), ('undelete', 'k', '--dry-run')):
            self.assertRegex(
                self.ctl(*command, '--backup-credentials-file', own, code=1).stderr,
                r'confirm\s+their\s+location',
            )
        self.assertNotIn('PRIVATE', ''.join(seen))

        # A killed command leaves no decrypted data behind.
        resume = threading.Event()
        self.addCleanup(resume.set)

        def hang_once_data_is_unpacked(request):
            return any(self.backup_cluster.scratch.glob('*/backup.store')) and not resume.wait(
                TIMEOUT_S
            )

        link.fault = hang_once_data_is_unpacked
        command = self.server.spawn_ctl(
            'get', 'k', '--at=2', '--scratch-dir', self.backup_cluster.scratch
        )
        wait_until(lambda: any(self.backup_cluster.scratch.glob('*/backup.store')))
        command.process.send_signal(signal.SIGKILL)
        wait_until(lambda: not any(self.backup_cluster.scratch.iterdir()))

    def test_a_reported_directory_is_shown_to_root_but_never_written_back(self):
        self.start('--backup-key-file', self.backup_cluster.key_file)
        self.server.put({'k': 'old'})
        self.server.ctl('del', 'k')
        self.compact()
        # The first flag rules out the local member.
        remote = '--backup-credentials-file=', '--backup-key-file', self.backup_cluster.key_file
        self.assertIn(
            'or give --backup-key-file', self.ctl('get', 'k', '--at=2', remote[0], code=1).stderr
        )
        self.assertEqual(self.ctl('get', 'k', '--at=2', *remote).stdout, 'k\nold\n')
        self.assertIn(
            f'--from={self.backup_cluster.url}',
            self.ctl('undelete', 'k', '--yes', *remote, code=1).stderr,
        )
        self.assertIn(
            '--scratch-dir', self.ctl('get', 'k', '--at=2', TMPDIR='/missing', code=1).stderr
        )
        self.ctl('get', 'k', '--at=3', TMPDIR='/missing')
        self.server.ctl('user', 'add', 'app:secret')
        enable_auth(self.server)
        for command in (('get', 'k', '--at=2'), ('history', '-n', 'shop')):
            self.assertIn('root role', self.ctl(*command, '--user=app:secret', code=1).stderr)

    @unittest.skipUnless(os.geteuid() == 0, 'only root can start a member as another user')
    def test_root_reads_a_key_only_with_the_rights_of_the_member(self):
        wrapper = self.backup_cluster.work / 'mainstay'
        wrapper.write_text(
            '#!/bin/sh\nexec setpriv --reuid=65534 --regid=65534 --groups=7 '
            f'/proc/self/fd/9 "$@" 9<"{self.server.binary}"\n'
        )
        for path in (wrapper, self.backup_cluster.work, self.backup_cluster.target):
            path.chmod(0o777)
        os.chown(self.backup_cluster.key_file, 0, 7)
        self.backup_cluster.key_file.chmod(0o640)
        # This stands for a set-user-ID program that inherits the note. It starts first, so that it
        # is found first.
        holder = self.enterContext(
            subprocess.Popen(
                ['sh', '-c', 'read note && exec 7<$note && echo && read end'],
                text=True,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
            )
        )
        self.server.binary = wrapper
        self.start('--backup-key-file', self.backup_cluster.key_file)
        self.server.put({'k': 'old', 'other': ''})
        self.compact()

        def get():  # Unlike run(), this keeps all of root's capabilities.
            return subprocess.run(
                [
                    binary('mainstayctl'),
                    '--endpoints',
                    self.server.address,
                    f'--command-timeout={TIMEOUT_S}s',
                    'get',
                    'k',
                    '--at=2',
                ],
                capture_output=True,
                text=True,
                timeout=TIMEOUT_S,
            )

        if not os.path.exists(f'/proc/{self.server.process.pid}/root'):
            self.skipTest('root lacks CAP_SYS_PTRACE')
        done = get()
        self.assertEqual(done.stdout, 'k\nold\n', done)
        (note,) = (
            path
            for path in glob.glob(f'/proc/{self.server.process.pid}/fd/*')
            if 'backup-settings' in os.path.realpath(path)
        )
        print(note, file=holder.stdin, flush=True)
        self.assertEqual(holder.stdout.readline(), '\n')
        for pattern in '*/log/*', '*/index/*':
            for stored_object in self.backup_cluster.target.glob(pattern):
                stored_object.chmod(0)
        self.assertIn('permission denied', get().stderr.lower())
        os.chown(self.backup_cluster.key_file, 0, 0)
        self.assertIn(
            f"open the member's {self.backup_cluster.key_file}: permission denied",
            get().stderr.lower(),
        )


if __name__ == '__main__':
    main()
