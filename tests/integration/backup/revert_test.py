"""Tests `mainstayctl revert` on a real member. tests/apiserver/revert.py tests it under real
controllers.
"""

import json
import os
import pty
import subprocess

from tests.harness import main
from tests.harness.protobuf import field
from tests.integration.backup.undelete_test import (
    ENVIRONMENT,
    UndeleteTestCase,
    compressed,
    custom,
    encrypted,
)


def secret(password):
    return (
        b'k8s\0'
        + field(1, field(1, 'v1') + field(2, 'Secret'))
        + field(2, field(1, field(5, 'uid')) + field(2, field(1, 'password') + field(2, password)))
    )


def node(cidr):
    return (
        b'k8s\0' + field(1, field(1, 'v1') + field(2, 'Node')) + field(2, field(2, field(1, cidr)))
    )


def widget(**metadata):
    return b'{"kind":"Widget",' + custom('u', **metadata)[1:]


class RevertTest(UndeleteTestCase):
    def revert(self, *arguments, code=0):
        """Returns all output, without the line breaks."""
        done = self.server.try_ctl('revert', *arguments, stdin=subprocess.DEVNULL, env=ENVIRONMENT)
        self.assertEqual(done.returncode, code, done)
        return ' '.join((done.stdout + done.stderr).split())

    def edit(self, key, good, bad, **options):
        """Writes both values, and returns the arguments that select the first."""
        self.put({key: good})
        revision = self.revision()
        self.put({key: bad}, **options)
        return key, '--at', revision

    def test_a_key_gets_its_exact_bytes_and_keeps_its_lease(self):
        self.start()
        self.server.call('lease/grant', {'ID': 7, 'TTL': 900})
        target = self.edit('/a', b'\0good\xff', 'bad', lease=7)
        self.assertIn('no terminal', self.revert(*target, code=128))
        self.assertIn('--at', self.revert('/a', '--yes', code=128))
        self.assertIn('keeps its current lease', self.revert(*target, '--dry-run'))
        self.assertEqual(self.values(), {'/a': b'bad'})
        result = json.loads(self.revert(*target, '--yes', '-w', 'json'))
        self.assertEqual(self.values(), {'/a': b'\0good\xff'})
        self.assertEqual(self.live()['/a']['lease'], '7')
        self.assertIn('nothing to revert', self.revert(*target, '--yes', code=1))
        self.assertEqual(result['written_revision'], self.revision())
        self.revert('/a', '--at', result['replaced_revision'], '--yes')
        self.assertEqual(self.values(), {'/a': b'bad'})
        self.assertIn('did not exist', self.revert('/a', '--at=1', '--yes', code=1))
        self.delete('/a')
        self.assertIn('mainstayctl undelete', self.revert(*target, '--yes', code=1))

    def test_only_the_confirmed_version_is_replaced(self):
        self.start()
        target = self.edit('/a', 'good', 'bad')
        for answer, meanwhile, message, value in (
            (b'\n', {}, 'canceled', b'bad'),
            (b'y\n', {'/a': 'newer'}, 'changed meanwhile', b'newer'),
            (b'y\n', {'/b': ''}, 'Reverted', b'good'),
        ):
            keyboard, terminal = pty.openpty()
            command = self.server.spawn_ctl('revert', *map(str, target), stdin=terminal)
            command.expect_log('Revert this key')
            self.put(meanwhile)
            os.write(keyboard, answer)
            command.expect_log(message)
            os.close(keyboard)
            os.close(terminal)
            self.assertEqual(self.values()['/a'], value)

    def test_a_secret_comes_from_the_backups_and_is_not_shown(self):
        self.start(backups=True)
        key, *moment = self.edit(
            '/registry/secrets/shop/db', secret('swordfish'), secret('hunter2')
        )
        self.compact()
        output = self.revert('secret/db', '-n', 'shop', *moment, '--yes')
        self.assertIn('from the backups', output)
        self.assertNotRegex(output, 'swordfish|hunter2')
        self.assertEqual(self.values(), {key: secret('swordfish')})

    def test_an_encrypted_secret_needs_the_same_object_and_key(self):
        self.start()
        key = '/registry/secrets/shop/db'
        for seal in (
            lambda name, data: f'k8s:enc:aesgcm:v1:{name}:{data}'.encode(),
            lambda name, data: b'k8s:enc:kms:v2:plugin:' + field(1, data) + field(2, name),
        ):
            target = self.edit(key, seal('k1', 'good'), seal('k1', 'bad'))
            self.revert(*target, '--yes')
            self.assertEqual(self.values()[key], seal('k1', 'good'))
            for name in 'k2', 'k1':
                self.put({key: seal(name, 'rotated')})
                self.assertIn('key has changed', self.revert(*target, '--yes', code=1))
            self.delete(key)
            self.put({key: seal('k1', 'new')})
            self.assertIn('created again', self.revert(*target, '--yes', code=1))
        damaged = self.edit(key, 'k8s:enc:aesgcm:v1:k1:good\n', 'k8s:enc:aesgcm:v1:k1:good')
        self.put({key: 'k8s:enc:aesgcm:v1:k1:edited'})
        self.assertIn('is damaged', self.revert(*damaged, '--yes', code=1))
        target = self.edit(key, 'k8s:enc:kms:v1:p:a', 'k8s:enc:kms:v1:p:b')
        self.assertIn('does not name', self.revert(*target, '--yes', code=1))

    def test_an_encrypted_secret_returns_to_a_version_in_the_middle_of_its_history(self):
        self.start()
        key = '/registry/secrets/shop/db'
        self.put({key: encrypted(b'first')})
        target = self.edit(key, encrypted(b'good'), encrypted(b'bad'))
        self.put({key: encrypted(b'worse')})
        self.revert(*target, '--yes')
        self.assertEqual(self.values()[key], encrypted(b'good'))

    def test_a_piped_value_is_repaired(self):
        self.start()
        key = '/registry/minions/a'
        old, good = node('a'), node('b')
        for damaged in (
            old + b'\n',
            key.encode() + b'\n' + old + b'\n',
            b'',
            compressed(old) + b'\n',
        ):
            older = self.edit(key, old, good)
            last = self.revision()
            self.edit(key, damaged, damaged)
            self.assertIn(f'repair it with --at {last}', self.revert(*older, '--yes', code=1))
            self.revert(key, '--at', last, '--yes')
            self.assertEqual(self.values()[key], good)
        target = self.edit(key, encrypted(old), encrypted(old) + b'\n')
        self.revert(*target, '--yes')
        self.assertEqual(self.values()[key], encrypted(old))
        self.delete(key)
        self.put({key: b''})
        self.assertIn('undelete --at', self.revert(*target, '--yes', code=1))

    def test_the_output_says_what_is_kept_and_what_is_not_checked(self):
        self.start()
        key, guarded = '/registry/example.com/widgets/shop/a', widget(finalizers=['f'])
        self.assertIn(
            'only its finalizers differ',
            self.revert(*self.edit(key, guarded, widget()), '--yes', code=1),
        )
        self.assertRegex(
            self.revert(*self.edit(key, guarded, widget(labels={'a': 'b'})), '--yes'),
            'finalizers differ too.*bypasses the validation',
        )
        template = (
            b'{"apiVersion":"crd.projectcalico.org/v1","kind":"IPAMBlock",'
            b'"metadata":{"uid":"u","generation":%d},"spec":%d}'
        )
        blocks = [template % (n, n) for n in (1, 2)]
        self.assertIn('records allocations', self.revert(*self.edit(key, *blocks), '--yes', code=1))
        self.assertRegex(
            self.revert(*self.edit('/other/a', *blocks), '--dry-run'),
            'generation: 2.*--etcd-prefix',
        )

    def test_a_dry_run_refuses_what_the_real_run_refuses(self):
        self.start()
        cases = {
            'another UID': self.edit(
                '/registry/example.com/widgets/shop/\x1b', custom('a'), custom('b')
            ),
            'encrypted': self.edit('/other/secrets/shop/a', encrypted(b'a'), encrypted(b'b')),
            'exceeds the quota': self.edit('/app/a', 'x' * 2000, 'small'),
        }
        self.server.ctl('quota', 'set', '/app/', '--bytes=1000', '--keys=1')
        before = self.values()
        for reason, target in cases.items():
            for mode in '--dry-run', '--yes':
                output = self.revert(*target, mode, code=1)
                self.assertIn(reason, output)
                self.assertNotIn('\x1b', output)
        self.assertEqual(self.values(), before)
        self.revert(*self.edit('/app/a', custom('longer'), custom('b')), '--yes')
        self.assertEqual(self.values()['/app/a'], custom('longer'))


if __name__ == '__main__':
    main()
