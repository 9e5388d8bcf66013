"""What tests/bench/big measures on: a store that grows and may outlive a run, and a Kubernetes API server on it."""
import base64
import contextlib
import http.client
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.request

from servers import ROOT, Server, finish, free_ports, say

sys.path.insert(0, str(ROOT / 'tests/conformance/kube'))
import kube  # noqa: E402

PREFIX = '/bulk/of/a/test/'
KEY_BYTES = len(PREFIX) + 12
VALUE_BYTES = 1024
SMALL = {'prefix': '/small/', 'keys': 10000}
WAIT_SECONDS_MAX = 1800
READ, WRITTEN = 2, 6  # among a device's counters


def device_bytes(folder, which=WRITTEN):
    """What was ever read from the device of `folder`, or written with what was waiting for it; None if it has no counters."""
    device = os.stat(folder).st_dev
    counters = pathlib.Path(f'/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat')
    if not counters.exists():
        return None
    subprocess.run(['sync', '--file-system', folder], check=True)
    return int(counters.read_text().split()[which]) * 512


def folder_bytes(folder):
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):  # the server removes files meanwhile
                total += os.stat(os.path.join(parent, name)).st_blocks * 512
    return total


def keys_from(first):
    """The fields of a range over the bulk."""
    ends = {'key': f'{PREFIX}{first:012}', 'range_end': PREFIX + 'z'}
    return {name: base64.b64encode(key.encode()).decode() for name, key in ends.items()}


