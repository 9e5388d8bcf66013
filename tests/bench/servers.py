"""Starts servers on fresh data directories and runs the load generator against them.

    bench = Bench(directory, load_binary)
    with bench.start(binary) as server:
        result = server.load(work='put', seconds=5)
"""
import contextlib
import http.client
import json
import os
import pathlib
import resource
import shutil
import signal
import socket
import ssl
import statistics
import subprocess
import sys
import tempfile
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
QUOTA = 16 << 30
SYSCALLS = 'raw_syscalls:sys_enter'  # as perf counts them


def common_options(parser):
    """What all the tools of this folder take."""
    parser.add_argument('--binaries', default=ROOT / 'build/release/bin', help='where load and relay are')
    parser.add_argument('--dir', default=ROOT / 'build', help='a folder on the disk to measure on (build)')
    parser.add_argument('--docs', type=pathlib.Path, default=ROOT / 'docs/performance.md', help='the page to update')
    parser.add_argument('--no-docs', action='store_true', help='only print')


def say(text):
    print(text, file=sys.stderr, flush=True)


def free_ports(count):
    """Ports that nobody uses now; all are held until the last is found."""
    with contextlib.ExitStack() as held:
        sockets = [held.enter_context(socket.socket()) for _ in range(count)]
        for one in sockets:
            one.bind(('127.0.0.1', 0))
        return [one.getsockname()[1] for one in sockets]


class Bench:
    """A working directory on the disk that is measured, removed at the end."""

    def __init__(self, directory, binaries):
        self.binaries = pathlib.Path(binaries)
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix='bench.', dir=directory))
        self._certificates = None
        self.counts_syscalls = self._perf_counts()

    def __enter__(self):
        # An end by signal is to end the servers too.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit('ended by SIGTERM'))
        # A thousand connections are more files than a shell allows by itself.
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
        return self

    def __exit__(self, *_):
        shutil.rmtree(self.dir)

    @staticmethod
    def _perf_counts():
        """Whether perf may count system calls here: it needs its tracepoints and the right to them."""
        if shutil.which('perf') is None:
            say('there is no perf: system calls are not counted')
            return False
        tried = subprocess.run(['perf', 'stat', '-e', SYSCALLS, 'true'], capture_output=True, text=True)
        if tried.returncode != 0:
            say('system calls are not counted: ' + tried.stderr.strip())
        return tried.returncode == 0

    def certificates(self):
        """A folder with ca, server and client certificates of today."""
        if self._certificates is None:
            folder = self.dir / 'certificates'
            folder.mkdir()
            new_key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes']

            def openssl(*arguments):
                subprocess.run(['openssl', *arguments], cwd=folder, check=True, capture_output=True)
            openssl('req', '-x509', *new_key, '-subj', '/CN=bench', '-days', '2', '-keyout', 'ca.key', '-out', 'ca.crt')
            (folder / 'names').write_text('subjectAltName=IP:127.0.0.1,DNS:localhost\n')
            for name in 'server', 'client':
                openssl('req', *new_key, '-subj', f'/CN={name}', '-keyout', f'{name}.key', '-out', f'{name}.csr')
                openssl('x509', '-req', '-in', f'{name}.csr', '-CA', 'ca.crt', '-CAkey', 'ca.key', '-CAcreateserial',
                        '-days', '2', '-extfile', 'names', '-out', f'{name}.crt')
            self._certificates = folder
        return self._certificates

    def disk_sync_ms(self, seconds=0.5):
        """The median time to write 4 KiB over others, and to sync them: what no durable put can beat."""
        path = self.dir / 'sync'
        took = []
        with open(path, 'wb') as file:
            for at in range(0, 8 << 20, 32 << 10):  # blocks that are only allocated change metadata when they are written
                os.pwrite(file.fileno(), bytes(32 << 10), at)
            os.fsync(file.fileno())
            end = time.monotonic() + seconds
            while time.monotonic() < end and len(took) < 2048:
                begin = time.monotonic()
                os.pwrite(file.fileno(), b'x' * 4096, 4096 * len(took))
                os.fdatasync(file.fileno())
                took.append(time.monotonic() - begin)
        path.unlink()
        return statistics.median(took) * 1000

    def start(self, binary, members=1, tls=False, delay_us=0):
        return Server(self, binary, members, tls, delay_us)


