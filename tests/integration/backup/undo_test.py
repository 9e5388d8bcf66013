"""Tests the entries of `history` and the undo of many objects on a real member.

The objects are written as an API server would store them, and no controller runs.
tests/apiserver/accidents.py tests the same commands under real controllers.
"""

import json
import re
import shutil
import subprocess

from tests.harness import TIMEOUT_S, binary, main, wait_until
from tests.integration.backup.undelete_test import ENVIRONMENT, UndeleteTestCase, encrypted

CONFIG = '/registry/configmaps/shop/web'
DEPLOYMENT = '/registry/deployments/shop/web'
POLICY = '/registry/networkpolicies/shop/deny'
DEFINITION = '/registry/apiextensions.k8s.io/customresourcedefinitions/databases.example.com'
DATABASE = '/registry/example.com/databases/shop/main'
PASSWORD = '/registry/secrets/shop/main'
WEBHOOK = '/registry/validatingwebhookconfigurations/guard'
TYPES = {
    'configmaps': ('v1', 'ConfigMap'),
    'deployments': ('apps/v1', 'Deployment'),
    'jobs': ('batch/v1', 'Job'),
    'namespaces': ('v1', 'Namespace'),
    'networkpolicies': ('networking.k8s.io/v1', 'NetworkPolicy'),
    'minions': ('v1', 'Node'),
    'pods': ('v1', 'Pod'),
    'roles': ('rbac.authorization.k8s.io/v1', 'Role'),
    'secrets': ('v1', 'Secret'),
    'validatingwebhookconfigurations': (
        'admissionregistration.k8s.io/v1',
        'ValidatingWebhookConfiguration',
    ),
    'apiextensions.k8s.io': ('apiextensions.k8s.io/v1beta1', 'CustomResourceDefinition'),
    'example.com': ('example.com/v1', 'Database'),
}
# It records its requests, and deletes nothing.
KUBECTL = """#!/bin/sh
[ "$1" = version ] && exit 0
echo "$4 $(/bin/cat "$6")" >>"$0.log"
"""


def compact_json(value):
    return json.dumps(value, separators=(',', ':')).encode()


