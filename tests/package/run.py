"""Tests the packages that tools/dev release wrote to build/package, and runs the commands of the
installation guide.

Needs root. The script works on overlays in separate mount, PID and network namespaces, so it does
not modify the Debian root directories and leaves no process or mount behind. A test whose tool is
not in $PATH is reported as skipped, and the exit status is then 77.
"""

import argparse
import contextlib
import ctypes
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import unittest

import yaml

from tests.harness import ROOT, Process, wait_until
from tests.harness.dns import SRV, dns_name, dns_server
from tests.harness.docs import documented
from tests.package import key_exchanges

parser = argparse.ArgumentParser(prog='tools/dev package_tests', description=__doc__)
parser.add_argument(
    'debian12', type=os.path.abspath, help='a minimal Debian 12 root directory, made by debootstrap'
)
parser.add_argument(
    'debian13',
    type=os.path.abspath,
    nargs='?',
    help='the same for Debian 13, which only one test needs',
)
parser.add_argument(
    '--build',
    type=os.path.abspath,
    default=ROOT / 'build/release',
    help='a build directory with the programs, which only the test of cmake --install needs',
)
parser.add_argument(
    '-k',
    action='append',
    default=[],
    help='run only the tests whose name contains this text; can be repeated',
)
ARGS = parser.parse_args()
PACKAGES = ROOT / 'build/package'
CLONE_NEWNET = 0x40000000
PROGRAMS = ('mainstay', 'mainstayctl', 'mainstayutl', 'mainstay-proxy')
# The long version, as the manifests have it.
TAG = re.search(r'image: .*:(.*)', (ROOT / 'deploy/kubernetes/etcd.yaml').read_text())[1]
# Defines a shell function that reaches the API server of start_api_server().
KUBECTL = """kubectl() { HOME=$PWD command kubectl -s https://127.0.0.1:6443 --token secret \\
    --certificate-authority etcd-certs/ca.crt "$@"; }"""


def sh(script, inside=(), check=True):
    """Runs a shell script behind the command prefix `inside` and returns its output.

    Without `check`, a failure returns None.
    """
    done = subprocess.run(
        [*inside, 'bash', '-eo', 'pipefail', '-c', script],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=600,
    )
    assert done.returncode == 0 or not check, (
        f'{script}\n{done.stdout[-4000:]}{done.stderr[-4000:]}'
    )
    return done.stdout.strip() if done.returncode == 0 else None


def sh_with_programs(script: str) -> str:
    """Runs a shell script with the programs of the amd64 archive in $PATH, and returns its output.

    A checkout that has only built the packages has no other programs.
    """
    return sh(
        f"""mkdir -p programs; PATH=$PWD/programs/bin:$PATH
           tar -xzf build/package/mainstay-*-linux-amd64.tar.gz -C programs --strip-components=1
           {script}"""
    )


def eventually(script, inside=()):
    wait_until(
        lambda: sh(script, inside, check=False) is not None,
        lambda: sh('tail -n 15 *.log') + script,
        interval=0.2,
    )


def source_and_target(volume):
    """Parses a volume, which Compose 1 prints as "source:target", and Compose 2 as a mapping."""
    if isinstance(volume, str):
        return volume.split(':')[:2]
    return volume['source'], volume['target']


def needs(*tools):
    missing = [tool for tool in tools if not shutil.which(tool)]
    return unittest.skipIf(missing, f'needs {", ".join(missing)} in the PATH')


