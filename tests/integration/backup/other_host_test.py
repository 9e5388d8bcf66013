"""Usage: other_host_test.py BIN_DIR GLIBC_DIR [TEST...]

Runs the static binaries in a root directory that has RHEL's settings, and no libraries but those in
GLIBC_DIR. Each binary is alone in its directory. arm64 binaries run under qemu-user. The test needs
root, so tools/dev suite runs it, not ctest.
"""

import contextlib
import functools
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import unittest.mock

from tests.harness import (
    TIMEOUT_S,
    Cluster,
    TestCase,
    binary,
    check_output,
    main,
    run,
    self_signed_certificate,
    set_bin_dir,
)
from tests.harness.backups import BackupCluster
from tests.harness.cluster import http_get, tls_context
from tests.harness.dns import A, dns_server
from tests.harness.process import wait_until
from tests.integration.backup.s3_servers import KEYS, FaultyLink, S3Server

HOSTS = [f'{name}.cluster.test' for name in ('m1', 'm2', 'm3', 's3')]
RHEL_BUNDLE = 'etc/pki/tls/certs/ca-bundle.crt'
EM_AARCH64 = 183
# By default, qemu 7 emulates the cipher of pointer authentication, which slows down every function
# call.
QEMU = '/qemu -cpu max,pauth-impdef=on'