class UndoTest(UndeleteTestCase):
    def setUp(self):
        self.start(backups=True)
        self.writes = 0
        # This directory is the whole PATH of an undo. The harness starts programs through setpriv.
        self.path = self.backup_cluster.work / 'path'
        self.path.mkdir()
        (self.path / 'setpriv').symlink_to(shutil.which('setpriv'))
        self.write('/registry/namespaces/shop', 'installer')

    def encode_object(self, key, manager, owner=None, uid=None, **content):
        """Returns an object whose UID is its key. Each write of a manager has another time."""
        self.writes += 1
        version, kind = TYPES[key.split('/')[2]]
        time = f'2026-01-01T00:{self.writes // 60:02}:{self.writes % 60:02}Z'
        metadata = {
            'uid': uid or key,
            'managedFields': [{'manager': manager, 'operation': 'Update', 'time': time}],
        }
        if owner:
            metadata['ownerReferences'] = [{'kind': 'Owner', 'name': 'owner', 'uid': owner}]
        stored = {'apiVersion': version, 'kind': kind, 'metadata': metadata, **content}
        return compact_json(stored)

    def write(self, key, manager, **options):
        self.put({key: self.encode_object(key, manager, **options)})

    def request(self, *operations):
        """Makes several writes as one action, however slow the machine is.

        Each operation is a key to delete, or the arguments of encode_object() as a dictionary.
        """
        lines = ['']
        for operation in operations:
            if isinstance(operation, str):
                lines.append(f'del {operation}')
            else:
                value = json.dumps(self.encode_object(**operation).decode())
                lines.append(f'put {operation["key"]} {value}')
        done = self.server.try_ctl('txn', input='\n'.join(lines) + '\n\n\n')
        self.assertEqual(done.returncode, 0, done)
        return self.revision()

    def read(self, key):
        return json.loads(self.values()[key])

    def entries(self, *arguments):
        listed = self.server.ctl('history', '-w=json', f'--search-for={TIMEOUT_S}s', *arguments)
        return json.loads(listed).get('entries', [])

    def run_ctl(self, *arguments, code=0):
        done = self.server.try_ctl(
            *arguments,
            '--settle=0s',
            f'--scratch-dir={self.backup_cluster.scratch}',
            stdin=subprocess.DEVNULL,
            env=ENVIRONMENT | {'PATH': str(self.path)},
        )
        self.assertEqual(done.returncode, code, done)
        return done.stdout + done.stderr

    def run_printed(self, command, *arguments, **options):
        words = [word for word in command.split()[1:] if not word.startswith('--endpoints')]
        return self.run_ctl(*words, '--yes', *arguments, **options)

    def as_terminating(self, key):
        stored = self.read(key)
        stored['metadata']['deletionTimestamp'] = '2026-01-01T00:00:00Z'
        return compact_json(stored)

    def install_kubectl(self, script=KUBECTL):
        (self.path / 'kubectl').write_text(script)
        (self.path / 'kubectl').chmod(0o755)

    def written_order(self, *keys):
        live = self.live()
        return sorted(keys, key=lambda key: int(live[key]['mod_revision']))

    def apply(self, version, *more):
        return self.request(
            {'key': DEPLOYMENT, 'manager': 'kubectl', 'spec': {'template': {'image': version}}},
            {'key': CONFIG, 'manager': 'kubectl', 'data': {'database': version}},
            *more,
        )

    def create_database(self, password=lambda value: value):
        self.write(DEFINITION, 'installer', spec={'scope': 'Namespaced'})
        self.write(DATABASE, 'installer', spec={})
        value = self.encode_object(PASSWORD, 'operator', owner=DATABASE, data={'password': 'old'})
        self.put({PASSWORD: password(value)})

    def test_the_printed_command_undoes_an_apply_in_a_safe_order_and_can_be_taken_back(self):
        self.apply('good')
        bad = self.apply('bad', {'key': POLICY, 'manager': 'kubectl', 'spec': {}})
        self.compact()
        entry = self.entries()[0]
        self.assertEqual(entry['summary'], 'changed 2 objects and created 1')
        self.assertIn('--delete-created', entry['advice'])

        revision = self.revision()
        self.assertIn('- database: bad', self.run_printed(entry['command'], '--dry-run'))
        self.assertEqual(self.revision(), revision)
        output = self.run_printed(entry['command'])
        self.assertIn('kubectl delete -n shop networkpolicies/deny\n', output)
        self.assertIn(POLICY, self.values())
        self.assertEqual(self.read(CONFIG)['data'], {'database': 'good'})
        self.assertEqual(self.read(DEPLOYMENT)['spec'], {'template': {'image': 'good'}})
        self.assertEqual(self.written_order(DEPLOYMENT, CONFIG), [CONFIG, DEPLOYMENT])

        undo, undone = self.entries()[:2]
        self.assertEqual(undo['undoes'], bad)
        self.assertEqual(undone['undone_by'], undo['first_revision'])
        self.assertNotIn('command', undone)
        self.assertIn('write nothing', self.run_printed(entry['command']))

        self.run_printed(re.search('To take this back: (.*)', output)[1])
        self.assertEqual(self.read(CONFIG)['data'], {'database': 'bad'})
        self.assertEqual(self.read(DEPLOYMENT)['spec'], {'template': {'image': 'bad'}})
        (again,) = (listed for listed in self.entries() if listed['first_revision'] == bad)
        self.assertEqual(again['command'], entry['command'])

    def test_an_undo_that_begins_with_a_default_account_can_be_taken_back(self):
        account = '/registry/serviceaccounts/shop/default'
        stored = {'apiVersion': 'v1', 'kind': 'ServiceAccount', 'metadata': {'uid': account}}
        self.put({account: compact_json(stored)})
        self.apply('good')
        namespace = '/registry/namespaces/shop'
        deleted = self.revision() + 1
        self.put({namespace: self.as_terminating(namespace)})
        for key in account, CONFIG, DEPLOYMENT, namespace:
            self.request(key)
        output = self.run_ctl('revert', f'--entry={deleted}', '--yes')
        self.assertEqual(self.written_order(CONFIG, account)[0], account)
        self.install_kubectl()
        take_back = re.search('To take this back: (.*)', output)[1]
        plan = self.run_printed(take_back, '--dry-run', '--ignore-warnings')
        self.assertRegex(plan, 'delete +ns/shop')

    def test_the_command_that_overwrites_later_writes_is_complete_and_on_one_line(self):
        for version in 'good', 'bad', 'fixed':
            self.apply(version)
        listed = self.server.ctl('history', '-n', 'shop', f'--search-for={TIMEOUT_S}s')
        command = re.search(r'`(mainstayctl revert .* -n shop .*--include all)`', listed)[1]
        self.run_printed(command)
        self.assertEqual(self.read(CONFIG)['data'], {'database': 'good'})

    def test_a_later_change_is_skipped_until_it_is_included_but_a_status_is_no_change(self):
        self.apply('good')
        bad = self.apply('bad')
        self.write(CONFIG, 'colleague', data={'database': 'theirs'})
        self.put({DEPLOYMENT: compact_json(self.read(DEPLOYMENT) | {'status': {'ready': 1}})})
        output = self.run_ctl('revert', f'--entry={bad}', '--yes', code=1)
        self.assertRegex(output, r'skip +cm/web -n shop\n.*changed again later')
        self.assertRegex(
            output,
            r'Manifest: mainstayctl past --at \d+ .*-- kubectl get configmaps/web -n shop -o',
        )
        self.assertEqual(self.read(CONFIG)['data'], {'database': 'theirs'})
        self.assertEqual(self.read(DEPLOYMENT)['spec'], {'template': {'image': 'good'}})
        self.assertEqual(self.read(DEPLOYMENT)['status'], {'ready': 1})
        mistyped = self.run_ctl('revert', f'--entry={bad}', '--yes', '--include=cm/wbe', code=1)
        self.assertIn('has no object', mistyped)
        self.run_ctl('revert', f'--entry={bad}', '--yes', '--include=cm/web')
        (undone,) = (listed for listed in self.entries() if listed['first_revision'] == bad)
        self.assertIn('undone_by', undone)
        self.assertEqual(self.read(CONFIG)['data'], {'database': 'good'})

    def test_a_definition_comes_back_with_its_objects_and_their_secrets_before_them(self):
        self.create_database()
        before = self.read(PASSWORD)
        self.request(DATABASE, PASSWORD, DEFINITION)
        self.compact()
        self.run_ctl('undelete', 'crd/databases.example.com', '--yes')
        live = self.live()
        created = sorted(
            (DATABASE, PASSWORD, DEFINITION), key=lambda key: int(live[key]['create_revision'])
        )
        self.assertEqual(created, [DEFINITION, PASSWORD, DATABASE])
        self.assertEqual(self.written_order(PASSWORD, DATABASE), [DATABASE, PASSWORD])
        first = self.server.ctl(
            'get', PASSWORD, '--print-value-only', '--rev', live[PASSWORD]['create_revision']
        )
        self.assertNotIn('ownerReferences', first)
        after = self.read(PASSWORD)
        self.assertEqual(after['data'], before['data'])
        self.assertEqual(
            after['metadata']['ownerReferences'], before['metadata']['ownerReferences']
        )

    def test_an_encrypted_dependent_comes_back_in_one_transaction_with_its_owner(self):
        self.create_database(password=encrypted)
        before = self.values()[PASSWORD]
        deleted = self.request(DATABASE, PASSWORD)
        output = self.run_ctl('undelete', 'databases/main', '-n=shop', '--dry-run', code=1)
        self.assertRegex(output, r'skip +secret/main')
        self.assertNotIn('WARNING', self.run_ctl('revert', f'--entry={deleted}', '--yes'))
        self.assertEqual(self.values()[PASSWORD], before)
        live = self.live()
        self.assertEqual(live[PASSWORD]['create_revision'], live[DATABASE]['create_revision'])

    def test_too_many_encrypted_dependents_for_one_transaction_need_their_operator_stopped(self):
        self.create_database(password=encrypted)
        more = {f'{PASSWORD}-{number}': encrypted(b'%d' % number) for number in range(10)}
        self.put(more)
        deleted = self.request(DATABASE, PASSWORD, *more)
        output = self.run_ctl('revert', f'--entry={deleted}', '--yes', code=1)
        self.assertIn('WARNING: Stop the operators of databases.example.com first', output)
        self.assertEqual(self.revision(), deleted)
        self.run_ctl('revert', f'--entry={deleted}', '--yes', '--ignore-warnings')
        self.assertEqual(self.written_order(PASSWORD, DATABASE), [DATABASE, PASSWORD])

    def test_the_plan_names_an_encrypted_object_that_may_have_gone_with_a_built_in_owner(self):
        self.write(CONFIG, 'kubectl', data={})
        self.put({PASSWORD: encrypted(b'lost'), f'{PASSWORD}-kept': encrypted(b'kept')})
        deleted = self.request(CONFIG)
        self.request(PASSWORD)
        output = ' '.join(self.run_ctl('revert', f'--entry={deleted}', '--yes').split())
        self.assertIn('stay deleted: secret/main -n shop. If', output)
        self.assertNotIn(PASSWORD, self.values())

    def test_an_encrypted_object_that_goes_with_its_adopter_is_written_again(self):
        self.write(DEFINITION, 'installer', spec={'scope': 'Namespaced'})
        self.put({PASSWORD: encrypted(b'only copy')})
        first = self.request({'key': DATABASE, 'manager': 'kubectl', 'spec': {}})
        self.put({PASSWORD: encrypted(b'adopted')})
        # This kubectl also does the garbage collector's work.
        delete = f'{binary("mainstayctl")} --endpoints={self.server.address} del'
        self.install_kubectl(f'{KUBECTL}{delete} {DATABASE}\n{delete} {PASSWORD}\n')
        self.run_ctl('revert', f'--entry={first},{self.revision()}', '--yes', '--delete-created')
        self.assertNotIn(DATABASE, self.values())
        self.assertEqual(self.values()[PASSWORD], encrypted(b'only copy'))

    def kill_an_undo(self):
        """Kills an undo in the pause after its first write, which it has recorded by then.

        Returns the revision of the accident, the arguments of the undo, and its progress file.
        """
        self.create_database()
        deleted = self.request(DATABASE, PASSWORD)
        arguments = 'revert', f'--entry={deleted}', '--yes'
        command = self.server.spawn_ctl(
            *arguments, '--settle=1h', f'--scratch-dir={self.backup_cluster.scratch}'
        )
        wait_until(lambda: PASSWORD in self.values())
        (plan,) = self.saved_plans()
        wait_until(lambda: (plan / 'progress').read_bytes().startswith((b'+', b'-+')))
        command.process.kill()
        command.process.wait()
        self.assertNotIn(DATABASE, self.values())
        return deleted, arguments, plan / 'progress'

    def finish_an_undo_without_its_record(self):
        """Finishes an undo that was killed between its first write and the record of that write.

        Returns the revision of that write, and the output of the second run.
        """
        deleted, arguments, progress = self.kill_an_undo()
        progress.write_bytes(b'--')  # Both objects are pending, and no revision is recorded.
        progress.with_name('written').write_bytes(b'')
        return deleted + 1, self.run_ctl(*arguments)

    def test_history_lists_a_write_that_a_killed_run_has_not_recorded(self):
        first, _ = self.finish_an_undo_without_its_record()
        self.assertIn(DATABASE, self.values())
        self.assertIn(first, [entry['first_revision'] for entry in self.entries()])

    def test_the_printed_command_takes_back_a_write_that_a_killed_run_has_not_recorded(self):
        first, output = self.finish_an_undo_without_its_record()
        self.assertIn(f'--entry {first}-', output)

    def test_a_killed_run_is_finished_from_its_saved_values(self):
        deleted, arguments, _ = self.kill_an_undo()
        self.compact()
        output = self.run_ctl(*arguments, '--from=file:///missing')
        self.assertIn('from the saved plan', output)
        self.assertIn(f'--entry {deleted + 1}-', output)
        self.assertIn(DATABASE, self.values())
        self.assertEqual(self.read(PASSWORD)['metadata']['ownerReferences'][0]['uid'], DATABASE)
        self.assertEqual(self.saved_plans(), [])

    def test_a_namespace_is_reverted_without_what_controllers_write(self):
        self.create_database()
        self.apply('good')
        pod, reads = '/registry/pods/shop/web', {'envFrom': [{'configMapRef': {'name': 'web'}}]}
        self.write(f'{pod}-older', 'kube-controller-manager', owner='set', spec=reads)
        then = self.revision()
        self.write(CONFIG, 'kubectl', data={'database': 'bad'})
        self.delete(DEPLOYMENT)
        self.write('/registry/configmaps/other/web', 'kubectl')
        self.write(pod, 'kube-controller-manager', owner='set', spec=reads)
        result = json.loads(
            self.run_ctl('revert', '-n=shop', f'--at={then}', '--dry-run', '-w=json')
        )
        actions = {step['key']: step['action'] for step in result['keys']}
        self.assertEqual(actions, {CONFIG: 'revert', DEPLOYMENT: 'restore'})
        self.assertEqual(result['stale_pods'], [pod])
        self.run_ctl('revert', '-n=shop', f'--at={then}', '--yes')
        self.assertEqual(self.read(CONFIG)['data'], {'database': 'good'})
        self.assertEqual(self.read(DEPLOYMENT)['metadata']['uid'], DEPLOYMENT)
        now = f'--at={self.revision()}'
        self.assertIn('nothing differs', self.run_ctl('revert', '-n=shop', now, '--yes', code=1))
        self.assertIn('did not exist', self.run_ctl('revert', '-n=shopp', now, '--yes', code=1))

    def test_a_created_webhook_is_emptied_without_kubectl_and_deleted_only_by_its_uid(self):
        self.write(WEBHOOK, 'kubectl', uid='guard-1', webhooks=[{'name': 'deny'}])
        command = self.entries()[0]['command']
        output = self.run_printed(command, '--delete-created', code=1)
        self.assertIn('kubectl delete validatingwebhookconfigurations/guard\n', output)
        self.assertNotIn('webhooks', self.read(WEBHOOK))

        self.install_kubectl()
        self.run_printed(command, '--delete-created')
        path, options = (self.path / 'kubectl.log').read_text().split()
        self.assertEqual(
            path, '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/guard'
        )
        self.assertEqual(json.loads(options)['preconditions'], {'uid': 'guard-1'})
        self.assertIn(WEBHOOK, self.values())

    def test_taking_an_undo_back_spares_an_encrypted_secret_of_someone_else(self):
        theirs = '/registry/secrets/shop/theirs'
        self.put({PASSWORD: encrypted(b'ours')})
        self.apply('good')
        deleted = self.request(CONFIG, PASSWORD, DEPLOYMENT)
        self.compact()
        first = self.revision() + 1
        self.run_ctl('revert', f'--entry={deleted}', '--yes')
        self.put({theirs: encrypted(b'theirs')})
        entry = f'--entry={first}-{self.revision()}'
        plan = json.JSONDecoder().raw_decode(self.run_ctl('revert', entry, '--dry-run', '-w=json'))[
            0
        ]
        self.assertCountEqual(
            [step['key'] for step in plan['keys']], [CONFIG, PASSWORD, DEPLOYMENT]
        )

    def test_a_deletion_that_would_take_an_older_object_with_it_needs_consent(self):
        self.install_kubectl()
        self.write(CONFIG, 'installer')
        self.write(DEPLOYMENT, 'kubectl')
        arguments = 'revert', f'--entry={self.revision()}', '--yes', '--delete-created'
        self.write(CONFIG, 'installer', owner=DEPLOYMENT)
        revision = self.revision()
        self.assertRegex(self.run_ctl(*arguments, code=1), 'WARNING: Deleting .*cm/web -n shop')
        self.assertEqual(self.revision(), revision)

    def test_a_failed_deletion_leaves_the_object_and_its_entry_as_they_were(self):
        self.install_kubectl('#!/bin/sh\n[ "$1" = version ]\n')
        self.write(CONFIG, 'kubectl')
        before, entry = self.values(), self.entries()[0]
        self.assertNotIn('To take this back', self.run_printed(entry['command'], code=1))
        self.assertEqual(self.values(), before)
        self.assertEqual(self.entries()[0], entry)

    def test_an_autoscaler_keeps_its_replicas_and_does_not_hide_a_removed_field(self):
        def write(spec, *managers):
            deployment = json.loads(self.encode_object(DEPLOYMENT, '', spec=spec))
            deployment['metadata']['managedFields'] = managers
            self.put({DEPLOYMENT: compact_json(deployment)})

        def helm(*fields):
            return {'manager': 'helm', 'fieldsV1': {'f:spec': {f'f:{one}': {} for one in fields}}}

        write({'replicas': 2, 'paused': True}, helm('replicas', 'paused'))
        arguments = 'revert', '-n=shop', f'--at={self.revision()}', '--yes'
        write({'replicas': 2}, helm('replicas'))
        write({'replicas': 6}, {'manager': 'kube-controller-manager', 'subresource': 'scale'})
        self.run_ctl(*arguments)
        self.assertEqual(self.read(DEPLOYMENT)['spec'], {'replicas': 6, 'paused': True})

    def test_a_secret_with_a_retired_encryption_key_needs_consent(self):
        self.put({PASSWORD: encrypted(b'old')})
        deleted = self.request(PASSWORD)
        self.put({'/registry/secrets/shop/new': encrypted(b'new').replace(b':key:', b':next:')})
        output = self.run_ctl('revert', f'--entry={deleted}', '--yes', code=1)
        self.assertIn('encrypted with a key that no existing one uses', output)

    def test_the_cascade_of_an_earlier_entry_stays_out_of_the_plan(self):
        space, doomed = '/registry/namespaces/old', '/registry/configmaps/old/web'
        for key in space, doomed, CONFIG:
            self.write(key, 'installer')
        self.put({space: self.as_terminating(space)})
        deleted = self.request(CONFIG, doomed)
        self.assertNotIn('-n old', self.run_ctl('revert', f'--entry={deleted}', '--dry-run'))

    def test_an_object_that_its_finalizers_keep_is_not_reported_as_deleted(self):
        self.write(POLICY, 'kubectl')
        entry = f'--entry={self.revision()}'
        terminating = self.path / 'terminating'
        terminating.write_bytes(self.as_terminating(POLICY))
        put = f'{binary("mainstayctl")} --endpoints={self.server.address} put {POLICY}'
        self.install_kubectl(f'#!/bin/sh\n[ "$1" = version ] || {put} <{terminating}\n')
        output = self.run_ctl('revert', entry, '--yes', '--delete-created', '--wait=0s', code=1)
        self.assertIn('its finalizers have not finished', output)

    def test_an_undelete_is_not_shown_as_the_work_of_the_earlier_manager(self):
        self.write(CONFIG, 'helm')
        self.delete(CONFIG)
        deleted = self.revision()
        self.run_ctl('undelete', 'cm/web', '-n=shop', '--yes')
        self.assertTrue(self.entries(f'--since={deleted}')[0]['is_undo'])
        listed = self.server.ctl('history', 'cm/web', '-n=shop', f'--since={deleted}')
        self.assertRegex(listed, 'mainstayctl-revert +created')
        self.assertNotIn('helm', listed)

    def test_an_entry_returns_the_taints_of_a_node_but_a_moment_only_its_labels(self):
        key = '/registry/minions/one'
        node = json.loads(self.encode_object(key, 'kubeadm', spec={}))
        node['metadata']['labels'] = {'role': 'master'}
        self.put({key: compact_json(node)})
        self.write(key, 'kubectl', spec={})
        self.run_printed(self.entries()[0]['command'])
        self.assertEqual(self.read(key)['metadata']['labels'], {'role': 'master'})
        self.write(key, 'kubectl', spec={'taints': [{'key': 'broken'}]})
        refusal = self.server.try_ctl('revert', key, f'--at={self.revision() - 1}', '--yes')
        self.assertRegex(
            refusal.stderr, r'(?s)more than the\s+labels.*--manifest .* kubectl replace'
        )
        self.run_printed(self.entries()[0]['command'])
        self.assertNotIn('taints', self.read(key)['spec'])
        self.assertIn('give RESOURCE/NAME', self.server.ctl('history', 'nodes'))

    def test_a_range_names_the_writes_of_other_entries_that_it_leaves_alone(self):
        self.write(CONFIG, 'kubectl')
        first = self.revision()
        self.write(DEPLOYMENT, 'argocd')
        output = self.run_ctl('revert', f'--entry={first}-{first + 1}', '--dry-run')
        self.assertEqual(output.count('deploy/web'), 1)
        self.assertIn(f'nearby   deploy/web -n shop, written at revision {first + 1}', output)

    def test_the_command_of_a_deletion_leaves_a_writer_in_its_namespace_alone(self):
        one, two, live, own = (f'/registry/configmaps/shop/{name}' for name in 'abcd')
        self.request(*({'key': key, 'manager': 'loader'} for key in (one, two, live)))
        self.request({'key': two, 'manager': 'writer'}, {'key': own, 'manager': 'writer'})
        first = self.request(one, two)
        self.write(live, 'writer', data={'a': 'new'})
        last = self.request(own)
        # A slow machine groups these writes differently, and the result must hold there too.
        (entry,) = (found for found in self.entries() if int(found['first_revision']) == first)
        self.assertNotIn('revert 1', self.run_ctl('revert', f'--entry={first}-{last}', '--dry-run'))
        before = self.values().keys()
        self.run_printed(entry['command'])
        self.assertEqual(self.read(live)['data'], {'a': 'new'})
        self.assertEqual(len(self.values().keys() - before), len(entry['writes']))

    def test_a_plan_names_a_nearby_delete_first_and_by_its_own_revision(self):
        one, live, two = (f'/registry/configmaps/shop/{name}' for name in 'abc')
        self.request(*({'key': key, 'manager': 'loader'} for key in (one, two, live)))
        first = self.request(one)
        last = self.request({'key': live, 'manager': 'writer', 'data': {'a': 'new'}}, two)
        arguments = 'revert', f'--entry={first}-{last}', '--dry-run'
        self.assertRegex(
            self.run_ctl(*arguments),
            f'nearby +cm/c -n shop, deleted at revision {last}\nnearby +cm/b -n shop, written at',
        )
        self.assertEqual(
            json.loads(self.run_ctl(*arguments, '-w=json'))['nearby'],
            [{'key': two, 'revision': last}, {'key': live, 'revision': last}],
        )

    def test_a_name_is_escaped_in_the_request_that_deletes_it(self):
        self.install_kubectl()
        self.write('/registry/roles/shop/q?y', 'kubectl')
        self.run_printed(self.entries()[0]['command'])
        self.assertIn('/namespaces/shop/roles/q%3Fy ', (self.path / 'kubectl.log').read_text())

    def test_what_kubectl_does_to_an_owned_object_is_an_entry(self):
        def is_listed_after_write(manager, *names):
            stored = json.loads(self.encode_object(CONFIG, manager, owner='owner'))
            stored['data'] = dict.fromkeys(names, '')
            (entry,) = stored['metadata']['managedFields']
            entry['time'] = '2026-01-01T00:00:00Z'
            entry['fieldsV1'] = {
                'f:data': {f'f:{name}': {} for name in names},
                'f:metadata': {'f:ownerReferences': {}},
            }
            self.put({CONFIG: compact_json(stored)})
            return self.entries()[0]['last_revision'] == self.revision()

        self.assertFalse(is_listed_after_write('operator', 'a', 'b'))
        # The removal of a field leaves the earlier manager in place.
        self.assertTrue(is_listed_after_write('operator', 'a'))
        self.assertTrue(is_listed_after_write('kubectl-client-side-apply', 'c'))

    def test_the_plan_says_that_a_created_job_has_run(self):
        job = {'key': '/registry/jobs/shop/migrate', 'manager': 'kubectl', 'spec': {}}
        entry = self.request(job, {'key': POLICY, 'manager': 'kubectl', 'spec': {}})
        self.assertIn('Some Jobs have run', self.run_ctl('revert', f'--entry={entry}', '--dry-run'))

    def test_the_deletion_of_a_created_object_can_be_taken_back(self):
        self.write(CONFIG, 'kubectl', data={'database': 'wanted'})
        entry = f'--entry={self.revision()}'
        delete = f'{binary("mainstayctl")} --endpoints={self.server.address} del'
        self.install_kubectl(f'{KUBECTL}{delete} {CONFIG}\n')
        output = self.run_ctl('revert', entry, '--yes', '--delete-created')
        self.assertNotIn(CONFIG, self.values())
        self.run_printed(re.search('To take this back: (.*)', output)[1])
        self.assertEqual(self.read(CONFIG)['data'], {'database': 'wanted'})

    def test_bad_arguments_are_refused(self):
        self.put({'plain': 'value'})
        for arguments in (
            ('--entry=5-4',),
            ('--entry=x',),
            ('--entry=2', '--at=2'),
            ('--entry=2', CONFIG),
            ('-n=shop',),
            (CONFIG, '--at=2', '--delete-created'),
        ):
            self.run_ctl('revert', *arguments, '--yes', code=128)
        self.assertIn('after the current', self.run_ctl('revert', '--entry=2-99', '-y', code=1))
        self.assertIn('created  plain', self.run_ctl('revert', '--entry=3', '-y'))
        self.assertIn('no entry', self.run_ctl('revert', '--entry=3', '-n=shop', '-y', code=1))
        self.assertIn('no object', self.run_ctl('revert', '--entry=3', '--only=cm', '-y', code=1))


if __name__ == '__main__':
    main()
