"""Tests `mainstayctl undelete` on real members. The Kubernetes objects are written as the API
server would store them.

tests/apiserver/undelete.py tests the command under real controllers.
"""

import base64
import json
import os
import pty
import re
import shutil
import subprocess
import zlib

from tests.harness import TIMEOUT_S, TestCase, encode, main, run, wait_until
from tests.harness.backups import BackupCluster, enable_auth, moment, state
from tests.harness.member_state import crc32c_update
from tests.harness.protobuf import field, varint

NAMESPACE = '/registry/namespaces/shop'
WIDGET_DEFINITION = '/apiextensions.k8s.io/customresourcedefinitions/widgets.example.com'
ACCOUNT = '/registry/serviceaccounts/shop/default'
DEPLOYMENT = '/registry/deployments/shop/web'
REPLICA_SET = '/registry/replicasets/shop/web-1'
POD = '/registry/pods/shop/web-1-a'
MANAGER_LEASE = '/registry/leases/kube-system/kube-controller-manager'
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith('ETCD')}


def stored(uid, owner=None, terminating=False, spec=b''):
    """Returns an object in the API server's protobuf encoding. `owner` is a UID, or a kind, a name
    and a UID.
    """
    metadata = field(5, uid) + (field(9, field(1, 1800000000)) if terminating else b'')
    if owner:
        kind, name, owner_uid = ('Kind', 'name', owner) if isinstance(owner, str) else owner
        metadata += field(13, field(1, kind) + field(3, name) + field(4, owner_uid))
    return b'k8s\0' + field(2, field(1, metadata) + field(2, spec))


def custom(uid, **metadata):
    return json.dumps(
        {'apiVersion': 'example.com/v1', 'metadata': {'uid': uid, **metadata}},
        separators=(',', ':'),
    ).encode()


def encrypted(value):
    return b'k8s:enc:aescbc:v1:key:' + bytes(byte ^ 0x5A for byte in value)


def compressed(value, algorithm=1):
    head, body = b'\0k8s' + bytes([algorithm]), varint(len(value)) + zlib.compress(value)[2:-4]
    crc = crc32c_update(0xFFFFFFFF, head + body)
    return head + (crc ^ 0xFFFFFFFF).to_bytes(4, 'little') + body


class UndeleteTestCase(TestCase):
    def start(self, *flags, backups=False, encrypted=False):
        self.backup_cluster = self.enterContext(BackupCluster(1, encrypted))
        (self.server,) = self.backup_cluster.members
        if not backups:
            self.backup_cluster.flags = ['--unsafe-no-fsync']
        self.server.start(*flags)
        if backups:
            self.backup_cluster.wait_for_backup(self.server)

    def put(self, pairs, **options):
        for key, value in pairs.items():
            value = value.encode() if isinstance(value, str) else value
            self.server.call(
                'kv/put', {'key': encode(key), 'value': base64.b64encode(value).decode(), **options}
            )
        return pairs

    def delete(self, *keys):
        for key in keys:
            self.assertEqual(
                self.server.call('kv/deleterange', {'key': encode(key)}).get('deleted'), '1', key
            )

    def delete_prefix(self, prefix):
        self.server.call(
            'kv/deleterange', {'key': encode(prefix), 'range_end': encode(prefix + '\x7f')}
        )

    def revision(self):
        return state(self.server)[0]

    def compact(self):
        self.put({'compact_rev_key': 'x'})
        self.server.call('kv/compaction', {'revision': self.revision()})

    def live(self, prefix='/'):
        """Returns the key-values with `prefix`, by key."""
        kvs = self.server.call(
            'kv/range', {'key': encode(prefix), 'range_end': encode(prefix + '\x7f')}
        ).get('kvs', [])
        return {base64.b64decode(kv['key']).decode(): kv for kv in kvs}

    def values(self, prefix='/'):
        return {key: base64.b64decode(kv.get('value', '')) for key, kv in self.live(prefix).items()}

    def arguments(self, *arguments):
        return [
            '--endpoints',
            self.server.address,
            f'--command-timeout={TIMEOUT_S}s',
            'undelete',
            '--settle=0s',
            '--scratch-dir',
            self.backup_cluster.scratch,
            *map(str, arguments),
        ]

    def attempt(self, *arguments, stdin=subprocess.DEVNULL, **variables):
        done = run(
            'mainstayctl', *self.arguments(*arguments), stdin=stdin, env=ENVIRONMENT | variables
        )
        self.assertCountEqual(self.backup_cluster.scratch.iterdir(), self.saved_plans())
        if done.returncode == 0 and '--dry-run' not in arguments:
            says_so = 'skipped keys stay' in done.stderr
            self.assertEqual(bool(self.saved_plans()), says_so, done.stderr)
        return done

    def saved_plans(self):
        return list(self.backup_cluster.scratch.glob('mainstay-undelete-*'))

    def undelete(self, *arguments, code=0, **variables):
        """Expects `code`, and returns the JSON result. Its `restored` and `skipped` are added for
        the tests.
        """
        done = self.attempt('--yes', '-w', 'json', *arguments, **variables)
        self.assertEqual(done.returncode, code, done.stderr)
        result = json.loads(done.stdout)
        return result | {
            'restored': [one['key'] for one in result['keys'] if one['action'] == 'restore'],
            'skipped': {
                one['key']: one['reason'] for one in result['keys'] if one['action'] == 'skip'
            },
            'notes': ' '.join(result['notes']),
        }

    def refusal(self, *arguments):
        """Expects a failure that writes nothing, and returns the output."""
        before = self.revision()
        done = self.attempt('--yes', *arguments)
        self.assertNotEqual(done.returncode, 0, done.stdout)
        self.assertEqual(self.revision(), before)
        return ' '.join((done.stdout + done.stderr).split())