class OtherHostTest(TestCase):
    def setUp(self):
        self.backup_cluster = self.enterContext(BackupCluster(3))
        self.host = self.enterContext(Cluster(0))
        self.root = self.host.work / 'root'
        shutil.copytree(GLIBC, self.root / 'lib64', symlinks=True)
        self.write(
            'etc/nsswitch.conf',
            'passwd: sss files\ngroup: sss files\nservices: sss files\n'
            'hosts: myhostname files dns\n',
        )
        self.write('etc/resolv.conf', 'nameserver 127.0.0.1\nsearch cluster.test\n')
        self.write('etc/passwd', 'etcd:x:990:991::/:/sbin/nologin\n')
        # A program hangs if it tries to load one of these files.
        for trap in 'libnss_sss.so.2', 'libnss_myhostname.so.2', 'ssl/openssl.cnf':
            os.mkfifo(self.inside(f'usr/lib/{trap}'))
        self.install_programs()

    def inside(self, name):
        """Returns the path of a file in the root directory, after creating its parent."""
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        return self.root / name

    def write(self, name, text):
        self.inside(name).write_text(text)

    def install_programs(self):
        """Copies the programs into the root directory, and makes the harness run them there."""
        self.arm64 = binary('mainstay').read_bytes()[18] == EM_AARCH64
        if self.arm64:
            shutil.copy(shutil.which('qemu-aarch64-static'), self.inside('qemu'))
        mounts = ''.join(
            f'mount --mkdir --rbind {path} {self.root}{path}; '
            for path in ('/proc', '/dev', self.backup_cluster.work)
        )
        for name in 'mainstay', 'mainstayctl', 'mainstayutl', 'mainstay-proxy':
            shutil.copy(binary(name), self.inside(f'opt/{name}/{name}'))
            script = f'{mounts}exec chroot {self.root} {QEMU * self.arm64} /opt/{name}/{name} "$@"'
            (self.host.work / name).write_text(
                f'#!/bin/bash\nexec unshare --mount bash -ec \'{script}\' - "$@"\n'
            )
            (self.host.work / name).chmod(0o755)
        self.addCleanup(set_bin_dir, binary(''))
        set_bin_dir(self.host.work)
        for member in self.backup_cluster.members:
            member.binary = binary('mainstay')
            self.addCleanup(member.kill)

    def issue(self, kind, name, *hosts):
        """Creates certificates with mainstayutl, and returns their directory."""
        directory = self.backup_cluster.work / 'certs' / name
        check_output(
            'mainstayutl',
            'cert',
            kind,
            name,
            *hosts,
            '--ca-dir',
            self.backup_cluster.work / 'ca',
            '--out',
            directory,
        )
        return directory

    def use_mutual_tls(self):
        """Makes the members know each other only by name. Returns the directory of a client's
        certificate.
        """
        for member, host in zip(self.backup_cluster.members, HOSTS, strict=False):
            listen = member.peer_url.replace('http:', 'https:')
            member.flags += [
                '--certs-dir',
                self.issue('member', member.name, host),
                '--listen-peer-urls',
                listen,
            ]
            member.peer_url = listen.replace('127.0.0.1', host)
        client = self.issue('client', 'root')
        for member in self.backup_cluster.members:
            member.tls = tls_context(
                client / 'ca.crt', client / 'client.crt', client / 'client.key'
            )
            member.tls.check_hostname = False  # The harness itself connects by address.
        return client

    def use_s3(self):
        """Sends the backups to an HTTPS server whose certificate is in the system's CA bundle."""
        s3 = self.enterContext(contextlib.closing(S3Server(self.host)))
        s3.start()
        certificate = self.public_certificate(HOSTS[3])
        shutil.copy(certificate, self.inside(RHEL_BUNDLE))
        link = self.enterContext(contextlib.closing(FaultyLink(s3, certificate)))
        self.backup_cluster.configure(link.url.replace('127.0.0.1', HOSTS[3]))
        self.enterContext(unittest.mock.patch.dict(os.environ, KEYS))

    def public_certificate(self, *hosts):
        return self_signed_certificate(self.backup_cluster.work, 'public', dns_names=hosts)

    def ctl(self, host, *arguments, seconds=TIMEOUT_S):
        """Runs mainstayctl against the first member, and returns the CompletedProcess."""
        return run(
            'mainstayctl',
            f'--endpoints=https://{host}:{self.backup_cluster.members[0].port}',
            f'--dial-timeout={seconds}s',
            f'--command-timeout={seconds}s',
            *arguments,
        )

    def back_up_and_restore(self):
        client = self.use_mutual_tls()
        self.use_s3()
        leader, *_ = self.backup_cluster.start()
        written = leader.put({'before': 'the backup'})
        self.backup_cluster.wait_until_archived(leader)
        written |= leader.put({'after': 'the backup'})
        self.backup_cluster.wait_until_archived(leader)
        for member in self.backup_cluster.members:
            self.assertEqual(member.stop(), -signal.SIGTERM, member.log())
            shutil.rmtree(member.dir)
        dry_run = self.backup_cluster.utl(
            'restore', '--from', self.backup_cluster.url, '--dry-run', *leader.identity_flags()
        )
        plan = re.search(r'--plan (\S+)', dry_run)[1]
        for member in self.backup_cluster.members:
            self.backup_cluster.utl(
                'restore',
                '--from',
                self.backup_cluster.url,
                '--plan',
                plan,
                *member.identity_flags(),
            )
        for member in self.backup_cluster.start():
            self.assertEqual(member.contents(), written)
        done = self.ctl(HOSTS[0], '--certs-dir', client, 'get', 'after')
        self.assertEqual(done.stdout, 'after\nthe backup\n', done.stderr)
        self.assertIn(
            'certificate',
            self.ctl(HOSTS[0], '--cacert', client / 'ca.crt', 'get', 'after', seconds=5).stderr,
        )

    def test_a_cluster_with_names_from_dns_is_backed_up_and_restored(self):
        self.enterContext(
            dns_server([(host, A, socket.inet_aton('127.0.0.1')) for host in HOSTS], port=53)
        )
        self.back_up_and_restore()

    def test_a_cluster_with_names_from_the_hosts_file_is_backed_up_and_restored(self):
        self.write('etc/hosts', ''.join(f'127.0.0.1 {host}\n' for host in HOSTS))
        self.back_up_and_restore()

    def single_member(self):
        del self.backup_cluster.members[1:]
        self.backup_cluster.flags = []
        return self.backup_cluster.members[0]

    def test_the_client_finds_the_ca_bundle_of_each_distribution(self):
        member, certificate = self.single_member(), self.public_certificate()
        member.tls = tls_context(certificate)
        member.start('--cert-file', certificate, '--key-file', certificate)
        self.assertIn(
            'unknown authority', self.ctl('127.0.0.1', 'put', 'key', 'value', seconds=5).stderr
        )
        done = self.ctl('127.0.0.1', '--insecure-skip-tls-verify', 'put', 'key', 'value')
        self.assertEqual(done.stdout, 'OK\n', done.stderr)
        for bundle in (
            RHEL_BUNDLE,
            'etc/ssl/ca-bundle.pem',
            'etc/ssl/cert.pem',
            'etc/ssl/certs/ca-certificates.crt',
        ):
            shutil.copy(certificate, self.inside(bundle))
            done = self.ctl('127.0.0.1', 'put', 'key', 'value')
            self.assertEqual(done.stdout, 'OK\n', bundle + done.stderr)
            self.inside(bundle).unlink()

    def test_a_member_with_many_open_files_makes_backups(self):
        member = self.single_member()
        self.write('etc/hosts', f'127.0.0.1 {HOSTS[3]}\n')
        self.use_s3()
        # The member inherits all file descriptors that select() could handle.
        script = 'ulimit -n 4096; for n in {3..1023}; do eval "exec $n</dev/null"; done; exec "$@"'
        member.spawn = functools.partial(member.spawn, 'bash', '-ec', script, '-')
        member.start()
        self.backup_cluster.wait_until_archived(member)

    def test_a_restore_looks_up_the_owner_of_the_data_directory(self):
        member = self.single_member()
        self.backup_cluster.configure(self.backup_cluster.url)
        member.start()
        self.backup_cluster.wait_until_archived(member)
        home = self.backup_cluster.work / 'home'
        home.mkdir()
        os.chown(home, 990, 0)
        self.backup_cluster.work.chmod(0o755)
        self.assertIn(
            'owned by etcd',
            self.backup_cluster.utl(
                'restore', '--from', self.backup_cluster.url, '--data-dir', home / 'data'
            ),
        )
        self.assertEqual((home / 'data/member').stat().st_gid, 991)

    def test_the_programs_need_no_file_of_the_host(self):
        for directory in 'etc', 'lib64', 'usr':
            shutil.rmtree(self.root / directory)
        member, port = self.single_member(), self.backup_cluster.reserve_port()
        member.start()
        self.assertEqual(member.ctl('put', 'key', 'value'), 'OK\n')
        proxy = self.backup_cluster.spawn(
            'mainstay-proxy',
            'grpc-proxy',
            'start',
            f'--endpoints={member.address}',
            f'--listen-addr=127.0.0.1:{port}',
        )

        def is_healthy():
            with contextlib.suppress(ConnectionRefusedError):
                return http_get(port, '/health')[0] == 200

        wait_until(is_healthy, proxy.log)

    def test_jemalloc_has_our_settings_and_supports_the_largest_pages(self):
        member = self.single_member()
        member.start()
        process = pathlib.Path(f'/proc/{member.process.pid}')
        wait_until(
            lambda: b'jemalloc_bg_thd' in subprocess.check_output(['ps', '-Lp', process.name]),
            member.log,
        )
        if not self.arm64:  # qemu itself has writable code.
            self.assertNotIn(' rwxp ', (process / 'maps').read_text())
        report = run(
            'mainstay', '--version', env=os.environ | {'MALLOC_CONF': 'stats_print:true'}
        ).stderr
        self.assertIn('opt.tcache_max: 4096', report)
        self.assertEqual(
            int(re.search(r'Page size: (\d+)', report)[1]), 65536 if self.arm64 else 4096
        )


if __name__ == '__main__':
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    if 'IN_OWN_NETWORK' not in os.environ:  # The DNS server needs port 53.
        os.execvp('unshare', ['unshare', '--net', 'env', 'IN_OWN_NETWORK=1', *sys.orig_argv])
    subprocess.run(['ip', 'link', 'set', 'lo', 'up'], check=True)
    # These variables name files outside the root directory.
    for variable in 'SSL_CERT_FILE', 'SSL_CERT_DIR', 'OPENSSL_CONF':
        os.environ.pop(variable, None)
    GLIBC = pathlib.Path(sys.argv.pop(2))
    main()
