"""What all trials share: the server under test, its filled store, and ways to observe it."""

import contextlib
import json
import shutil
import signal
import threading
import time

from tests.bench.servers import Server, finish
from tests.harness import encode

MB = 1e6
ONE = {'connections': 1, 'streams': 1}  # The flags of `load` for one request at a time.
QUIET_PREFIX = '/registry/example.com/quiet/'  # Mainstay gives these keys no preference.


class Candidate:
    """One server binary during all runs of one trial.

    `cleanups` is an ExitStack that is closed after the last run.
    """

    def __init__(self, name, binary, bench, options, cleanups):
        self.name, self.binary, self.bench, self.options = name, binary, bench, options
        self._cleanups, self._filled = cleanups, None

    def count(self, full_size):
        return max(1, round(full_size * self.options.scale))

    def seconds(self, full_duration):
        return full_duration * self.options.scale

    def start(self, members=1):
        """Returns a new, running cluster with mutual TLS."""
        self.bench.sync()
        return self.bench.start(self.binary, members, tls=True)

    def settle(self, server):
        """Waits until the background work of earlier loads is done, for two seconds at most."""
        server.settle(seconds_max=int(self.seconds(2)))
        self.bench.sync()

    @contextlib.contextmanager
    def pod_store(self, pods, updates, **flags):
        """Yields one member that has just started on a store of `pods` pods with `updates` updates
        of random pods.

        The first run fills the store and kills the member. Each run then gets a copy. `flags` go to
        kubeload.
        """
        if not self._filled:
            server = self._cleanups.enter_context(Server(self.bench, self.binary, tls=True))
            try:
                server.start()
                run_kubeload(
                    server,
                    nodes=self.count(pods / 30),
                    pods=self.count(pods),
                    updates=self.count(updates),
                    seconds=0,
                    **flags,
                )
                self.settle(server)
            finally:
                server.kill()
            server.leader.dir.rename(server.dir / 'filled')
            self._filled = server
        server = self._filled
        shutil.copytree(server.dir / 'filled', server.leader.dir)
        try:
            self.bench.sync()
            server.start()
            yield server
        finally:
            server.kill()
            for member in server.members:
                if member.dir.exists():
                    shutil.rmtree(member.dir)
            del server.members[1:]


def run_kubeload(server, when_ready=lambda: None, **flags):
    """Runs kubeload, and returns its report with the members' CPU time and memory.

    Calls `when_ready` after the preload.
    """
    generator = server.start_kubeload(**flags)

    def read_line():
        if line := generator.stdout.readline():
            return line
        raise RuntimeError(f'kubeload exited with status {generator.wait()}')

    read_line()
    when_ready()
    with usage(server) as used:
        print(file=generator.stdin, flush=True)
        result = json.loads(read_line())
    generator.communicate('')
    if result['lost']:
        raise RuntimeError(
            f'{result["lost"]} requests or events failed, were wrong or did not arrive'
        )
    return used | result


@contextlib.contextmanager
def usage(server):
    """Yields a dict that gets the `seconds`, `cpu_seconds` and peak `anonymous_mb` of the `with`
    block.
    """
    used, samples, over = {}, [server.anonymous_bytes()], threading.Event()

    def sample():
        # If a member dies, the last sample below raises the error.
        with contextlib.suppress(ProcessLookupError, FileNotFoundError):
            while not over.wait(0.05):
                samples.append(server.anonymous_bytes())

    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        begin, cpu = time.monotonic(), server.cpu_seconds()
        yield used
        used.update(
            seconds=time.monotonic() - begin,
            cpu_seconds=server.cpu_seconds() - cpu,
            anonymous_mb=max(*samples, server.anonymous_bytes()) / MB,
        )
    finally:
        over.set()
        sampler.join()


def revision_of(member):
    """Returns the revision that the member has applied."""
    response = member.call('kv/range', {'key': encode('none'), 'serializable': True})
    return int(response['header']['revision'])


@contextlib.contextmanager
def quiet_client(server, rate=100, member=None, **flags):
    """Sends `rate` small puts a second during the `with` block.

    Yields a dict that then gets the report of `load`.
    """
    member = member or server.leader
    result, before = {}, revision_of(member)
    client = server.start_load(
        work='put',
        prefix=QUIET_PREFIX,
        keys=10,
        value_bytes=500,
        rate=rate,
        seconds=1e6,
        port=member.port,
        pid='',
        **ONE,
        **flags,
    )
    server.wait_until(lambda: revision_of(member) > before)
    yield result
    client.send_signal(signal.SIGUSR1)
    result.update(finish(client, may_fail=True))