class KeysTest(UndeleteTestCase):
    def test_a_key_gets_its_last_value_only_after_the_operator_agrees(self):
        self.start()
        self.put({'/a': 'old', '/b': 'other'})
        self.put({'/a': 'last'})
        self.delete('/a', '/b')
        self.assertIn('there is no terminal', self.attempt('/a').stderr)
        self.assertIn('restore  /a\n', self.attempt('/a', '--dry-run').stdout)
        for answer, code, values in ((b'\n', 1, {}), (b'y\n', 0, {'/a': b'last'})):
            keyboard, terminal = pty.openpty()
            os.write(keyboard, answer)
            done = self.attempt('/a', stdin=terminal)
            os.close(keyboard)
            os.close(terminal)
            self.assertIn('Restore 1 key? [y/N]', done.stderr)
            self.assertEqual(done.returncode, code)
            self.assertEqual(self.values(), values)
        self.put({'/a': 'newer'})
        self.assertEqual(self.undelete('/a')['skipped'], {'/a': 'it exists'})
        self.assertEqual(self.values(), {'/a': b'newer'})
        self.assertIn('no deletion was found', self.refusal('/never'))
        self.assertIn(
            'mainstayctl undelete',
            self.backup_cluster.attempt(
                'snapshot', 'get', self.backup_cluster.url, '/a', '--deleted'
            ).stderr,
        )

    def test_a_prefix_gets_only_its_last_deletion_back_even_in_a_second_run(self):
        self.start('--max-txn-ops=8', '--max-request-bytes=20000')
        self.server.call('lease/grant', {'ID': 7, 'TTL': 900})
        self.server.call('lease/grant', {'ID': 8, 'TTL': 900})
        self.put({'/p/ended': 'v'}, lease=7)
        self.put({'/p/held': 'v'}, lease=8)
        pairs = self.put({f'/p/{i}': b'x' * 9000 if i < 4 else b'v' for i in range(20)})
        self.put({'/p/unwanted': 'v'})
        whole = self.revision()
        self.delete('/p/unwanted')
        self.delete_prefix('/p/')
        pairs |= self.put({'/p/0': b'newer'}) | {'/p/held': b'v'}
        self.server.call('lease/revoke', {'ID': 7})
        result = self.undelete('/p/', '--prefix')
        self.assertEqual(
            result['skipped'],
            {'/p/0': 'it exists', '/p/ended': 'its lease has ended (see --drop-leases)'},
        )
        self.assertRegex(result['notes'], f'restore this plan first.* again with --at {whole}')
        self.assertEqual(self.values(), pairs)
        self.assertEqual(self.live()['/p/held']['lease'], '8')
        self.assertEqual(self.undelete('/p/', '--prefix')['restored'], [])
        self.assertCountEqual(
            self.undelete('/p/', '--prefix', '--at', whole, '--drop-leases')['restored'],
            ['/p/ended', '/p/unwanted'],
        )

    def test_passing_over_a_newer_deletion_of_leased_keys_needs_a_revision(self):
        self.start()
        self.put({'/p/revoked': 'v'})
        whole = self.revision()
        self.delete('/p/revoked')
        self.server.call('lease/grant', {'ID': 7, 'TTL': 900})
        self.put({'/p/lock': 'v'}, lease=7)
        self.server.call('lease/revoke', {'ID': 7})
        self.assertRegex(
            self.refusal('/p/', '--prefix'),
            f'restore /p/revoked .* WARNING: .* passed over .* --at {whole}',
        )
        self.assertIn('--yes does not accept', self.refusal('/p/', '--prefix', '--dry-run'))
        self.assertEqual(
            self.undelete('/p/', '--prefix', '--at', whole)['restored'], ['/p/revoked']
        )

    def test_a_key_that_was_deleted_twice_is_pointed_out(self):
        self.start()
        self.put({'/p/a': 'old'})
        self.delete('/p/a')
        self.put({'/p/a': 'new', '/p/b': 'b'})
        self.delete('/p/a', '/p/b')
        self.assertRegex(
            self.refusal('/p/', '--prefix', '--gap=1h'),
            'such as /p/b, were written during the deletion.* '
            'WARNING: .* more than once .* such as /p/a',
        )
        self.undelete('/p/a')
        self.assertEqual(self.values(), {'/p/a': b'new'})

    def test_an_explicit_gap_joins_requests_that_deleted_several_keys(self):
        self.start()
        self.put({key: 'v' for key in ('/p/a/1', '/p/a/2', '/p/b/1', '/p/b/2')})
        self.delete_prefix('/p/a/')
        self.delete_prefix('/p/b/')
        self.assertEqual(
            self.undelete('/p/', '--prefix', '--dry-run')['restored'], ['/p/b/1', '/p/b/2']
        )
        self.assertEqual(len(self.undelete('/p/', '--prefix', '--gap=1h')['restored']), 4)

    def test_an_oversized_key_fails_the_run_but_does_not_block_the_others(self):
        self.start('--max-request-bytes=4000000')
        self.put({'/p/a': 'a', '/p/large': 'x' * 30000, '/p/huge': 'x' * 2200000, '/p/z': 'z'})
        self.delete_prefix('/p/')
        self.server.restart('--max-request-bytes=20000')
        done = self.attempt('/p/', '--prefix', '--yes')
        self.assertEqual(done.returncode, 1, done.stderr)
        self.assertEqual(list(self.live()), ['/p/a', '/p/z'], done.stderr)
        for key in ('/p/large', '/p/huge'):
            self.assertIn(f'{key}: it is too large', done.stdout)
        self.server.restart('--max-request-bytes=4000000')
        self.assertEqual(self.undelete('/p/', '--prefix')['restored'], ['/p/large', '/p/huge'])

    def test_only_root_undeletes_from_encrypted_backups_if_authentication_is_enabled(self):
        self.start(backups=True, encrypted=True)
        self.server.call('auth/user/add', {'name': 'app', 'password': 'secret'})
        self.server.call('auth/role/add', {'name': 'app'})
        self.server.ctl('role', 'grant-permission', 'app', 'readwrite', '/', '--prefix')
        self.server.call('auth/user/grant', {'user': 'app', 'role': 'app'})
        enable_auth(self.server)
        self.put({'/a': 'secret'})
        self.delete('/a')
        self.compact()
        arguments = ('/a', '--from', self.backup_cluster.url, f'--dial-timeout={TIMEOUT_S}s')
        for user in ((), ('--user=app:secret',)):
            self.assertIn(
                'needs a --user with the root role',
                self.refusal(*arguments, *self.backup_cluster.access, *user),
            )
        self.assertRegex(
            self.refusal(*arguments, '--user=root:hunter2'),
            r'^Error: \S+ is encrypted and needs --backup-key-file',
        )
        self.assertIn(
            'the backups',
            self.undelete(*arguments, *self.backup_cluster.access, '--user=root:hunter2')['source'],
        )
        self.assertEqual(self.values(), {'/a': b'secret'})

    def test_single_deletes_without_a_pause_are_one_deletion_also_across_a_compaction(self):
        self.start(backups=True)
        self.put({'/p/a': 'a', '/p/b': 'b', '/p/c': 'c'})
        self.delete('/p/a')
        self.compact()
        self.delete('/p/b', '/p/c')
        prefix = ('/p/', '--prefix', '--dry-run')
        self.assertEqual(self.undelete(*prefix, '--gap=0s')['restored'], ['/p/c'])
        self.assertEqual(self.undelete(*prefix, '--gap=1h')['restored'], ['/p/a', '/p/b', '/p/c'])
        self.server.restart('--backup-to=')
        partial = self.undelete(*prefix, '--gap=1h')
        self.assertEqual(partial['restored'], ['/p/b', '/p/c'])
        self.assertRegex(partial['notes'], 'may have begun.*backups would have had the answer')
        self.assertEqual(
            self.undelete(*prefix, '--gap=1h', '--from', self.backup_cluster.url)['restored'],
            ['/p/a', '/p/b', '/p/c'],
        )

    def test_a_compacted_deletion_is_found_in_an_older_backup_and_its_wal(self):
        self.start('--backup-every=1s', '--backup-keep=1000s', backups=True)
        self.put({'/a': 'first'})
        first = self.revision()
        between = moment()
        self.put({'/a': 'last'})
        self.delete('/a')
        for _ in range(2):
            self.compact()
            self.backup_cluster.wait_for_backup(self.server)
        for flags in ((), ('--at', first)):
            self.assertIn('the backups', self.undelete('/a', *flags, '--dry-run')['source'])
        for flags, value in (((), b'last'), (('--at', first), b'first')):
            self.assertNotIn(
                '"level"',
                self.attempt('/a', *flags, '--dry-run', '--from', self.backup_cluster.url).stderr,
            )
            self.assertIn(
                'the backups',
                self.undelete('/a', *flags, MAINSTAY_BACKUP_TO=self.backup_cluster.url)['source'],
            )
            self.assertEqual(self.values(), {'/a': value})
            self.delete('/a')
        self.assertEqual(
            self.undelete('/a', '--at', between, '--from', self.backup_cluster.url)['revision'],
            first,
        )

    def test_a_prefix_comes_from_the_archived_wal_and_leaves_no_saved_values(self):
        self.start('--backup-index=false', backups=True)
        self.server.call('lease/grant', {'ID': 7, 'TTL': 900})
        self.put({'/p/ended': 'v'}, lease=7)
        pairs = self.put({'/p/a': b'a', '/p/b': b'b'})
        self.delete_prefix('/p/')
        self.server.call('lease/revoke', {'ID': 7})
        self.compact()
        self.assertEqual(list(self.undelete('/p/', '--prefix')['skipped']), ['/p/ended'])
        self.assertEqual(self.values(), pairs)
        self.assertEqual(self.saved_plans(), [])  # The backups still have the skipped key.

    def test_without_archived_wal_a_key_comes_from_the_last_backup_that_has_it(self):
        self.start('--backup-every=1s', '--backup-keep=1000s', '--backup-keep-log=0', backups=True)
        self.put({'/p/a': 'a'})
        saved = self.backup_cluster.wait_for_backup(self.server)[0]
        self.server.restart('--backup-to=')
        self.delete('/p/a')
        self.compact()
        for flags in ((), ('--at', saved), ('--at=-1h',)):
            self.assertRegex(
                self.refusal('/p/a', *flags),
                'compacted.* backups would have had the answer.* --backup-to',
            )
        self.assertIn(
            f'add --at {saved}', self.refusal('/p/', '--prefix', '--from', self.backup_cluster.url)
        )
        self.assertIn(
            'The archived WAL lacks',
            self.undelete('/p/a', '--from', self.backup_cluster.url)['notes'],
        )
        self.assertEqual(self.values(), {'/p/a': b'a'})

    def test_backups_of_another_cluster_and_snapshot_files_are_used_only_on_request(self):
        self.start(backups=True)
        self.put({'/a': 'foreign'})
        revision = self.backup_cluster.wait_until_archived(self.server)[0]
        url, snapshot = self.backup_cluster.url, self.backup_cluster.work / 'db'
        (lineage,) = self.backup_cluster.lineages()
        self.server.ctl('snapshot', 'save', snapshot)
        self.start()
        self.put({'/a': 'own'})
        self.delete('/a')
        self.compact()
        for flags in ((), ('--at', revision), ('--lineage', lineage)):
            self.assertIn(
                "no readable backup belongs to this cluster's lineage",
                self.refusal('/a', '--from', url, *flags),
            )
        for flags in (
            ('--from', url, '--lineage', lineage, '--at', revision),
            ('--from', snapshot),
        ):
            self.undelete('/a', *flags)
            self.assertEqual(self.values(), {'/a': b'foreign'})
            self.delete('/a')


