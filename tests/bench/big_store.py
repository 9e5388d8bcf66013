"""Support for tests/bench/big: a growing store that can be kept between runs, and a Kubernetes API server on top of
it.
"""
import contextlib
import http.client
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import threading
import time

from harness import Process, encode, wait_until
from harness.apiserver import Api, config_map
from servers import Server, finish, say

PREFIX = '/bulk/of/a/test/'
KEY_BYTES = len(PREFIX) + 12
VALUE_BYTES = 1024
SMALL = {'prefix': '/small/', 'keys': 10000}
WAIT_SECONDS_MAX = 1800
READ, WRITTEN = 2, 6  # Field positions in /sys/dev/block/*/stat.


def device_bytes(directory, which=WRITTEN):
    """Syncs, and returns the total bytes read from or written to the directory's device. Returns None if it has no
    counters.
    """
    device = os.stat(directory).st_dev
    counters = pathlib.Path(f'/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat')
    if not counters.exists():
        return None
    subprocess.run(['sync', '--file-system', directory], check=True)
    return int(counters.read_text().split()[which]) * 512


def directory_bytes(directory):
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            # Skip a file that the running server has deleted since os.walk() listed it.
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(os.path.join(parent, name)).st_blocks * 512
    return total


def keys_from(first):
    """Returns the fields of a range request for the bulk keys, starting at the key with this number."""
    ends = {'key': f'{PREFIX}{first:012}', 'range_end': PREFIX + 'z'}
    return {name: encode(key) for name, key in ends.items()}


