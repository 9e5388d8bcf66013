"""Starts servers on fresh data directories and runs the load generator against them.

with Bench(directory, bin_dir) as bench, bench.start(binary) as server:
    result = server.load(work='put', seconds=5)
"""

import contextlib
import fcntl
import functools
import http.client
import json
import os
import pathlib
import resource
import shutil
import signal
import ssl
import statistics
import subprocess
import sys
import tempfile
import time

from tests import harness
from tests.harness import ROOT, Cluster, Member, http_get, tls_context, wait_until

QUOTA = 16 << 30


def common_options(parser):
    """Adds the options that all benchmark scripts accept."""
    parser.add_argument(
        '--binaries',
        default=ROOT / 'build/release/bin',
        help='the directory that contains the load generators',
    )
    parser.add_argument(
        '--dir', default=ROOT / 'build', help='a directory on the disk to measure (default: build)'
    )


def say(text):
    print(text, file=sys.stderr, flush=True)


def version_of(binary):
    output = harness.check_output(binary, '--version')
    lines = dict(line.split(': ', 1) for line in output.splitlines())
    return f'commit {lines["Git SHA"]}' if 'Mainstay Version' in lines else lines['etcd Version']


def is_mainstay(binary):
    return version_of(binary).startswith('commit ')


def build_of(binary):
    """Returns how the server `binary` was built, as far as the file shows it."""
    content = pathlib.Path(binary).read_bytes()
    # The name of the dynamic loader follows the ELF headers.
    linking = 'dynamically' if b'/ld-linux' in content[:4096] else 'statically'
    signs = {'failpoints': b'GOFAIL_HTTP', 'ASan': b'__asan_init', 'TSan': b'__tsan_init'}
    extras = ' and '.join(name for name, sign in signs.items() if sign in content)
    return f'{linking} linked' + (f', with {extras}' if extras else '')


def machine():
    memory = os.sysconf('SC_PHYS_PAGES') * os.sysconf('SC_PAGE_SIZE')
    return f'{len(os.sched_getaffinity(0))} cores, {memory / 2**30:.0f} GiB'


def cpu_seconds_of(pid):
    """Returns the user and system time of all threads of a process, in seconds.

    This is the nanosecond counter of /proc/PID/task/*/schedstat, and also includes the threads that
    have ended.
    """
    # This is the clock that clock_getcpuclockid() returns on Linux.
    return time.clock_gettime(~pid << 3 | 2)


def proc_number(pid, file, name):
    """Returns the number that follows `name` in /proc/PID/FILE."""
    for line in pathlib.Path(f'/proc/{pid}/{file}').read_text().splitlines():
        if line.startswith(name):
            return int(line.split()[1])
    raise ProcessLookupError(f'process {pid} has ended: /proc/{pid}/{file} has no {name}')


def space_bytes_of(directory):
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            # A running member may have deleted the file meanwhile.
            with contextlib.suppress(FileNotFoundError):
                total += 512 * os.stat(os.path.join(parent, name)).st_blocks
    return total


class Bench:
    """A temporary working directory on the disk that is being measured."""

    def __init__(self, directory, binaries):
        harness.set_bin_dir(binaries)
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix='bench.', dir=directory)).resolve()
        self._certificates = None

    def __enter__(self):
        # Turn SIGTERM into an exception, so that the enclosing `with` blocks stop their servers
        # before this script exits.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit('ended by SIGTERM'))
        # Raise the soft limit on open files to the hard limit, because a load with a thousand
        # connections exceeds the usual soft limit.
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
        return self

    def __exit__(self, *_):
        shutil.rmtree(self.dir)

    def certificates(self):
        """Returns a directory with a CA and the certificates "server", "peer" and "client".

        Creates them on first use.
        """
        if self._certificates is None:
            harness.check_output(
                'mainstayutl', 'cert', 'member', 'bench', '127.0.0.1', cwd=self.dir
            )
            harness.check_output('mainstayutl', 'cert', 'client', 'load', cwd=self.dir)
            self._certificates = shutil.copytree(
                self.dir / 'certs/load', self.dir / 'certs/bench', dirs_exist_ok=True
            )
        return self._certificates

    def sync(self):
        """Writes everything that is buffered for the measured file system to its device."""
        subprocess.run(['sync', '--file-system', self.dir], check=True)

    def device_bytes(self):
        """Syncs, and returns the bytes that anything has written to the measured device, or None if
        there is no single device.
        """
        self.sync()
        device = self.dir.stat().st_dev
        counters = pathlib.Path(f'/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat')
        return 512 * int(counters.read_text().split()[6]) if counters.exists() else None

    def start(self, binary, members=1, tls=False):
        """Returns a new, running Server."""
        with contextlib.ExitStack() as on_failure:
            server = on_failure.enter_context(Server(self, binary, members, tls))
            server.start()
            on_failure.pop_all()
        return server