class SpaceTest(UndeleteTestCase):
    def test_a_plan_that_does_not_fit_is_saved_so_that_the_operator_can_compact(self):
        self.start(f'--quota-backend-bytes={1 << 20}')
        pairs = self.put({f'/p/{i}': b'%d' % i * 100000 for i in range(7)})
        self.server.call('lease/grant', {'ID': 7, 'TTL': 900})
        pairs |= self.put({'/p/leased': b'v'}, lease=7)
        self.delete_prefix('/p/')
        self.server.call('lease/revoke', {'ID': 7})
        for flags, plans in ((('--dry-run',), 0), ((), 1)):
            self.assertIn(
                f'compaction --physical {self.revision()}', self.refusal('/p/', '--prefix', *flags)
            )
            self.assertEqual(len(self.saved_plans()), plans)
        self.server.ctl('compaction', '--physical', str(self.revision()))
        self.assertEqual(len(self.undelete('/p/', '--prefix')['restored']), 7)
        self.undelete('/p/', '--prefix', '--drop-leases')
        self.assertEqual(self.values(), pairs)
        self.assertEqual(self.saved_plans(), [])

    def save_plan(self):
        """Leaves a plan for four keys that a prefix quota has refused, and returns its
        directory.
        """
        self.start()
        self.put({f'/p/{name}': 'old' for name in 'abcd'})
        self.delete_prefix('/p/')
        self.put({'/p/a': 'newer'})
        self.server.ctl('quota', 'set', '/*/', '--keys=3')
        self.assertIn('/p/ would hold 4 keys', self.refusal('/p/', '--prefix'))
        self.server.ctl('quota', 'set', '/p/', '--keys=4')
        return self.saved_plans()[0]

    def test_a_saved_plan_does_not_undo_newer_changes(self):
        self.save_plan()
        self.delete('/p/a')
        self.compact()
        self.put({'/p/b': 'newer', '/p/c': 'newer'})
        self.delete('/p/b')
        self.assertIn(
            'another moment or source is unfinished', self.refusal('/p/', '--prefix', '--at=2')
        )
        self.undelete('/p/', '--prefix')
        self.assertEqual(self.values(), {'/p/c': b'newer', '/p/d': b'old'})

    def test_the_last_copy_of_a_key_whose_name_was_reused_is_kept(self):
        self.save_plan()
        self.compact()
        revision = self.undelete('/p/', '--prefix')['revision']
        self.delete('/p/a')
        self.undelete('/p/', '--prefix', '--at', revision)
        self.assertEqual(self.values()['/p/a'], b'old')
        self.assertEqual(self.saved_plans(), [])

    def test_a_saved_plan_must_be_private_intact_and_of_this_lineage(self):
        plan = self.save_plan()
        self.assertEqual({path.stat().st_mode & 0o77 for path in (plan, *plan.iterdir())}, {0})
        plan.chmod(0o777)
        self.assertIn('not a private directory', self.refusal('/p/', '--prefix'))
        plan.chmod(0o700)
        for name in ('values', 'items', 'summary'):
            intact = (plan / name).read_bytes()
            (plan / name).write_bytes(intact[:-1] + b'!')
            self.assertIn('is damaged', self.refusal('/p/', '--prefix'))
            (plan / name).write_bytes(intact)
        # The cluster ID stays the same.
        self.server.restart('--data-dir', str(self.backup_cluster.work / 'other'))
        self.assertIn('no deletion was found', self.refusal('/p/', '--prefix'))


