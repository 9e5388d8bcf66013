"""Usage: advice_test.py BIN_DIR [TEST...]

The command-line tools explain a beginner's mistakes, and stay compatible with scripts for etcdctl.
"""

import os
import pty

from tests.harness import FastTestCase, binary, check_output, main, run, tls_context


class AdviceTest(FastTestCase):
    def setUp(self):
        (self.server,) = self.cluster(1).members

    def start_with_tls(self):
        for arguments in ('member', 'm1', '127.0.0.1'), ('client', 'admin'):
            check_output('mainstayutl', 'cert', *arguments, cwd=self.server.cluster.work)
        certs = self.server.cluster.work / 'certs'
        self.server.peer_url = self.server.peer_url.replace('http:', 'https:')
        self.server.tls = tls_context(
            certs / 'admin/ca.crt', certs / 'admin/client.crt', certs / 'admin/client.key'
        )
        self.server.start('--certs-dir', certs / 'm1')
        return certs

    def expect(self, code, text, *command, **variables):
        done = run(*command, env={**os.environ, **variables})
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertIn(text, done.stderr)
        return done

    def test_a_mistyped_command_fails_unless_etcdctl_accepts_it(self):
        for *command, advice in (
            ('mainstayctl', 'backup', 'staus', '\tstatus'),
            ('mainstayctl', 'member', 'lst', '\tlist'),
            ('mainstayutl', 'cert', 'membr', '--out=x', '\tmember'),
            ('mainstayctl', 'help', 'x', 'Unknown'),
            ('mainstayctl', 'backup', 'restore', 'mainstayutl restore'),
            ('mainstayctl', 'get', 'k', '--endpoint=x', 'did you mean --endpoints'),
        ):
            self.assertEqual(self.expect(1, advice, *command).stdout, '')
        etcdctl = self.server.cluster.work / 'etcdctl'
        etcdctl.symlink_to(binary('mainstayctl'))
        self.assertIn('Usage:', self.expect(0, 'nothing was done', etcdctl, 'member', 'lst').stdout)
        self.expect(1, 'unknown command', etcdctl, 'backup', 'staus')
        self.expect(1, 'unknown flag', etcdctl, 'get', '--help', '--bogus')

    def test_each_program_leads_with_examples_and_has_a_version(self):
        for program in 'mainstay', 'mainstayctl', 'mainstayutl':
            self.assertRegex(run(program, '--help').stdout[:500], '(?s)Usage:.*Examples:')
            self.assertIn('Git SHA', run(program, '--version').stdout)

    def test_a_flag_beside_its_variable_is_explained(self):
        done = self.expect(
            1,
            'unset ETCDCTL_ENDPOINTS',
            'mainstayctl',
            '--endpoints=a:1',
            'get',
            'k',
            ETCDCTL_ENDPOINTS='b:1',
        )
        self.assertNotIn('{', done.stderr)

    def test_a_certs_dir_supplies_the_tls_files(self):
        certs = self.start_with_tls()
        get = (
            'mainstayctl',
            '--endpoints',
            self.server.address,
            '--command-timeout=60s',
            'get',
            'k',
        )
        self.expect(0, '', *get, ETCDCTL_CERTS_DIR=str(certs / 'admin'))
        self.expect(
            0,
            '',
            *get,
            '--certs-dir',
            certs / 'm1',
            ETCDCTL_CERT='missing',
            ETCDCTL_CERTS_DIR='missing',
        )
        self.expect(128, 'missing', *get, '--certs-dir', certs / 'admin', '--cacert=missing')
        self.expect(128, 'has no client.crt', *get, '--certs-dir', certs)
        self.expect(128, '--certs-dir', *get, '--certs-dir=')

    def test_a_peer_port_is_named_while_the_command_waits(self):
        certs = self.start_with_tls()
        for flags in (
            (self.server.peer_url, '--certs-dir', certs / 'admin'),
            (self.server.peer_url.replace('https:', 'http:'),),
        ):
            waiting = self.server.cluster.spawn(
                'mainstayctl', 'get', 'k', '--command-timeout=1h', '--endpoints', *flags
            )
            waiting.expect_log('is a peer port')
            self.assertTrue(waiting.is_running())

    def test_only_a_terminal_hears_of_a_member_that_has_not_started_yet(self):
        put = (
            'mainstayctl',
            'put',
            'k',
            'v',
            '--command-timeout=60s',
            '--endpoints',
            self.server.address,
        )
        script = self.server.cluster.spawn(*put)
        screen, terminal = (
            self.enterContext(open(end, 'r+b', buffering=0)) for end in pty.openpty()
        )
        person = self.server.cluster.spawn(*put, stderr=terminal)
        self.assertRegex(screen.readline(), b'^Hint: .* nothing listens there')
        self.server.start()
        for command in script, person:
            command.expect_log('OK')
        self.assertEqual(script.log(), 'OK\n')


if __name__ == '__main__':
    main()