class Store(Server):
    """One member in `directory`. A later run on the same directory continues with its keys and figures."""

    def __init__(self, bench, binary, directory, flags):
        directory.mkdir(parents=True, exist_ok=True)
        self.create(bench, binary, directory, 1)
        self.flags, self.joined_with = flags, []
        self.state = {'port': self.leader.port, 'peer_url': self.leader.peer_url, 'keys': 0, 'alone': True, 'figures': {}}
        if (directory / 'state.json').exists():
            self.state = json.loads((directory / 'state.json').read_text())
        self.leader.port, self.leader.peer_url = self.state['port'], self.state['peer_url']

    def __exit__(self, *_):
        self.cluster.close()

    def remove(self):
        self.cluster.close()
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
        return self.leader.peer_url

    def launch(self, *flags):
        self.leader.launch(f'--quota-backend-bytes={1 << 40}', *self.flags, *flags)

    def ensure_running(self):
        """Starts the member if it is not running. Makes it a single member again if a failed step left it in a cluster."""
        if not self.leader.is_running() or not self.state['alone']:
            self.kill()
            self.launch(*([] if self.state['alone'] else ['--force-new-cluster']))
            self.wait_until_serving(self.keys)
            self.save(alone=True)

    def seconds_to_ready(self, end, *flags):
        """Stops the member with the signal `end` and starts it again. Returns the seconds until it serves a list."""
        self.leader.kill(end, timeout=None)
        begin = time.monotonic()
        self.launch(*flags)
        self.wait_until_serving(self.keys)
        return time.monotonic() - begin

    def wait_until_serving(self, keys):
        page = self.call_with_retries('kv/range', WAIT_SECONDS_MAX, limit=500, **keys_from(keys // 2))
        if int(page.get('count', 0)) < keys - keys // 2:
            raise RuntimeError(f'{self.binary} has {page.get("count", 0)} keys in the second half of {keys}')

    def call(self, method, **request):
        """Sends a gateway request once. Raises OSError if it fails."""
        status, body = self.leader.post(method, request, timeout=WAIT_SECONDS_MAX)
        if status != 200:
            raise OSError(f'{method}: HTTP {status}: {body}')
        return json.loads(body)

    def call_with_retries(self, method, seconds=60, **request):
        def attempt():
            assert self.leader.is_running(), self.leader.log_tail()
            with contextlib.suppress(OSError):
                return [self.call(method, **request)]
        return wait_until(attempt, self.leader.log_tail, timeout=seconds)[0]

    def index_checkpoint_times(self):
        return [path.stat().st_mtime for path in self.dir.rglob('key-index')]

    def damage(self, keys):
        """Overwrites a block in each value log segment, and reads until the member detects the damage."""
        for path in self.dir.rglob('*.rec'):
            with open(path, 'r+b') as file:
                file.seek(path.stat().st_size // 2)
                file.write(bytes(min(4096, path.stat().st_size // 2)))
        with contextlib.suppress(OSError, http.client.HTTPException):
            for first in range(0, keys, 10000):
                self.call('kv/range', serializable=True, limit=10000, **keys_from(first))
            raise RuntimeError('the damage was not noticed')

    def ctl(self, *words):
        self.leader.ctl(f'--command-timeout={WAIT_SECONDS_MAX}s', *words, timeout=None)

    def metric(self, name):
        return sum(float(line.split()[-1]) for line in self.get(self.leader, '/metrics').splitlines()
                   if line.startswith((name + '{', name + ' ')))

    def start_load(self, **options):
        # Give each run of the load generator a new random seed. With a fixed seed, every run would
        # read the same keys and find them in the server's caches.
        return super().start_load(**{'prefix': PREFIX, 'keys': self.keys, 'value_bytes': VALUE_BYTES, 'noise': 1, 'fill': 0,
                                     'seed': random.getrandbits(48), **options})

    def require_free_space(self, size):
        free = shutil.disk_usage(self.dir).free
        if free < size:
            raise RuntimeError(f'{size / 1e9:.1f} GB are needed, and {free / 1e9:.1f} are free')

    def grow(self, keys, batch, singles):
        """Grows the store to `keys` keys. The last `singles` keys are written with one put each, and the others in
        transactions of `batch` puts. Returns the load generator's report for the single puts.
        """
        self.require_free_space(1.1 * (keys - self.keys) * (KEY_BYTES + VALUE_BYTES))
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
        """Yields a dict that gets the duration, the rise in anonymous memory and the peak disk usage of the `with`
        block.
        """
        out, over = {'rise_mb': 0, 'disk_bytes': 0}, threading.Event()
        before, begin = self.memory_mb('RssAnon:'), time.monotonic()

        def sample():
            out['rise_mb'] = max(out['rise_mb'], self.memory_mb('RssAnon:') - before)
            out['disk_bytes'] = max(out['disk_bytes'], directory_bytes(self.dir))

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
        """Runs puts at a fixed rate during the `with` block. Yields a dict that receives the load report when the block ends."""
        # SIGUSR1 tells the load generator to stop. Start the generator with that signal blocked, so
        # that an early SIGUSR1 cannot kill it before it has installed its handler.
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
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
    """Starts a kube-apiserver and yields a client. The watch cache is off, so that all reads reach the store."""
    work, port = store.bench.dir / f'kube-{store.leader.port}', store.cluster.reserve_port()
    work.mkdir(exist_ok=True)
    (work / 'tokens.csv').write_text(f'{os.urandom(16).hex()},admin,1,system:masters\n')
    subprocess.run(['openssl', 'genrsa', '-out', work / 'sa.key', '2048'], check=True, capture_output=True)
    flags = {'etcd-servers': f'http://{store.leader.address}', 'etcd-compaction-interval': 0, 'watch-cache': 'false',
             'bind-address': '127.0.0.1', 'advertise-address': '127.0.0.1', 'external-hostname': '127.0.0.1',
             'secure-port': port, 'endpoint-reconciler-type': 'none', 'service-cluster-ip-range': '10.96.0.0/16',
             'cert-dir': work / 'certs', 'token-auth-file': work / 'tokens.csv', 'authorization-mode': 'AlwaysAllow',
             'service-account-issuer': 'https://mainstay.test', 'service-account-key-file': work / 'sa.key',
             'service-account-signing-key-file': work / 'sa.key', 'permit-address-sharing': 'true'}
    server = Process(work / 'log').spawn(binary, *(f'--{name}={value}' for name, value in flags.items()))

    def ready():
        assert server.is_running(), server.log_tail()
        with contextlib.suppress(OSError):
            return all(Api(work, port).call('GET', path)[0] == 200 for path in ('/readyz', '/api/v1/namespaces/default'))
    with contextlib.closing(server):
        wait_until(ready, server.log_tail, timeout=120, interval=0.2)
        yield Api(work, port)


def api_p99_ms(api, seconds):
    """Returns the p99 latency of one client that creates, reads, updates, lists and deletes ConfigMaps."""
    path, took, end = '/api/v1/namespaces/default/configmaps', [], time.monotonic() + seconds
    while time.monotonic() < end:
        name = os.urandom(8).hex()
        old, new, own = config_map(name, 'a' * VALUE_BYTES), config_map(name, 'b' * VALUE_BYTES), f'{path}/{name}'
        for request in ('POST', path, old), ('GET', own), ('PUT', own, new), ('GET', path), ('DELETE', own):
            begin = time.monotonic()
            status, response = api.call(*request)
            took.append(time.monotonic() - begin)
            if status not in (200, 201):
                raise RuntimeError(f'{request[:2]}: {status} {response}')
    return sorted(took)[len(took) * 99 // 100] * 1000
