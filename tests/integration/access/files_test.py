"""Tests that the programs do not write through planted links, and that a revocation locks out a
renewed key.
"""

import gzip
import shutil
import subprocess

from tests.harness import FastTestCase, check_output, http_get, main, tls_context, wait_until


class FilesTest(FastTestCase):
    def setUp(self):
        (self.server,) = self.cluster(1).members
        self.work = self.server.cluster.work
        self.victim = self.work / 'victim'
        self.victim.write_text('precious')

    def cert(self, *arguments):
        return check_output('mainstayutl', 'cert', *arguments, cwd=self.work)

    def assert_victim_is_intact(self):
        self.assertEqual(self.victim.read_bytes()[:20], b'precious')

    def test_cert_commands_do_not_write_through_links(self):
        self.cert('client', 'app')
        (self.work / 'certs/app/client.crt.tmp').symlink_to(self.victim)
        self.cert('renew', 'certs/app')
        (self.work / 'certs/app/client.key.tmp').hardlink_to(self.victim)
        self.cert('client', 'app', '--force')
        self.assert_victim_is_intact()

    def test_snapshot_save_does_not_write_through_a_link(self):
        self.server.start()
        (self.work / 'saved.part').symlink_to(self.victim)
        self.server.ctl('snapshot', 'save', self.work / 'saved')
        self.assert_victim_is_intact()

    def test_the_server_does_not_write_through_links_in_its_data_directory(self):
        self.server.start()
        self.server.stop()
        for name in 'log.newest.tmp', 'log.synced.tmp', 'members.copy.tmp':
            (self.server.dir / 'member' / name).symlink_to(self.victim)
        self.server.start()
        self.server.stop()
        self.assert_victim_is_intact()
        (self.server.dir / '.touch').symlink_to(self.work / 'created')
        self.assertIn('symbolic link', self.server.startup_error())
        self.assertFalse((self.work / 'created').exists())

    def test_log_compression_does_not_write_through_a_link(self):
        rotated = self.work / 'out-2020-01-02T03-04-05.000.log'
        rotated.write_text('old lines')
        compressed = rotated.with_suffix('.log.gz')
        compressed.symlink_to(self.victim)
        self.server.launch(
            f'--log-outputs={self.work}/out.log',
            '--enable-log-rotation',
            '--log-rotation-config-json={"compress":true}',
        )
        wait_until(lambda: not rotated.exists(), self.server.log)
        self.assert_victim_is_intact()
        self.assertEqual(gzip.decompress(compressed.read_bytes()), b'old lines')

    def steal_key(self):
        for arguments in ('server', 'm1', '127.0.0.1'), ('client', 'app'), ('client', 'admin'):
            self.cert(*arguments)
        shutil.copytree(self.work / 'certs/app', self.work / 'certs/thief')

    def assert_revoking_locks_out_the_thief(self, certificate):
        (self.work / 'index').touch()
        (self.work / 'ca.cnf').write_text(
            '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncertificate=ca/ca.crt\n'
            'private_key=ca/ca.key\ndefault_md=sha256\ndefault_crl_days=9\n'
        )
        for step in ('-revoke', certificate), ('-gencrl', '-out', 'certs/crl.pem'):
            subprocess.run(
                ['openssl', 'ca', '-config', 'ca.cnf', *step],
                cwd=self.work,
                check=True,
                capture_output=True,
            )
        certs = self.work / 'certs'

        def context(name):
            return tls_context(
                certs / name / 'ca.crt', certs / name / 'client.crt', certs / name / 'client.key'
            )

        self.server.tls, thief = context('admin'), context('thief')
        self.server.start(
            f'--cert-file={certs}/m1/server.crt',
            f'--key-file={certs}/m1/server.key',
            f'--trusted-ca-file={certs}/m1/ca.crt',
            f'--client-crl-file={certs}/crl.pem',
        )
        self.server.put({'key': 'value'})
        self.assertRaises(OSError, http_get, self.server.port, '/version', thief)

    def test_revoking_a_renewed_certificate_revokes_its_earlier_versions(self):
        self.steal_key()
        self.cert('renew', 'certs/app')
        self.assert_revoking_locks_out_the_thief('certs/app/client.crt')

    def test_a_replaced_certificate_can_still_be_revoked(self):
        self.steal_key()
        output = self.cert('client', 'app', '--force')
        (kept,) = self.work.glob('certs/app/client.replaced-*.pem')
        self.assertIn(kept.name, output)
        self.assert_revoking_locks_out_the_thief(kept)


if __name__ == '__main__':
    main()