class Server:
    """One member, or a cluster on this machine; clients talk to its leader."""

    def __init__(self, bench, binary, members=1, tls=False, delay_us=0):
        self.bench, self.binary, self.tls = bench, str(binary), tls
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix='data.', dir=bench.dir))
        ports = free_ports(3 * members)
        self.clients, self.peers, self.links = ports[:members], ports[members:2 * members], ports[2 * members:]
        if not delay_us:
            self.links = self.peers
        self.processes, self.relay, self.leader = [], None, 0
        if delay_us:
            self.relay = subprocess.Popen([bench.binaries / 'relay', str(delay_us)] +
                                          [f'{a}:{b}' for a, b in zip(self.links, self.peers)])
        self.seconds_to_health = 0
        try:
            self._start()
        except BaseException:
            self.__exit__()
            raise

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
        if self.relay:
            self.relay.kill()
            self.relay.wait()
        shutil.rmtree(self.dir)

    def _flags(self, i):
        scheme = 'https' if self.tls else 'http'
        client, link = f'{scheme}://127.0.0.1:{self.clients[i]}', f'http://127.0.0.1:{self.links[i]}'
        flags = ['--name', f'm{i}', '--data-dir', self.dir / f'm{i}', '--listen-client-urls', client,
                 '--advertise-client-urls', client, '--listen-peer-urls', f'http://127.0.0.1:{self.peers[i]}',
                 '--initial-advertise-peer-urls', link, '--initial-cluster',
                 ','.join(f'm{j}=http://127.0.0.1:{port}' for j, port in enumerate(self.links)),
                 f'--quota-backend-bytes={QUOTA}']
        if self.tls:
            folder = self.bench.certificates()
            flags += ['--cert-file', folder / 'server.crt', '--key-file', folder / 'server.key',
                      '--trusted-ca-file', folder / 'ca.crt', '--client-cert-auth']
        return flags

    def _start(self):
        begin = time.monotonic()
        for i in range(len(self.clients)):
            with open(self.dir / f'm{i}.log', 'ab') as log:
                self.processes.append(subprocess.Popen([self.binary, *self._flags(i)], stdout=log, stderr=log))
        while not all('"true"' in self.get(i, '/health') for i in range(len(self.clients))):
            self._check_alive(begin)
            time.sleep(0.005)
        self.seconds_to_health = time.monotonic() - begin
        leads = [i for i in range(len(self.clients)) if '\netcd_server_is_leader 1' in self.get(i, '/metrics')]
        while not leads:
            self._check_alive(begin)
            leads = [i for i in range(len(self.clients)) if '\netcd_server_is_leader 1' in self.get(i, '/metrics')]
        self.leader = leads[0]

    def _check_alive(self, begin):
        for i, process in enumerate(self.processes):
            if process.poll() is not None or time.monotonic() - begin > 120:
                log = (self.dir / f'm{i}.log').read_text(errors='replace')
                raise RuntimeError(f'{self.binary} does not serve:\n{log[-2000:]}')

    def get(self, member, path):
        """The body of a page of a member; empty if it does not answer yet."""
        context = None
        if self.tls:
            folder = self.bench.certificates()
            context = ssl.create_default_context(cafile=folder / 'ca.crt')
            context.load_cert_chain(folder / 'client.crt', folder / 'client.key')
        kind = http.client.HTTPSConnection if self.tls else http.client.HTTPConnection
        connection = kind('127.0.0.1', self.clients[member], timeout=5, **({'context': context} if self.tls else {}))
        try:
            connection.request('GET', path)
            return connection.getresponse().read().decode()
        except (OSError, http.client.HTTPException):
            return ''
        finally:
            connection.close()

    @property
    def pid(self):
        return self.processes[self.leader].pid

    def kill(self):
        for process in self.processes:
            process.kill()
            process.wait()
        self.processes = []

    def restart(self):
        """Ends the members as an operator would and starts them again on their data."""
        for process in self.processes:
            process.send_signal(signal.SIGTERM)
        for process in self.processes:
            process.wait()
        self.processes = []
        self._start()

    def cpu_seconds(self):
        ticks = pathlib.Path(f'/proc/{self.pid}/stat').read_text().rsplit(')', 1)[1].split()[11:13]
        return sum(map(int, ticks)) / os.sysconf('SC_CLK_TCK')

    def settle(self, seconds_max=60):
        """Waits until the leader has finished what earlier loads left it to do, such as to compact its store."""
        end = time.monotonic() + seconds_max
        busy = True
        while busy and time.monotonic() < end:
            before = self.cpu_seconds()
            time.sleep(1)
            busy = self.cpu_seconds() - before > 0.05

    def memory_mb(self, line='VmRSS:'):
        for text in pathlib.Path(f'/proc/{self.pid}/status').read_text().splitlines():
            if text.startswith(line):
                return int(text.split()[1]) / 1024
        raise RuntimeError(f'no {line} in the status of {self.pid}')

    def peak_mb(self):
        return self.memory_mb('VmHWM:')

    def forget_peak(self):
        pathlib.Path(f'/proc/{self.pid}/clear_refs').write_text('5')

    def disk_mb(self):
        files = (self.dir / f'm{self.leader}').rglob('*')
        return sum(f.stat().st_blocks for f in files if f.is_file()) * 512 / (1 << 20)

    def start_load(self, **options):
        """The load generator under way; options as its flags, with _ for -."""
        pids = [self.pid] + [p.pid for p in self.processes if p.pid != self.pid]
        flags = {'port': self.clients[self.leader], 'pid': ','.join(map(str, pids)), **options}
        if self.tls:
            folder = self.bench.certificates()
            flags.update(ca=folder / 'ca.crt', cert=folder / 'client.crt', key=folder / 'client.key')
        return subprocess.Popen([self.bench.binaries / 'load'] +
                                [f"--{name.replace('_', '-')}={value}" for name, value in flags.items()],
                                stdout=subprocess.PIPE, text=True)

    def load(self, may_fail=False, **options):
        return finish(self.start_load(**options), may_fail)


def finish(load, may_fail=False):
    """Waits for a load generator; returns what it printed. It has told on stderr what failed. `may_fail`: some of its
    requests may have."""
    output = load.communicate()[0]
    if load.returncode != 0 and not (may_fail and load.returncode == 3):
        raise RuntimeError(f'the load failed: {" ".join(map(str, load.args))}\n{output}')
    return json.loads(output)