class Store(Server):
    """One member in `folder`. A later run on the same folder goes on with its keys and its figures."""

    def __init__(self, bench, binary, folder, flags):
        self.bench, self.binary, self.tls, self.dir, self.flags = bench, str(binary), False, folder, flags
        folder.mkdir(parents=True, exist_ok=True)
        self.state = {'ports': free_ports(2), 'keys': 0, 'alone': True, 'figures': {}}
        if (folder / 'state.json').exists():
            self.state = json.loads((folder / 'state.json').read_text())
        self.clients, self.peers = self.state['ports'][:1], self.state['ports'][1:]
        self.links, self.processes, self.leader, self.joined_with = self.peers, [], 0, []

    def __exit__(self, *_):
        self.kill()

    def remove(self):
        self.kill()
        shutil.rmtree(self.dir)

    def save(self, **changes):
        self.state.update(changes)
        (self.dir / 'state.json').write_text(json.dumps(self.state, indent=1))

    @property
    def keys(self):
        return self.state['keys']

    @property
    def data_bytes(self):
        return self.keys * (KEY_BYTES + VALUE_BYTES)

    @property
    def peer_url(self):
        return f'http://127.0.0.1:{self.peers[0]}'

    def launch(self, *flags):
        with open(self.dir / 'm0.log', 'ab') as log:  # of two flags of a name the last one counts
            command = [self.binary, *self._flags(0), f'--quota-backend-bytes={1 << 40}', *self.flags, *flags]
            self.processes = [subprocess.Popen(command, stdout=log, stderr=log)]

    def revive(self):
        """Starts it if it does not run; alone, if a measurement that failed has left it in a cluster."""
        if not self.processes or self.processes[0].poll() is not None or not self.state['alone']:
            self.kill()
            self.launch(*([] if self.state['alone'] else ['--force-new-cluster']))
            self.await_ready(self.keys)
            self.save(alone=True)

    def seconds_to_ready(self, end, *flags):
        """Ends it by the signal `end`, and starts it again."""
        self.processes[0].send_signal(end)
        self.processes[0].wait()
        begin = time.monotonic()
        self.launch(*flags)
        self.await_ready(self.keys)
        return time.monotonic() - begin

    def await_ready(self, keys):
        page = self.insist('kv/range', WAIT_SECONDS_MAX, limit=500, **keys_from(keys // 2))
        if int(page.get('count', 0)) < keys - keys // 2:
            raise RuntimeError(f'{self.binary} has {page.get("count", 0)} keys in the second half of {keys}')

    def call(self, method, **request):
        url = f'http://127.0.0.1:{self.clients[0]}/v3/{method}'
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(url, json.dumps(request).encode(), timeout=WAIT_SECONDS_MAX) as answer:
            return json.load(answer)

    def insist(self, method, seconds=60, **request):
        """Calls until it is not refused."""
        begin = time.monotonic()
        while True:
            try:
                return self.call(method, **request)
            except OSError as error:
                waited = time.monotonic() - begin
                if self.processes[0].poll() is not None or waited > seconds:
                    raise RuntimeError(self.last_lines()) from error
                time.sleep(min(0.2, 0.01 + waited / 100))

    def index_saved_at(self):
        return [path.stat().st_mtime for path in self.dir.rglob('key-index')]

    def last_lines(self):
        return (self.dir / 'm0.log').read_text(errors='replace')[-2000:]

    def damage(self, keys):
        """Overwrites a little of each record file, and reads until the member has noticed."""
        for path in self.dir.rglob('*.rec'):
            with open(path, 'r+b') as file:
                file.seek(path.stat().st_size // 2)
                file.write(bytes(min(4096, path.stat().st_size // 2)))
        with contextlib.suppress(OSError, http.client.HTTPException):
            for first in range(0, keys, 10000):
                self.call('kv/range', serializable=True, limit=10000, **keys_from(first))
            raise RuntimeError('the damage was not noticed')

    def ctl(self, *words):
        subprocess.run([self.bench.binaries / 'mainstayctl', f'--endpoints=127.0.0.1:{self.clients[0]}',
                        f'--command-timeout={WAIT_SECONDS_MAX}s', *words], check=True, stdout=subprocess.DEVNULL)

    def metric(self, name):
        return sum(float(line.split()[-1]) for line in self.get(0, '/metrics').splitlines()
                   if line.startswith((name + '{', name + ' ')))

    def start_load(self, **options):
        # With one seed, each load would find the keys of the one before in the caches.
        return super().start_load(**{'prefix': PREFIX, 'keys': self.keys, 'value_bytes': VALUE_BYTES, 'noise': 1, 'fill': 0,
                                     'seed': random.getrandbits(48), **options})

    def need_room(self, size):
        free = shutil.disk_usage(self.dir).free
        if free < size:
            raise RuntimeError(f'{size / 1e9:.1f} GB are needed, and {free / 1e9:.1f} are free')

    def grow(self, keys, batch, singles):
        """Returns the report of the single puts at the end."""
        self.need_room(1.1 * (keys - self.keys) * (KEY_BYTES + VALUE_BYTES))
        if self.keys == 0:
            self.load(work='fill', batch=batch, **SMALL)
        while self.keys < keys - singles:
            upto = min(keys - singles, self.keys + 2000000)
            filled = self.load(work='fill', first=self.keys, keys=upto, batch=batch)
            say(f'{upto:,} keys, {filled["per_second"] * batch:,.0f} a second')
            self.save(keys=upto)
        filled = self.load(work='fill', first=self.keys, keys=keys)
        self.save(keys=keys)
        return filled

    @contextlib.contextmanager
    def peaks(self):
        """Yields figures that are there when the block has ended: its time, the rise of anonymous memory, the most disk."""
        out, over = {'rise_mb': 0, 'disk_bytes': 0}, threading.Event()
        before, begin = self.memory_mb('RssAnon:'), time.monotonic()

        def sample():
            out['rise_mb'] = max(out['rise_mb'], self.memory_mb('RssAnon:') - before)
            out['disk_bytes'] = max(out['disk_bytes'], folder_bytes(self.dir))

        def keep_sampling():
            while not over.wait(0.5):
                sample()
        thread = threading.Thread(target=keep_sampling)
        thread.start()
        try:
            yield out
            out['seconds'] = time.monotonic() - begin
        finally:
            over.set()
            thread.join()
        sample()

    @contextlib.contextmanager
    def paced_puts(self, rate):
        """Yields the report of puts that run for as long as the block does."""
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])  # until the load can take it
        out, puts = {}, self.start_load(work='put', rate=rate, seconds=2 * WAIT_SECONDS_MAX, **SMALL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGUSR1])
        try:
            yield out
            puts.send_signal(signal.SIGUSR1)
            out.update(finish(puts, may_fail=True))
        finally:
            puts.kill()
            puts.wait()


@contextlib.contextmanager
def api_server(binary, store):
    """Yields a client of a kube-apiserver that has no cache of its own, so that its reads reach the store."""
    work, (port,) = store.bench.dir / f'kube-{store.clients[0]}', free_ports(1)
    work.mkdir(exist_ok=True)
    (work / 'tokens.csv').write_text(f'{os.urandom(16).hex()},admin,1,system:masters\n')
    subprocess.run(['openssl', 'genrsa', '-out', work / 'sa.key', '2048'], check=True, capture_output=True)
    flags = {'etcd-servers': f'http://127.0.0.1:{store.clients[0]}', 'etcd-compaction-interval': 0, 'watch-cache': 'false',
             'bind-address': '127.0.0.1', 'advertise-address': '127.0.0.1', 'external-hostname': '127.0.0.1',
             'secure-port': port, 'endpoint-reconciler-type': 'none', 'service-cluster-ip-range': '10.96.0.0/16',
             'cert-dir': work / 'certs', 'token-auth-file': work / 'tokens.csv', 'authorization-mode': 'AlwaysAllow',
             'service-account-issuer': 'https://mainstay.test', 'service-account-key-file': work / 'sa.key',
             'service-account-signing-key-file': work / 'sa.key'}
    with open(work / 'log', 'wb') as log:
        process = subprocess.Popen([binary, *(f'--{name}={value}' for name, value in flags.items())], stdout=log, stderr=log)

    def ready():
        with contextlib.suppress(OSError):
            return all(kube.Api(work, port).call('GET', path)[0] == 200 for path in ('/readyz', '/api/v1/namespaces/default'))
    try:
        end = time.monotonic() + 120
        while not ready():
            if process.poll() is not None or time.monotonic() > end:
                raise RuntimeError(f'{binary} does not serve:\n{(work / "log").read_text(errors="replace")[-2000:]}')
            time.sleep(0.2)
        yield kube.Api(work, port)
    finally:
        process.kill()
        process.wait()


def api_p99_ms(api, seconds):
    """Of one client that creates, reads, updates, lists and deletes ConfigMaps."""
    path, took, end = '/api/v1/namespaces/default/configmaps', [], time.monotonic() + seconds
    while time.monotonic() < end:
        name = os.urandom(8).hex()
        old, new, own = kube.config_map(name, 'a' * VALUE_BYTES), kube.config_map(name, 'b' * VALUE_BYTES), f'{path}/{name}'
        for request in ('POST', path, old), ('GET', own), ('PUT', own, new), ('GET', path), ('DELETE', own):
            begin = time.monotonic()
            status, answer = api.call(*request)
            took.append(time.monotonic() - begin)
            if status not in (200, 201):
                raise RuntimeError(f'{request[:2]}: {status} {answer}')
    return sorted(took)[len(took) * 99 // 100] * 1000