class Server:
    """A cluster of one or more members on this machine.

    The constructor starts nothing. Loads go to the leader.
    """

    def __init__(self, bench, binary, members=1, tls=False):
        self.bench, self.binary, self.tls = bench, str(binary), tls
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix='data.', dir=bench.dir))
        self.cluster = Cluster(0, f'--quota-backend-bytes={QUOTA}', work=self.dir)
        self.members, self._generators = self.cluster.members, []
        self.leader = [self.add_member() for _ in range(members)][0]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
        self.cluster.close()
        shutil.rmtree(self.dir)

    def add_member(self):
        """Returns a further Member, which is not running yet.

        With `tls`, it requires mutual TLS from clients and peers.
        """
        member = Member(self.cluster, f'm{len(self.members) + 1}')
        member.binary, member.flags = self.binary, []
        if self.tls:
            pki = self.bench.certificates()
            member.tls = tls_context(pki / 'ca.crt')
            member.tls.load_cert_chain(pki / 'client.crt', pki / 'client.key')
            member.peer_url = member.peer_url.replace('http:', 'https:')
            for prefix, stem in ('--', 'server'), ('--peer-', 'peer'):
                member.flags += [
                    f'{prefix}cert-file',
                    pki / f'{stem}.crt',
                    f'{prefix}key-file',
                    pki / f'{stem}.key',
                    f'{prefix}trusted-ca-file',
                    pki / 'ca.crt',
                    f'{prefix}client-cert-auth',
                ]
        self.members.append(member)
        return member

    def start(self):
        """Starts all members, and waits until they are healthy."""
        begin = time.monotonic()
        for member in self.members:
            member.launch()
        self.wait_until(
            lambda: all('"true"' in self.get(member, '/health') for member in self.members)
        )
        self.seconds_to_health = time.monotonic() - begin

        def leaders():
            return [
                member
                for member in self.members
                if '\netcd_server_is_leader 1' in self.get(member, '/metrics')
            ]

        self.leader = self.wait_until(leaders)[0]

    def _leader_first(self):
        return sorted(self.members, key=lambda member: member is not self.leader)

    def wait_until(self, condition, interval=0.01):
        """Like wait_until(), but fails immediately if a member exits."""

        def poll():
            assert all(member.is_running() for member in self.members), (
                f'{self.binary} exited:\n{self.cluster.logs()}'
            )
            return condition()

        return wait_until(poll, self.cluster.logs, timeout=120, interval=interval)

    @staticmethod
    def get(member, path):
        """Returns the body of an HTTP page, or an empty string if the member does not respond.

        Raises if TLS is refused.
        """
        try:
            return http_get(member.port, path, member.tls, timeout=5)[1]
        except (OSError, http.client.HTTPException) as error:
            if isinstance(error, ssl.SSLError) and error.errno == ssl.SSL_ERROR_SSL:
                # Waiting would not help.
                raise AssertionError(
                    f'TLS with {member.name} failed: {error}\n{member.log_tail()}'
                ) from error
            return ''

    @property
    def pid(self):
        return self.leader.process.pid

    def kill(self):
        """Kills the members and the load generators."""
        while self._generators:
            with self._generators.pop() as generator:
                generator.kill()
        for member in self.members:
            member.kill(timeout=None)

    def restart(self):
        """Shuts all members down at the same time, and starts them again on their data."""
        for member in self.members:
            member.process.terminate()
        for member in self.members:
            member.process.wait()
        self.start()

    def shut_down(self):
        """Shuts the members down cleanly, with the leader last.

        Returns their final written_bytes().
        """
        for member in reversed(self._leader_first()):
            member.process.terminate()
            # WNOWAIT leaves the process a zombie, whose counters can still be read.
            options = os.WEXITED | os.WNOWAIT | os.WNOHANG
            has_exited = functools.partial(os.waitid, os.P_PID, member.process.pid, options)
            wait_until(has_exited, member.log_tail)
        return self.written_bytes()

    def cpu_seconds(self):
        """Returns the CPU time that all members have used."""
        return sum(cpu_seconds_of(member.process.pid) for member in self.members)

    def written_bytes(self):
        """Returns the bytes that all members have written to files, as the kernel charges them to
        the processes.
        """
        return sum(proc_number(member.process.pid, 'io', 'write_bytes:') for member in self.members)

    def anonymous_bytes(self):
        """Returns the resident memory that is not backed by a file, as the mean of the members."""
        return 1024 * statistics.mean(
            proc_number(member.process.pid, 'status', 'RssAnon:') for member in self.members
        )

    def space_bytes(self):
        """Returns the disk space of a data directory without its WAL, and that of the WAL, as the
        means of the members.
        """
        total = statistics.mean(space_bytes_of(member.dir) for member in self.members)
        wal = statistics.mean(space_bytes_of(member.wal) for member in self.members)
        return total - wal, wal

    def settle(self, seconds_max=60):
        """Waits until the members are idle, which means that they have finished the background work
        of earlier loads.
        """
        end = time.monotonic() + seconds_max
        busy = True
        while busy and time.monotonic() < end:
            before = self.cpu_seconds()
            time.sleep(0.3)
            busy = self.cpu_seconds() - before > 0.02

    def peak_bytes(self):
        """Returns the most resident memory that the leader has had, including mapped files."""
        return 1024 * proc_number(self.pid, 'status', 'VmHWM:')

    def start_generator(self, name, flags, **options):
        """Starts the program `name` with the dict `flags`, and returns its Popen.

        `options` are passed to Popen().
        """
        if self.leader.tls:
            directory = self.bench.certificates()
            flags.update(
                ca=directory / 'ca.crt', cert=directory / 'client.crt', key=directory / 'client.key'
            )
        command = [
            harness.binary(name),
            *(f'--{flag.replace("_", "-")}={value}' for flag, value in flags.items()),
        ]
        self._generators.append(
            subprocess.Popen(command, stdout=subprocess.PIPE, text=True, **options)
        )
        return self._generators[-1]

    def start_load(self, **options):
        """Starts the load generator and returns its Popen.

        Each option becomes a flag, with "_" replaced by "-".
        """
        pids = ','.join(str(member.process.pid) for member in self._leader_first())
        return self.start_generator('load', {'port': self.leader.port, 'pid': pids, **options})

    def start_kubeload(self, **options):
        """Like start_load(), but starts kubeload, which sends Kubernetes' load to all members."""
        ports = ','.join(str(member.port) for member in self._leader_first())
        load = self.start_generator('kubeload', {'ports': ports, **options}, stdin=subprocess.PIPE)
        # A full pipe would stop the generator while its reader waits for a slow member.
        fcntl.fcntl(load.stdout, fcntl.F_SETPIPE_SZ, 1 << 20)
        return load

    def load(self, may_fail=False, **options):
        return finish(self.start_load(**options), may_fail)


def finish(load, may_fail=False):
    """Waits for a load generator and returns its report.

    With `may_fail`, failed requests do not raise an exception.
    """
    output = load.communicate()[0]
    if load.returncode != 0 and not (may_fail and load.returncode == 3):
        raise RuntimeError(f'the load failed: {" ".join(map(str, load.args))}\n{output}')
    return json.loads(output)