class KubernetesTest(UndeleteTestCase):
    def define_widgets(self, root='/registry'):
        definition = {
            'apiVersion': 'apiextensions.k8s.io/v1',
            'kind': 'CustomResourceDefinition',
            'metadata': {'uid': 'definition'},
            'spec': {'versions': [{'name': 'v1'}]},
        }
        self.put({root + WIDGET_DEFINITION: json.dumps(definition).encode()})

    def live(self, prefix='/'):
        found = super().live(prefix)
        return {key: kv for key, kv in found.items() if not key.endswith(WIDGET_DEFINITION)}

    def create_shop(self, seal=lambda value: value):
        """Creates a namespace whose pod is older than the ReplicaSet that has adopted it. Returns
        its objects.
        """
        objects = {
            NAMESPACE: stored('shop'),
            ACCOUNT: stored('account'),
            POD: stored('pod', 'set'),
            REPLICA_SET: stored('set', 'web'),
            DEPLOYMENT: stored('web', 'widget'),
            '/registry/example.com/widgets/shop/w': custom('widget'),
            '/registry/services/specs/shop/web': stored('service', spec=field(3, '10.96.0.7')),
            '/registry/services/endpoints/shop/web': stored('endpoints'),
        }
        self.seal = seal
        self.define_widgets()
        self.objects = self.put({key: seal(value) for key, value in objects.items()})
        return self.objects

    def begin_deletion(self):
        self.put(
            {
                NAMESPACE: self.seal(stored('shop', terminating=True)),
                POD: self.seal(stored('pod', 'set', terminating=True)),
                '/registry/services/endpoints/shop/web': self.seal(
                    stored('endpoints', spec=b'emptied')
                ),
            }
        )
        self.delete(ACCOUNT, DEPLOYMENT)

    def finish_deletion(self):
        self.put({NAMESPACE: self.seal(stored('shop', terminating=True, spec=b'conditions'))})
        self.delete(
            *(key for key in self.objects if key not in (ACCOUNT, DEPLOYMENT, NAMESPACE)), NAMESPACE
        )

    def delete_shop(self):
        self.begin_deletion()
        self.finish_deletion()

    def assert_written_in_order(self, *keys):
        live = self.live()
        revisions = [int(live[key]['mod_revision']) for key in keys]
        self.assertEqual(revisions, sorted(set(revisions)), keys)

    def assert_shop_is_back(self):
        self.assertEqual(self.values(), self.objects)
        revisions = {kv['mod_revision'] for kv in self.live().values()}
        self.assertEqual(
            len(revisions),
            len(self.objects),
            'a resumed watch misses objects that share a revision',
        )
        self.assert_written_in_order(
            '/registry/example.com/widgets/shop/w',
            DEPLOYMENT,
            REPLICA_SET,
            POD,
            '/registry/services/endpoints/shop/web',
            NAMESPACE,
        )

    def test_a_namespace_comes_back_alone_as_it_was_with_owners_first_and_itself_last(self):
        self.start()
        self.create_shop()
        early, leaving = '/registry/secrets/shop/early', '/registry/replicasets/shop/leaving'
        unrelated_keys = (
            '/registry/clusterrolebindings/shop',
            '/registry/example.com/shop/cluster-scoped',
            '/registry/pods/shop2/a',
            '/registry/pods/other/shop',
            '/registry/namespaces/shop2',
        )
        unrelated = self.put({key: stored(key) for key in unrelated_keys})
        self.put(
            {
                early: stored('early'),
                leaving: stored('leaving'),
                '/registry/pods/shop/left': stored('left', 'leaving'),
            }
        )
        whole = self.revision()
        self.delete(early)
        self.put({leaving: stored('leaving', terminating=True)})
        self.begin_deletion()
        self.assertRegex(self.refusal('-n', 'shop'), f'rescue {NAMESPACE}.* is still deleting')
        self.delete(*unrelated, leaving, '/registry/pods/shop/left')
        self.finish_deletion()
        self.assertIn(
            'covers several Kubernetes resources',
            self.refusal('/registry/', '--prefix', '--at', whole),
        )
        self.assertIn('this store has no namespaces', self.refusal(POD))
        other = self.put({'/registry/namespaces/default': stored('default')})
        self.assertIn('is deleted; use `undelete --namespace shop`', self.refusal(POD))
        self.delete(*other)
        result = self.undelete('--namespace', 'shop')
        self.assert_shop_is_back()
        self.assertEqual(
            result['skipped'],
            {
                early: 'it was deleted before the namespace',
                leaving: 'it was already being deleted at that moment',
                '/registry/pods/shop/left': 'its owner is not restored',
            },
        )
        self.assertRegex(result['notes'], f'restore this plan first.* again with --at {whole}')
        self.delete(POD)
        self.assertEqual(
            self.undelete('--namespace', 'shop')['skipped'][POD],
            'the namespace is already restored',
        )

    def test_the_advised_second_run_adds_earlier_objects_and_keeps_the_newest_values(self):
        self.start()
        early, secret = '/registry/configmaps/shop/early', '/registry/secrets/shop/password'
        aggregated = '/registry/wardle.example.com/wardle.example.com/flunders/shop/f'
        objects = self.put(
            {
                NAMESPACE: stored('shop'),
                early: stored('early'),
                secret: stored('secret', spec=b'old'),
            }
        )
        self.delete(early)
        objects |= self.put({secret: stored('secret', spec=b'rotated'), aggregated: custom('f')})
        self.put({NAMESPACE: stored('shop', terminating=True)})
        self.delete(secret, aggregated, NAMESPACE)
        notes = self.undelete('-n', 'shop')['notes']
        self.assertNotIn('may be missing', notes)
        revision = re.search(r'again with --at (\d+)', notes)[1]
        self.assertEqual(self.undelete('-n', 'shop', '--at', revision)['restored'], [early])
        self.assertEqual(self.values(), objects)

    def test_a_namespace_comes_back_in_a_compressed_or_unknown_encoding(self):
        for seal in (
            compressed,
            lambda value: compressed(value, algorithm=9),
            lambda value: b'\xff' + value,
        ):
            self.start()
            self.create_shop(seal)
            self.delete_shop()
            self.undelete('--namespace', 'shop')
            self.assert_shop_is_back()

    def test_each_kubernetes_of_a_shared_store_has_the_safeguards(self):
        self.start()
        space = json.dumps({'apiVersion': 'v1', 'kind': 'Namespace'})
        for root in ('/tenants/a/', '/registry/b.example.com/', 'proxied/registry/'):
            orphan, pod = root + 'example.com/widgets/gone/w', root + 'pods/shop/a'
            self.put({root + 'namespaces/shop': space, orphan: custom('w'), pod: stored('a')})
            self.delete(orphan)
            self.assertIn('its namespace is deleted', self.refusal(orphan))
            for prefix in (root, root[:3]):
                self.assertIn(
                    'covers several Kubernetes resources',
                    self.refusal(prefix, '--prefix', '--gap=0s'),
                )
            self.delete(pod)
            self.assertEqual(self.undelete(pod)['restored'], [pod])
        self.delete(*self.put({NAMESPACE: stored('shop')}), '/registry/b.example.com/pods/shop/a')
        self.assertEqual(self.undelete('-n', 'shop')['restored'], [NAMESPACE])

    def test_the_plan_counts_events(self):
        self.start()
        events = {f'/registry/events/shop/{name}': stored(name) for name in 'abc'}
        self.delete(*self.put({NAMESPACE: stored('shop'), **events}))
        self.put({'/registry/events/shop/c': stored('new')})
        self.assertEqual(
            self.attempt('-n', 'shop', '--dry-run').stdout.split('\n\n')[0].splitlines(),
            [
                f'restore  {NAMESPACE}',
                'restore  2 Events',
                'skip     1 Event: a new object has the same name',
            ],
        )

    def test_the_plan_admits_that_a_compaction_hides_the_minute_before_the_namespace(self):
        self.start()
        self.put({NAMESPACE: stored('shop'), POD: stored('pod')})
        self.delete(POD)
        self.compact()
        self.put({NAMESPACE: stored('shop', terminating=True)})
        self.delete(NAMESPACE)
        self.assertIn('may be missing from this list', self.undelete('-n', 'shop')['notes'])

    def test_a_namespace_that_may_be_another_one_is_filled_only_at_a_chosen_revision(self):
        binding = '/registry/rolebindings/shop/admin'
        for seal, reason in (
            (lambda value: value, 'WARNING: The namespace shop was created again'),
            (encrypted, 'UID cannot be read'),
        ):
            self.start()
            self.put({NAMESPACE: seal(stored('shop')), binding: seal(stored('binding'))})
            whole = self.revision()
            self.delete(NAMESPACE, binding)
            self.put({NAMESPACE: seal(stored('other shop'))})
            self.assertRegex(self.refusal('-n', 'shop'), f'{reason}.* --at {whole}')
            result = self.undelete('-n', 'shop', '--at', whole, '--controllers-stopped')
            self.assertEqual(result['restored'], [binding])
            self.assertEqual(len(result['warnings']), 1)

    def test_a_missing_object_that_the_restored_namespace_owns_is_a_failure(self):
        self.start()
        policy = '/registry/networkpolicies/shop/deny'
        objects = self.put(
            {NAMESPACE: stored('shop'), policy: stored('deny', ('Namespace', 'shop', 'shop'))}
        )
        whole = self.revision()
        self.delete(NAMESPACE, policy)
        self.put({NAMESPACE: objects[NAMESPACE]})  # This is what an interrupted run leaves.
        self.assertIn(f'may have left it out; add --at {whole}', self.refusal('-n', 'shop'))
        self.undelete('-n', 'shop', '--at', whole)
        self.assertEqual(self.values(), objects)

    def test_a_volume_is_skipped_if_kubernetes_could_destroy_its_disk(self):
        self.start()
        self.put(
            {
                '/registry/persistentvolumeclaims/shop/bound': stored('bound'),
                '/registry/persistentvolumeclaims/shop/replaced': stored('new'),
            }
        )

        def claimed_volume(name, reclaim_policy):
            claim = field(2, 'shop') + field(3, name) + field(4, name)
            return stored(name, spec=field(4, claim) + field(5, reclaim_policy))

        volumes = {
            'bound': claimed_volume('bound', 'Delete'),
            'retained': claimed_volume('retained', 'Retain'),
            'lost': claimed_volume('lost', 'Delete'),
            'replaced': claimed_volume('replaced', 'Delete'),
            'unbound': stored('unbound', spec=field(5, 'Delete')),
            'sealed': encrypted(claimed_volume('lost', 'Delete')),
        }
        prefix = '/registry/persistentvolumes/'
        self.put({prefix + name: value for name, value in volumes.items()})
        whole = self.revision()
        self.delete_prefix(prefix)
        result = self.undelete(prefix, '--prefix', '--at', whole, code=1)
        self.assertCountEqual(
            self.values(prefix), [prefix + name for name in ('bound', 'retained', 'unbound')]
        )
        self.assertIn(
            'undelete /registry/persistentvolumeclaims/shop/lost first',
            result['skipped'][prefix + 'lost'],
        )

    def test_a_prefix_must_contain_the_whole_directory_of_a_resource(self):
        self.start()
        binding = '/registry/clusterrolebindings/revoked'
        self.put({binding: stored('revoked')})
        self.delete(binding)
        for prefix in ('/registry/c', '/registry/clusterrolebindings'):
            self.assertIn('covers several Kubernetes resources', self.refusal(prefix, '--prefix'))
        self.assertEqual(
            self.undelete('/registry/clusterrolebindings/r', '--prefix')['restored'], [binding]
        )

    def test_the_whole_store_of_a_kubernetes_is_refused_before_any_search(self):
        self.start()
        self.put({'/registry/namespaces/kube-system': stored('system')})
        self.assertIn('covers several Kubernetes resources', self.refusal('/', '--prefix'))

    def test_a_deletion_that_began_before_the_compaction_is_completed_from_the_backups(self):
        for seal in (lambda value: value, encrypted):
            self.start(backups=True)
            self.create_shop(seal)
            self.objects |= self.put({NAMESPACE: seal(stored('shop', spec=b'labeled'))})
            self.begin_deletion()
            refusal = 'still terminating' if seal is encrypted else 'still being deleted'
            self.assertIn(refusal, self.refusal('--namespace', 'shop'))
            self.compact()
            self.finish_deletion()
            self.undelete('--namespace', 'shop')
            self.assert_shop_is_back()

    def test_an_interrupted_run_leaves_the_namespace_missing_and_the_next_run_finishes(self):
        self.start()
        self.create_shop()
        self.delete_shop()
        command = self.backup_cluster.spawn(
            'mainstayctl',
            *self.arguments('--namespace=shop', '--yes', '--settle=1h'),
            env=ENVIRONMENT,
        )
        self.assertEqual(
            list(wait_until(self.live, command.log)), ['/registry/example.com/widgets/shop/w']
        )
        command.kill()
        self.assertIn(
            f'interrupted, run the command again with --at {len(self.objects) + 2}.', command.log()
        )
        wait_until(lambda: list(self.backup_cluster.scratch.iterdir()) == self.saved_plans())
        self.compact()
        self.assertFalse(self.undelete('--namespace', 'shop')['needs_stopped_controllers'])
        self.assert_shop_is_back()

    def interfere(self, arguments, first_key, action):
        """Runs the command, and calls `action` after it has written `first_key` and before it
        writes another stage.
        """
        before = set(self.live())
        for seconds in (1, 4, 16):  # A slow machine may miss the pause between the stages.
            command = self.backup_cluster.spawn(
                'mainstayctl',
                *self.arguments('--yes', f'--settle={seconds}s', *arguments),
                env=ENVIRONMENT,
            )
            wait_until(lambda: first_key in self.live(), command.log)
            command.pause()
            if set(self.live()) - before == {first_key}:
                action()
                command.resume()
                return command.process.wait(3 * TIMEOUT_S), command.log()
            command.kill()
            self.delete(*set(self.live()) - before)
            for plan in self.saved_plans():
                shutil.rmtree(plan)
        self.fail('the command does not pause between stages')

    def test_an_object_that_a_controller_deletes_meanwhile_is_written_again_or_reported(self):
        self.start()
        objects = self.put(
            {NAMESPACE: stored('shop'), REPLICA_SET: stored('set'), POD: stored('pod', 'set')}
        )
        arguments = ('--namespace=shop', '--at', self.revision(), '--controllers-stopped')
        self.delete(*objects)
        code, log = self.interfere(arguments, REPLICA_SET, lambda: self.delete(REPLICA_SET))
        self.assertEqual(code, 0, log)
        self.assertEqual(self.values(), objects, log)
        self.delete(REPLICA_SET, POD)
        code, log = self.interfere(arguments, REPLICA_SET, lambda: self.delete(REPLICA_SET))
        self.assertIn(f'{REPLICA_SET}: Kubernetes has deleted it again', log)
        self.assertEqual(code, 1, log)

    def test_a_recreated_namespace_is_filled_only_while_the_controller_manager_is_stopped(self):
        self.start()
        objects = self.put(
            {
                NAMESPACE: stored('shop'),
                ACCOUNT: stored('account'),
                REPLICA_SET: stored('set'),
                POD: stored('pod', 'set'),
            }
        )
        self.delete(*reversed(objects))
        whole = self.revision() - len(objects)
        objects |= self.put({NAMESPACE: stored('new shop'), ACCOUNT: stored('new account')})
        arguments = ('--namespace=shop', '--at', whole)
        self.assertIn(
            'kube-controller-manager must be stopped', self.attempt(*arguments, '--dry-run').stdout
        )
        self.assertIn('has no leader Lease', self.refusal(*arguments))
        self.put({MANAGER_LEASE: stored('lease', spec=field(2, 3600))})
        self.assertIn('still holds its leader Lease', self.refusal(*arguments, '--wait=0s'))
        objects |= self.put({MANAGER_LEASE: stored('lease', spec=field(2, 1))})
        code, log = self.interfere(
            arguments, REPLICA_SET, lambda: self.put({MANAGER_LEASE: objects[MANAGER_LEASE]})
        )
        self.assertEqual(code, 1, log)
        self.assertNotIn(POD, self.live())
        self.assertIn('kube-controller-manager has started again', log)
        self.assertIn(f'To finish, run the command again with --at {whole}.', log)
        self.assertEqual(
            self.undelete(*arguments)['skipped'][ACCOUNT], 'a new object has the same name'
        )
        self.assertEqual(self.values(), objects)

    def test_taken_addresses_and_lost_volumes_are_reported(self):
        self.start()
        self.create_shop()
        services = '/registry/services/specs'
        claims, volumes = '/registry/persistentvolumeclaims', '/registry/persistentvolumes'
        node_port = field(1, field(5, 30080))
        self.objects |= self.put(
            {
                f'{services}/shop/port': stored('port', spec=node_port + field(3, '10.96.0.8')),
                f'{services}/shop/headless': stored('headless', spec=field(3, 'None')),
                f'{claims}/shop/kept': stored('kept', spec=field(3, 'pv-kept')),
                f'{claims}/shop/taken': stored('taken', spec=field(3, 'pv-taken')),
                f'{claims}/shop/lost': stored('lost', spec=field(3, 'pv-lost')),
            }
        )
        self.delete_shop()
        self.put(
            {
                f'{services}/other/a': stored('a', spec=field(3, '10.96.0.7') + node_port),
                f'{services}/other/b': stored('b', spec=field(3, 'None')),
                f'{volumes}/pv-kept': stored(
                    'pv', spec=field(4, field(4, 'kept')) + field(5, 'Retain')
                ),
                f'{volumes}/pv-taken': stored('pv', spec=field(4, field(4, 'another'))),
            }
        )
        self.assertIn('--ignore-warnings', self.refusal('--namespace', 'shop'))
        result = self.undelete('--namespace', 'shop', '--ignore-warnings', code=1)
        holder = f'{services}/other/a'
        self.assertEqual(
            result['skipped'],
            {
                f'{services}/shop/web': f'its cluster IP 10.96.0.7 now belongs to {holder}',
                f'{services}/shop/port': f'its node port 30080 now belongs to {holder}',
            },
        )
        warnings = ' '.join(result['warnings'])
        self.assertIn('undelete /registry/persistentvolumes/pv-lost', warnings)
        self.assertIn('pv-taken is no longer reserved', warnings)
        self.assertNotIn('kept', warnings)

    def test_an_object_without_its_definition_stays_deleted(self):
        self.start()
        self.create_shop()
        self.delete_shop()
        self.delete('/registry' + WIDGET_DEFINITION)
        skipped = self.undelete('--namespace', 'shop', code=1)['skipped']
        self.assertIn('must come back first', skipped['/registry/example.com/widgets/shop/w'])

    def test_single_objects_do_not_come_back_terminating_under_any_etcd_prefix(self):
        self.start()
        pod = '/k/pods/shop/a'
        widget = '/k/example.com/widgets/shop/w'
        sealed = '/k/pods/shop/sealed'
        self.define_widgets('/k')
        objects = self.put(
            {
                '/k/namespaces/shop': stored('shop'),
                pod: stored('a'),
                widget: custom('w', deletionTimestamp=None),
            }
        )
        self.put(
            {
                pod: stored('a', terminating=True),
                widget: custom('w', deletionTimestamp='2026-01-01T00:00:00Z'),
                sealed: encrypted(stored('sealed', terminating=True)),
            }
        )
        self.assertIn('still being deleted', self.refusal(pod, '--etcd-prefix=k'))
        self.put({pod: stored('a', terminating=True, spec=b'stopped')})
        self.delete(sealed, pod, widget)
        self.assertIn('set --etcd-prefix', self.refusal(pod))
        self.assertIn('probably terminating', self.refusal(sealed, '--etcd-prefix=/k'))
        self.undelete('/k/pods/', '--prefix', '--etcd-prefix=/k/', code=1)
        self.undelete(widget, '--etcd-prefix=/k')
        self.assertEqual(self.values(), objects)


if __name__ == '__main__':
    main()