class PackageTest(unittest.TestCase):
    def setUp(self):
        """Creates a scratch copy of the relevant parts of the repository, and makes it the current
        directory.
        """
        self.work = self.enterContext(tempfile.TemporaryDirectory(prefix='mainstay-package-'))
        self.mount('-t tmpfs -o mode=755 work', self.work)
        self.enterContext(contextlib.chdir(self.work))
        sh(
            f"""mkdir build tests; cp -r {ROOT}/deploy .; cp -r {ROOT}/tests/package tests; """
            f"""ln -s {PACKAGES} build
               rm -rf deploy/compose/{{ca,certs}}"""
        )

    def mount(self, what, where):
        sh(f'mkdir -p {where}; mount {what} {where}')
        self.addCleanup(sh, f'umount -l {where}')

    def overlay(self, lower, where):
        upper, scratch = tempfile.mkdtemp(dir=self.work), tempfile.mkdtemp(dir=self.work)
        os.chmod(upper, 0o755)
        self.mount(
            f'-t overlay -o lowerdir={lower},upperdir={upper},workdir={scratch} overlay', where
        )

    def own_network(self):
        libc, before = ctypes.CDLL(None), self.enterContext(open('/proc/self/ns/net'))
        self.assertEqual(libc.unshare(CLONE_NEWNET), 0)
        self.addCleanup(lambda: self.assertEqual(libc.setns(before.fileno(), CLONE_NEWNET), 0))
        sh('ip link set lo up; ip address add 10.0.0.1/32 dev lo')

    def background(self, name, command, stop=signal.SIGKILL, **options):
        process = Process(f'{name}.log').spawn(*command, stdin=subprocess.DEVNULL, **options)
        self.addCleanup(process.kill, stop, timeout=120)
        return process

    def debian(self, root):
        self.overlay(root, 'root')
        self.overlay(PACKAGES, 'root/build/package')
        return ['chroot', 'root']

    def booted_debian(self, *also_download):
        """Downloads the packages that the test will install, then boots Debian 12 with systemd and
        no network.
        """
        chroot = self.debian(ARGS.debian12)
        sh(
            f"""rm -f /etc/apt/apt.conf.d/docker-clean; """
            f"""echo 'Acquire::Languages "none";' >/etc/apt/apt.conf.d/languages
               apt-get update; apt-get install -y --no-install-recommends systemd
               apt-get install -y -d /build/package/*_{{amd64,all}}.deb; """
            f"""apt-get install -y -d {' '.join(also_download)}""",
            chroot,
        )
        self.own_network()
        self.mount('-t tmpfs run', '/run')
        boot = [
            'systemd-nspawn',
            '-D',
            'root',
            '--register=no',
            '--keep-unit',
            '--link-journal=no',
            '--boot',
        ]
        nspawn = self.background('boot', boot, signal.SIGTERM).process
        eventually(f'pgrep -x -P {nspawn.pid} systemd')
        inside = ['nsenter', '-a', '-t', sh(f'pgrep -x -P {nspawn.pid} systemd')]
        eventually('systemctl is-active multi-user.target', inside)
        return inside

    def start_api_server(self, *store_flags):
        """Starts an API server for KUBECTL, with the certificates in the directory etcd-certs."""
        sh('echo secret,admin,1,system:masters >tokens')
        command = """kube-apiserver --advertise-address=10.0.0.1
            --tls-cert-file=peer.crt --tls-private-key-file=peer.key
            --service-cluster-ip-range=10.96.0.0/24 --token-auth-file=../tokens
            --service-account-issuer=test --service-account-key-file=peer.crt
            --service-account-signing-key-file=peer.key"""
        self.background('api', [*command.split(), *store_flags], cwd='etcd-certs')
        eventually('curl -fk -H "Authorization: Bearer secret" https://127.0.0.1:6443/readyz')

    def image(self):
        sh(documented('unpack-image'))
        self.own_network()
        return json.loads(sh('cat build/bundle/config.json'))['process']

    def container(self, name, user, volumes):
        """Creates a read-only root with only the image and `volumes`, without /proc or /dev.
        Returns a command prefix to enter it.
        """
        self.overlay('build/bundle/rootfs', name)
        for target, source in volumes.items():
            sh(f'mkdir -p {source}; chown -R {user} {source}')
            self.mount(f'--bind {source}', name + target)
        sh(
            f'printf "127.0.0.%s m%s\\n" 1 1 2 2 3 3 >>{name}/etc/hosts; '
            f'mount -o remount,bind,ro {name}'
        )
        return [shutil.which('chroot'), f'--userspec={user}', name]

    @needs('lintian')
    def test_lintian_finds_no_error(self):
        print(sh('lintian --allow-root --fail-on error build/package/*.deb'))

    def test_checksums_cover_every_file(self):
        checked = sh('cd build/package; sha256sum -c SHA256SUMS')
        self.assertCountEqual(
            checked.splitlines(),
            sh('find build/package/ -type f ! -name "SHA256*" -printf "%P: OK\\n"').splitlines(),
        )

    @needs('git', 'gpg', 'gpgv')
    def test_release_command_builds_the_given_commit_and_signs_it(self):
        """Runs tools/dev release in a small repository, whose tools/package copies the README."""
        private = ['env', f'HOME={self.work}', f'GNUPGHOME={self.work}/keys']
        self.addCleanup(sh, 'gpgconf --kill all', private)
        sh(
            f"""rm build/package; mkdir -m 700 keys docs tools tools/commands
               cp {ROOT}/tools/dev tools; cp {ROOT}/tools/commands/release tools/commands
               gpg --batch --passphrase '' --quick-generate-key signer ed25519; """
            f"""gpg --export >signer.gpg
               echo 'install -D -t build/package README.md; cd build/package; """
            f"""sha256sum README.md >SHA256SUMS' >tools/package
               chmod +x tools/package; git init; git config user.name test; """
            f"""git config user.email test@example.com
               commit() {{ git add CMakeLists.txt README.md docs tools; git commit -m $1; """
            f"""git branch $1; }}
               echo 'project(mainstay VERSION 1.2.3)' >CMakeLists.txt; """
            f"""echo 3.7.4-mainstay.1.2.3 >README.md; commit undescribed
               echo '## 1.2.3' >docs/changelog.md; commit good
               echo 3.7.4-mainstay.1.2.2 >README.md; commit stale""",
            private,
        )
        sh(
            'tools/dev release good; grep 1.2.3 build/package/README.md; '
            'test ! -e build/package/SHA256SUMS.asc',
            private,
        )
        sh('tools/dev release --sign signer good', private)
        for arguments, error in (
            ('undescribed', 'no section'),
            ('stale', 'README.md:1'),
            ('missing', 'not a commit'),
            ('--sign stranger good', 'cannot sign'),
            ('good --sign signer', 'usage'),
        ):
            self.assertIn(error, sh(f'! tools/dev release {arguments} 2>&1', private))
        sh(documented('verify-files'), private)
        for forgery in ('echo >>README.md', 'sha256sum README.md >SHA256SUMS'):
            sh(f'cd build/package; {forgery}')
            self.assertIsNone(sh(documented('verify-files'), private, check=False))

    @needs('systemd-nspawn')
    def test_debian_package_serves_and_survives_upgrade_and_purge(self):
        inside = self.booted_debian()
        sh(documented('install-deb'), inside)
        sh(
            """pid() { systemctl show -P MainPID mainstay; }
              before=$(pid)
              test "$(stat -c %U /proc/$before/.)" = mainstay
              mainstayctl defrag; mainstayctl snapshot save /tmp/saved; test $(pid) = $before
              ls /usr/share/man/man1/mainstay{,ctl,utl}.1.gz """
            """/usr/share/bash-completion/completions/mainstayctl
              mainstay gateway start --help
              echo ETCD_LOG_OUTPUTS=systemd/journal >>/etc/default/mainstay
              dpkg-deb -R build/package/mainstay_*_amd64.deb next; """
            """sed -i '/^Version/s/$/.1/' next/DEBIAN/control; dpkg-deb -Znone -b next
              apt-get install -y ./next.deb
              test $(pid) != $before; mainstayctl get greeting | grep hello""",
            inside,
        )
        eventually(
            'journalctl _TRANSPORT=journal PACKAGE=mainstay PRIORITY=6 | grep "ready to serve"',
            inside,
        )
        sh(
            """apt-get remove -y mainstay; test "$(systemctl is-active mainstay)" = inactive
              find /var/lib/mainstay -type f | xargs cksum >sums
              apt-get purge -y mainstay; test ! -e /etc/default/mainstay; id mainstay
              find /var/lib/mainstay -type f | xargs cksum | cmp - sums
              apt-get install -y ./build/package/mainstay_*_amd64.deb; """
            """test "$(systemctl is-active mainstay)" = inactive
              systemctl enable --now mainstay
              apt-get install -y ./build/package/*_{amd64,all}.deb; """
            """test "$(systemctl is-active etcd)" = inactive
              etcdctl get greeting | grep hello""",
            inside,
        )

    @needs('systemd-nspawn', 'kubectl', 'kube-apiserver')
    def test_debian_package_serves_an_api_server(self):
        inside = self.booted_debian()
        sh(documented('install-deb'), inside)
        sh_with_programs('mainstayutl cert member m1 127.0.0.1 --out etcd-certs')
        self.start_api_server('--etcd-servers=http://127.0.0.1:2379')
        sh(f'{KUBECTL}; kubectl -n kube-system create configmap note --from-literal=text=kept')
        sh(
            """mainstayctl get /registry/configmaps/kube-system/note | grep -a kept
               systemctl restart mainstay""",
            inside,
        )
        eventually(f'{KUBECTL}; kubectl -n kube-system label --overwrite configmap note seen=again')
        sh(f'{KUBECTL}; kubectl -n kube-system get configmap -l seen=again -o yaml | grep kept')

    @needs('systemd-nspawn')
    def test_debian_package_replaces_etcd_3_4_and_can_be_rolled_back(self):
        inside = self.booted_debian('etcd-server', 'etcd-client')
        sh(
            """apt-get install -y etcd-server etcd-client; etcdctl put greeting hello
              echo DAEMON_ARGS=--quota-backend-bytes=123456789 >>/etc/default/etcd""",
            inside,
        )
        sh(documented('replace-etcd-3.4'), inside)
        sh(
            """apt-get purge -y etcd-server; systemctl is-enabled etcd; systemctl restart etcd
              etcd --version | grep Mainstay; etcdctl endpoint status -w json | grep 123456789
              etcdctl get greeting | grep hello
              echo ETCD_DATA_DIR=/var/lib/etcd/default-3.4 >>/etc/default/etcd
              apt-get install -y -o Dpkg::Options::=--force-confold etcd-server etcd-client
              apt-get purge -y mainstay-etcd mainstay; test -d /var/lib/etcd/default/member
              systemctl is-enabled etcd; systemctl restart etcd; etcdctl get greeting | """
            """grep hello""",
            inside,
        )

    @needs('systemd-nspawn', 'etcd')
    def test_debian_package_takes_over_a_newer_etcd(self):
        inside = self.booted_debian('etcd-server', 'etcd-client')
        shutil.copy(shutil.which('etcd'), 'root/newer')
        sh(
            """apt-get install -y etcd-server etcd-client; systemctl stop etcd; """
            """rm -r /var/lib/etcd/default
              mv newer /usr/bin/etcd; systemctl start etcd; etcdctl put greeting hello""",
            inside,
        )
        sh(documented('replace-debian-etcd'), inside)
        sh('etcd --version | grep Mainstay; etcdctl get greeting | grep hello', inside)

    @needs('systemd-nspawn')
    def test_rpm_package_serves_and_survives_upgrade_and_removal(self):
        inside = self.booted_debian('rpm')
        # Debian's RPM database does not know that systemd is installed.
        sh(
            """apt-get install -y --no-install-recommends rpm; """
            """rpm --install --nodeps build/package/*.x86_64.rpm
              rpm --verify --nodeps mainstay
              test "$(systemctl is-active mainstay) $(systemctl is-enabled mainstay)" = """
            """'inactive disabled'""",
            inside,
        )
        self.assertEqual(
            set(sh('rpm -qR mainstay | grep -v ^rpmlib', inside).split()), {'/bin/sh', 'systemd'}
        )
        sh(documented('start-rpm'), inside)
        # A reinstallation runs the same scripts as an upgrade.
        sh(
            """test "$(stat -c %U /proc/$(systemctl show -P MainPID mainstay)/.)" = mainstay
              echo ETCD_QUOTA_BACKEND_BYTES=123456789 >>/etc/default/mainstay
              rpm --reinstall --nodeps build/package/*.x86_64.rpm
              systemctl is-enabled mainstay; mainstayctl endpoint status -w json | grep 123456789
              rpm --erase mainstay; test "$(systemctl is-active mainstay)" = inactive; id mainstay
              test ! -L /etc/systemd/system/multi-user.target.wants/mainstay.service
              rpm --install --nodeps build/package/*.x86_64.rpm; systemctl start mainstay
              mainstayctl get greeting | grep hello""",
            inside,
        )

    @needs('systemd-nspawn')
    def test_archive_as_a_service(self):
        inside = self.booted_debian()
        sh(documented('unpack-archive') + documented('set-up-archive'), inside)
        sh('systemctl start mainstay; mainstayctl put a b', inside)

    def test_archive_has_no_file_with_the_name_of_one_of_etcds(self):
        paths = sh('tar -tzf build/package/mainstay-*-linux-amd64.tar.gz').splitlines()
        names = {pathlib.Path(path).name for path in paths if '/share/doc/' not in path}
        self.assertLessEqual(set(PROGRAMS), names)
        self.assertEqual([name for name in names if name.startswith('etcd')], [])

    def check_shadow_service(self, inside):
        """Runs the shadow's page beside an etcd in /usr/local/bin, which must stay as it was."""
        settings = documented('shadow-settings')
        sh(documented('shadow-install'), inside)
        # Without a URL of etcd, the service must fail, and must not become a member.
        sh('! systemctl start mainstay-shadow && systemctl stop mainstay-shadow', inside)
        sh(
            """mainstayutl cert member m1 10.0.0.1; mainstayutl cert client shadow
              cp -r certs/shadow /etc/mainstay; chown -R mainstay: /etc/mainstay/shadow
              systemd-run etcd --data-dir /var/lib/etcd --client-cert-auth \\
                --listen-client-urls=https://10.0.0.1:2379,https://127.0.0.1:2379 \\
                --advertise-client-urls=https://10.0.0.1:2379 \\
                --cert-file /certs/m1/server.crt --key-file /certs/m1/server.key \\
                --trusted-ca-file /certs/m1/ca.crt""",
            inside,
        )
        with open('root/etc/default/mainstay-shadow', 'a') as defaults:
            defaults.write(settings)
        at_etcd = 'mainstayctl --endpoints https://10.0.0.1:2379 --certs-dir certs/shadow'
        eventually(f'{at_etcd} put greeting hello', inside)
        sh('test "$(stat -c %a /etc/default/mainstay-shadow)" = 600', inside)
        sh(documented('shadow-start'), inside)
        at_shadow = documented('shadow-connect').replace(
            '/etc/kubernetes/pki/etcd', '/etc/mainstay/shadow'
        )
        eventually(f'{at_shadow}(mainstayctl status || true) | grep "Shadow: *equal"', inside)
        sh(f'{at_etcd} put greeting oops', inside)
        sh(f'{at_shadow}mainstayctl revert greeting --at 2 --yes', inside)
        sh(f'{at_etcd} get greeting | grep hello', inside)
        eventually(documented('shadow-drill'), inside)
        sh(documented('shadow-remove'), inside)
        sh('! pgrep -x mainstay', inside)
        sh(f'cmp {shutil.which("etcd")} root/usr/local/bin/etcd')

    @needs('systemd-nspawn', 'etcd')
    def test_shadow_from_the_archive(self):
        inside = self.booted_debian()
        shutil.copy(shutil.which('etcd'), 'root/usr/local/bin')
        sh(documented('unpack-archive') + documented('set-up-archive'), inside)
        self.check_shadow_service(inside)

    @needs('systemd-nspawn', 'etcd')
    def test_shadow_from_the_debian_package(self):
        inside = self.booted_debian()
        shutil.copy(shutil.which('etcd'), 'root/usr/local/bin')
        sh('apt-get install -y ./build/package/mainstay_*_amd64.deb', inside)
        self.check_shadow_service(inside)

    def test_archive_has_programs_that_work_when_extracted_alone_from_etcds_paths(self):
        etcd_version = TAG.partition('-')[0]
        for name in ('etcd', 'etcdctl', 'etcdutl'):
            sh(
                f"""mkdir {name}; """
                f"""tar -xzf build/package/etcd-v{TAG}-linux-amd64.tar.gz -C {name} """
                f"""--strip-components=1 \\
                   etcd-v{etcd_version}-linux-amd64/{name}"""
            )
        self.assertIn(f'etcd Version: {etcd_version}\n', sh('chroot etcd /etcd --version'))
        self.own_network()
        sh('mkdir etcd/etc; echo 127.0.0.1 localhost >etcd/etc/hosts')
        self.background('member', ['chroot', 'etcd', '/etcd'])
        eventually('chroot etcdctl /etcdctl put a b')
        sh(
            'chroot etcdctl /etcdctl snapshot save saved; mv etcdctl/saved etcdutl; '
            'chroot etcdutl /etcdutl snapshot status saved'
        )

    def archive(self, root):
        inside = self.debian(root)
        self.mount('-t proc proc', 'root/proc')
        self.own_network()
        sh(documented('replace-etcd-archive'), inside)
        self.background('member', [*inside, 'etcd'])
        self.background('proxy', [*inside, 'etcd', 'grpc-proxy', 'start'])
        eventually('etcdctl --endpoints=localhost:23790 put a b', inside)
        sh(
            'mainstayctl snapshot save saved; '
            'mainstayutl snapshot restore saved --data-dir restored',
            inside,
        )

    def test_archive_in_debian_12(self):
        self.archive(ARGS.debian12)

    @unittest.skipUnless(ARGS.debian13, 'needs a Debian 13 root directory')
    def test_archive_in_debian_13(self):
        self.archive(ARGS.debian13)

    def test_proxies_use_only_discovered_members_with_a_certificate_for_the_domain(self):
        self.archive(ARGS.debian12)
        records = [
            (
                f'_{service}._tcp.{domain}',
                SRV,
                struct.pack('>3H', 0, 0, port) + dns_name('localhost'),
            )
            for service, port in (('etcd-client', 2379), ('etcd-client-ssl', 23791))
            for domain in ('m1', 'm2')
        ]
        self.enterContext(dns_server(records, port=53))
        sh_with_programs(
            'mainstayutl cert server m1 m1 --out root; '
            'echo nameserver 127.0.0.1 >root/etc/resolv.conf'
        )
        self.background(
            'tls',
            [
                'chroot',
                'root',
                'etcd',
                'grpc-proxy',
                'start',
                '--listen-addr=127.0.0.1:23791',
                '--cert-file=server.crt',
                '--key-file=server.key',
            ],
        )
        eventually('grep started tls.log')
        for flags, used in (
            ('m1', 'https://localhost:23791'),
            ('m2', '127.0.0.1:2379'),
            ('m2 --insecure-discovery', 'https://localhost:23791,http://localhost:2379'),
        ):
            self.background(
                'gateway',
                (
                    f'chroot root etcd gateway start --listen-addr=127.0.0.1:{24000 + len(used)} '
                    f'--trusted-ca-file=ca.crt --discovery-srv={flags}'
                ).split(),
            )
            eventually('grep ready gateway.log')
            self.assertEqual(json.loads(sh('grep ready gateway.log'))['endpoints'], used)

    def test_cmake_install(self):
        self.overlay('/opt', '/opt')
        sh(f'ln -s {ARGS.build} build/release')
        sh(documented('install-build'))
        sh(
            'grep -x ExecStart=/opt/mainstay/bin/mainstay '
            '/opt/mainstay/lib/systemd/system/mainstay.service'
        )

    @needs('skopeo', 'umoci')
    def test_image_size(self):
        self.image()
        size = int(sh('du -sb build/bundle/rootfs').split()[0])
        print(f'{size / 1e6:.1f} MB unpacked')
        self.assertLessEqual(size, 135_000_000)

    def unpack_all(self, arch):
        """Unpacks each artifact into a directory below `arch`.

        Returns the patterns of their names, by directory.
        """
        cpu = {'amd64': 'x86_64', 'arm64': 'aarch64'}[arch]
        names = {
            'archive': f'etcd-v*-{arch}.tar.gz',
            'own-archive': f'mainstay-*-linux-{arch}.tar.gz',
            'deb': f'mainstay_*_{arch}.deb',
            'deb-etcd': '*_all.deb',
            'rpm': f'*.{cpu}.rpm',
            'image': f'*-image-{arch}',
        }
        sh(
            f"""mkdir -p {arch}/{{archive,own-archive,rpm}}; cd {arch}
               tar -xzf {PACKAGES}/{names['archive']} -C archive --strip-components=1
               tar -xzf {PACKAGES}/{names['own-archive']} -C own-archive --strip-components=1
               dpkg-deb -x {PACKAGES}/{names['deb']} deb; """
            f"""dpkg-deb -x {PACKAGES}/{names['deb-etcd']} deb-etcd
               rpm2archive -n - <{PACKAGES}/{names['rpm']} | tar -x -C rpm
               skopeo --override-arch {arch} copy oci:{PACKAGES}/image:{TAG} oci:layout:latest; """
            f"""umoci raw unpack --image layout image"""
        )
        return names

    def check_openssl(self, archive):
        """Checks that each program has only the OpenSSL that the bill of materials names."""
        document = (archive / 'sbom.spdx.json').read_text()
        (version,) = re.findall(r'built package from: openssl ([\d.]+)', document)
        self.assertGreaterEqual(tuple(map(int, version.split('.'))), (3, 5))
        for program in PROGRAMS:
            banners = re.findall(rb'OpenSSL (3\.[\d.]+) \d+ \w+', (archive / program).read_bytes())
            self.assertEqual(set(banners), {version.encode()}, program)

    def check_artifacts(self, arch, emulator=''):
        """Checks that the artifacts of one architecture have the same static programs, and correct
        bills of materials.
        """
        sources = {}
        for directory, name in self.unpack_all(arch).items():
            (document,) = pathlib.Path(arch, directory).rglob('sbom.spdx.json')
            sh(f'cmp {document} build/package/{name}.spdx.json')
            sources[directory] = set(re.findall(r'built package from: (\S+)', document.read_text()))
            self.assertLessEqual(
                set(re.findall(r'arch=(\w+)', document.read_text())), {arch, 'all', 'source'}
            )
        self.assertLessEqual(
            {'curl', 'glibc', 'grpc', 'jemalloc', 'nghttp2', 'openssl', 'rocksdb'},
            sources['archive'],
        )
        # libstdc++ is listed, whether it is Debian's or came with a newer compiler.
        listed = pathlib.Path(arch, 'archive/sbom.spdx.json').read_text()
        self.assertRegex(listed, r'"name": "(gcc|libstdc\+\+-\d+-dev)"')
        self.assertEqual(sources['image'], sources['archive'] | {'base-files', 'ca-certificates'})
        self.assertNotIn('lib', sh(f'dpkg-deb --field build/package/mainstay_*_{arch}.deb Depends'))
        for directory in 'deb', 'rpm', 'own-archive':
            self.assertEqual(sources[directory], sources['archive'])
        for directory in 'deb/usr', 'rpm/usr', 'own-archive', 'image/usr/local':
            for program in PROGRAMS:
                sh(f'cmp {arch}/archive/{program} {arch}/{directory}/bin/{program}')
        self.check_openssl(pathlib.Path(arch, 'archive'))
        self.assertEqual(sh(f'find {arch}/archive {arch}/image -type l'), '')
        self.assertIn(f'linux/{arch}', sh(f'{emulator} {arch}/archive/etcd --version'))
        self.own_network()
        self.background('member', f'{emulator} {arch}/image/usr/local/bin/etcd'.split())
        eventually(f'{emulator} {arch}/archive/etcdctl put a b')

    @needs('rpm2archive', 'skopeo', 'umoci')
    def test_amd64_artifacts_agree(self):
        self.check_artifacts('amd64')

    @needs('qemu-aarch64-static', 'rpm2archive', 'skopeo', 'umoci')
    def test_arm64_artifacts_agree(self):
        self.check_artifacts('arm64', 'qemu-aarch64-static')

    @needs('gdb', 'rpm2archive', 'skopeo', 'umoci')
    def test_gdb_finds_the_debug_symbols(self):
        def places_of_main():
            gdb = 'gdb -nx -batch -ex "info line main" -ex echo'
            return [sh(f'{gdb} amd64/archive/{program} 2>&1') for program in PROGRAMS]

        self.unpack_all('amd64')
        self.overlay('/usr/lib', '/usr/lib')
        self.assertNotIn('main.cc', ''.join(places_of_main()))
        sh(documented('debug-symbols'))
        for place in places_of_main():
            self.assertRegex(place, r'Line \d+ of ".*main\.cc"')

    @needs('trivy', 'pyspdxtools')
    def test_a_scanner_finds_the_same_packages_in_the_image_and_in_its_bill_of_materials(self):
        def scan(source, release='12'):
            report = json.loads(
                sh(
                    f'trivy {source} --cache-dir cache --scanners license '
                    '--list-all-pkgs --format json'
                )
            )
            self.assertEqual(report['Metadata']['OS']['Family'], 'debian')
            self.assertEqual(report['Metadata']['OS']['Name'].partition('.')[0], release)
            return {
                (package['Name'], package['SrcName'])
                for result in report['Results']
                for package in result.get('Packages', [])
            }

        sh('for document in build/package/*.spdx.json; do pyspdxtools -i $document; done')
        in_image = scan('image --input build/package/image')
        self.assertLessEqual(
            {('librocksdb-dev', 'rocksdb'), ('openssl', 'openssl'), ('curl', 'curl')}, in_image
        )
        self.assertEqual(
            scan('sbom build/package/*-debian13.spdx.json', release='13'), {('openssl', 'openssl')}
        )
        self.assertEqual(in_image, scan('sbom build/package/*-image-amd64.spdx.json'))

    def key_exchanges_of(self, name, directory):
        """Returns what the programs `etcd` and `etcdctl` in `directory` accept and offer."""
        self.own_network()
        urls = 'https://127.0.0.1:2379', 'https://127.0.0.1:2380', 'https://127.0.0.1:2382'
        found = {}
        with socket.create_server(('127.0.0.1', 2382)) as peer:
            server = f"""{directory}/etcd --name a --data-dir {name} --auto-tls --peer-auto-tls
                --listen-client-urls {urls[0]} --advertise-client-urls {urls[0]}
                --listen-peer-urls {urls[1]} --initial-advertise-peer-urls {urls[1]}"""
            member = self.background(name, server.split())
            eventually(f'curl -fk {urls[0]}/readyz')
            for port in 2379, 2380:
                found[f'accepted on {port}'] = key_exchanges.accepted_by_server(port)
                found[f'chosen on {port}'] = key_exchanges.choice_of_server(port)
            etcdctl = f'{directory}/etcdctl --insecure-skip-tls-verify --endpoints'
            sh(f'{etcdctl} {urls[0]} member add b --learner --peer-urls {urls[2]}')
            found['offered to a peer'] = key_exchanges.offered_by_client(peer)
            member.kill()
        with socket.create_server(('127.0.0.1', 2379)) as endpoint:
            self.background(f'{name}ctl', f'{etcdctl} {urls[0]} get a'.split())
            found['offered by etcdctl'] = key_exchanges.offered_by_client(endpoint)
        return found

    @needs('etcd')
    def test_key_exchanges_are_those_of_etcd(self):
        sh('mkdir ours; tar -xzf build/package/etcd-v*-amd64.tar.gz -C ours --strip-components=1')
        expected = self.key_exchanges_of('etcd', os.path.dirname(shutil.which('etcd')))
        self.assertEqual(expected['chosen on 2379'], 'X25519MLKEM768')
        self.maxDiff = None
        self.assertEqual(self.key_exchanges_of('mainstay', 'ours'), expected)

    @needs('helm')
    def test_chart_archive_renders_with_the_image_of_the_release(self):
        values = 'image.repository=etcd,auth.existingSecret=root,tls.source=certManager'
        rendered = sh(f'helm template a build/package/*.tgz --set {values},tls.issuerRef.name=ca')
        self.assertIn(f'etcd:{TAG}', rendered)

    @needs('skopeo', 'umoci')
    def test_image_starts_as_any_user(self):
        process = self.image()
        *_, root = inside = self.container('any', '4711:4711', {process['cwd']: 'data'})
        member = self.background(
            'member',
            [
                'unshare',
                '-R',
                root,
                '-w',
                process['cwd'],
                '-S',
                '4711',
                '-G',
                '4711',
                *process['args'],
            ],
        )
        eventually(f'{" ".join(inside)} etcdctl put a b')
        sh(
            f'{" ".join(inside)} etcdctl snapshot save {process["cwd"]}/saved; '
            'curl -f localhost:2379/metrics'
        )
        self.assertIn(
            'q quit',
            sh(f'echo q | TERM=xterm script -qec "{" ".join(inside)} mainstayctl top" /dev/null'),
        )
        self.assertEqual(member.stop(), -signal.SIGTERM)

    @needs('skopeo', 'umoci', 'docker-compose')
    def test_compose(self):
        self.image()
        printed = sh_with_programs(documented('compose'))
        services = yaml.safe_load(re.sub(r'(?m)^Created .*', '', printed))['services']
        for name, service in services.items():
            self.assertIn(f'docker-daemon:{service["image"]}\n', documented('load-image'))
            pairs = map(source_and_target, service['volumes'])
            volumes = {target: os.path.join('volumes', source) for source, target in pairs}
            inside = self.container(name, '4711:4711', volumes)
            settings = {
                key: value.replace('0.0.0.0', f'127.0.0.{name[1]}')
                for key, value in service['environment'].items()
            }
            # The members share one network here, so each of them listens on its own address.
            settings |= {
                f'ETCD_LISTEN_{side}_URLS': f'https://127.0.0.{name[1]}:{port}'
                for side, port in (('CLIENT', 2379), ('PEER', 2380))
            }
            self.background(name, [*inside, '/usr/local/bin/etcd'], env=settings)
        eventually(' '.join([*inside, *service['healthcheck']['test'][1:], '--cluster']))

        def gets_version(port, flags):
            curl = 'cd deploy/compose/certs/admin; curl -f --cacert ca.crt'
            return bool(sh(f'{curl} https://127.0.0.1:{port}/version {flags}', check=False))

        certificate = '--cert client.crt --key client.key'
        self.assertTrue(gets_version(2379, certificate), "the client's certificate is refused")
        self.assertFalse(gets_version(2379, ''), 'a client without a certificate is served')
        self.assertFalse(
            gets_version(2380, certificate), "the peer port accepts a client's certificate"
        )

    @needs('skopeo', 'umoci', 'kubectl', 'kube-apiserver')
    def test_static_pod(self):
        self.image()
        pod = yaml.safe_load(sh('cat deploy/kubernetes/etcd.yaml'))['spec']['containers'][0]
        sh_with_programs('mainstayutl cert member m1 127.0.0.1 --out etcd-certs')
        volumes = {mount['mountPath']: mount['name'] for mount in pod['volumeMounts']}
        self.background('member', self.container('pod', '0:0', volumes) + pod['command'])
        for probe in ('startup', 'liveness', 'readiness'):
            port, path = pod['ports'][0]['containerPort'], pod[probe + 'Probe']['httpGet']['path']
            eventually(f'curl -f 127.0.0.1:{port}{path}')
        self.start_api_server(
            '--etcd-servers=https://127.0.0.1:2379',
            '--etcd-cafile=ca.crt',
            '--etcd-certfile=peer.crt',
            '--etcd-keyfile=peer.key',
        )
        self.overlay('/etc', '/etc')
        sh(
            f"""{KUBECTL}
               kubectl -n kube-system create serviceaccount default
               mkdir -p /etc/kubernetes/manifests
               sed 's/image: .*/image: etcd/' deploy/kubernetes/etcd.yaml """
            f""">/etc/kubernetes/manifests/etcd.yaml
               {documented('static-pod')}
               cmp deploy/kubernetes/etcd.yaml /etc/kubernetes/manifests/etcd.yaml"""
        )

    @needs('promtool')
    def test_monitoring(self):
        sh(documented('check-alert-rules'))
        panels = json.loads(sh('cat deploy/monitoring/dashboard.json'))['panels']
        rules = [
            {
                'record': f'panel{panel["id"]}{query["refId"]}',
                'expr': query['expr'].replace('$__rate_interval', '1m'),
            }
            for panel in panels
            for query in panel['targets']
        ]
        pathlib.Path('queries.yaml').write_text(
            json.dumps({'groups': [{'name': 'dashboard', 'rules': rules}]})
        )
        sh('promtool check rules queries.yaml')


if os.getpid() != 1:
    os.execvp(
        'unshare', ['unshare', '--mount', '--pid', '--kill-child', '--mount-proc', *sys.orig_argv]
    )
os.environ.pop('TMPDIR', None)  # That directory does not exist in the Debian root directories.
os.environ.update(
    DEBIAN_FRONTEND='noninteractive',
    LC_ALL='C.UTF-8',
    no_proxy='127.0.0.1,localhost,m1,m2,m3',
    PATH=os.environ['PATH'] + ':/usr/local/bin:/usr/sbin',
)
result = unittest.main(argv=['run', '-v', *(f'-k={text}' for text in ARGS.k)], exit=False).result
if result.skipped:
    print('cannot run:', '; '.join(sorted({f'a test {reason}' for _, reason in result.skipped})))
if not result.wasSuccessful() or result.skipped:
    sys.exit(77 if result.wasSuccessful() else 1)
assert result.testsRun, f'no test matches {ARGS.k}'
