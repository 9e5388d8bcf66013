"""Three members write encrypted backups to an S3 server under a random load.

Each round sends SIGKILL to one of these: a member, all members, the backup lease holder during a
backup, the S3 server, or a restore. The newest backup must be valid while the members are still
down. The drill then restores a random revision from the round and checks that its HashKV equals the
hash that the cluster had at that revision.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import http.client
import json
import os
import random
import re
import subprocess
import threading

from tests.harness import encode, ignore_cloud_settings, set_bin_dir, wait_until
from tests.harness.backups import BackupCluster, metric, state
from tests.integration.backup.s3_servers import KEYS, FaultyLink, S3Server
from tests.integration.backup.write_once import WriteOnceLink


class Load:
    """Sends one random request at a time, so that the state after each request is known."""

    def __init__(self, cluster, rng):
        self.cluster, self.rng = cluster, rng
        self.hashes = {}  # Maps (revision, compacted revision) to HashKV.
        self.revision, self.written = 1, []

    def request(self):
        rng = self.rng

        def key():
            return encode(f'k{rng.randrange(40):02}')

        def put(name):
            return {
                'key': name,
                'value': encode(rng.randbytes(rng.choice([1, 30, 2000])).hex()),
                'lease': rng.choice([0, 0, 0, 1, 2]),
            }

        def txn():
            return {
                'compare': [{'key': key(), 'target': 'VERSION', 'result': 'GREATER', 'version': 1}],
                'success': [
                    {'request_delete_range': {'key': key()}},
                    {'request_put': put(encode('t'))},
                ],
                'failure': [{'request_put': put(key())}, {'request_put': put(encode('f'))}],
            }

        puts = [('kv/put', put(key()))] * 5
        others = [
            ('kv/deleterange', {'key': key(), 'range_end': rng.choice(['', key()])}),
            ('kv/txn', txn()),
            ('lease/grant', {'ID': rng.choice([1, 2]), 'TTL': 99999}),
            ('lease/revoke', {'ID': rng.choice([1, 2, 3])}),
            ('auth/role/add', {'name': f'role{rng.randrange(9)}'}),
            ('kv/compaction', {'revision': max(1, self.revision - rng.randrange(30))}),
        ]
        return rng.choice(puts + others)

    def observe(self):
        with contextlib.suppress(ConnectionError, http.client.HTTPException):
            return state(self.rng.choice(self.cluster.members))

    def run(self, stop):
        while not stop.wait(0.04):
            path, body = self.request()
            response = {}
            # Requests may fail; the state is read anyway.
            with contextlib.suppress(ConnectionError, http.client.HTTPException):
                response = json.loads(self.rng.choice(self.cluster.members).post(path, body)[1])
            revision, compacted, digest = wait_until(self.observe, self.cluster.logs)
            known = self.hashes.setdefault((revision, compacted), digest)
            assert known == digest, f'revision {revision} had the hash {known}, and now {digest}'
            if revision > self.revision and 'header' in response and path != 'kv/compaction':
                self.written.append(revision)
            self.revision = revision


class Drill:
    def __init__(self, cluster, s3, link, seed):
        self.cluster, self.s3, self.link, self.rng = cluster, s3, link, random.Random(seed)
        self.load = Load(cluster, random.Random(seed + 1))
        self.counts = collections.Counter()

    @contextlib.contextmanager
    def inside_request(self, pattern):
        """Blocks one of the next matching S3 requests, either before or after the target has
        received it.
        """
        skips, forward = iter(range(self.rng.randrange(4))), self.rng.random() < 0.5
        reached, released = threading.Event(), threading.Event()

        def hold(request):
            if (
                re.search(pattern, f'{request.command} {request.path}')
                and next(skips, None) is None
            ):
                self.link.heal()
                if forward:
                    request.forward()
                reached.set()
                released.wait()
                raise ConnectionError

        self.link.fault = hold
        wait_until(reached.is_set, self.cluster.logs)
        yield
        released.set()

    def kill_member(self):
        self.rng.choice(self.cluster.members).kill()

    def kill_cluster(self):
        self.cluster.kill()

    def kill_backup(self):
        with self.inside_request('(PUT|DELETE) .*/snapshots/'):
            for member in self.cluster.members:
                if metric(member, 'on_duty'):
                    member.kill()

    def kill_target(self):
        with self.inside_request('PUT .*/' + self.rng.choice(['snapshots/', 'log/'])):
            self.s3.close()
        self.s3.start()

    def kill_restore(self):
        with subprocess.Popen(
            self.cluster.command('drill', '--from', self.cluster.url, '--every=1ms'),
            stdout=subprocess.DEVNULL,
        ) as drill:
            wait_until(lambda: list(self.cluster.scratch.iterdir()), str)
            with contextlib.suppress(subprocess.TimeoutExpired):
                status = drill.wait(self.rng.random() / 2)
                raise AssertionError(f'the drill ended with {status}')
            drill.kill()
        wait_until(lambda: not list(self.cluster.scratch.iterdir()), str)

    def wait_for_writes(self, loading):
        wanted = len(self.load.written) + 2
        wait_until(
            lambda: len(self.load.written) >= wanted or (loading.done() and loading.result()),
            self.cluster.logs,
        )

    def round(self, fault):
        cluster, load, stop = self.cluster, self.load, threading.Event()
        load.written = []
        with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as at_end:
            at_end.callback(stop.set)
            loading = pool.submit(load.run, stop)
            self.wait_for_writes(loading)
            fault()
            newest = cluster.utl(
                'snapshot', 'unpack', cluster.url, cluster.work / 'newest.db', '--at', 'latest'
            )
            (cluster.work / 'newest.db').unlink()
            dead = [member for member in cluster.members if member not in cluster.running()]
            if len(dead) == 1 and self.rng.random() < 0.5:
                wait_until(
                    lambda: any(metric(member, 'on_duty') for member in cluster.running()),
                    cluster.logs,
                )
            for member in dead:
                assert member.process.returncode == -9, member.log()
                assert 'but the store has' not in member.log(), member.log()
                member.launch()
            assert all(member.wait_ready() for member in dead), cluster.logs()
            self.wait_for_writes(loading)
        loading.result()
        revision, digest = map(int, re.search(r'revision (\d+) .* hash (\d+)', newest).groups())
        assert digest in [value for (at, _), value in load.hashes.items() if at == revision], newest
        cluster.wait_until_archived(cluster.members[0])
        asked = self.rng.choice(load.written)
        revision, compacted, digest = cluster.restored_state('--at', asked)
        assert revision == asked, f'a restore of revision {asked} gave revision {revision}'
        expected = load.hashes[asked, compacted]
        assert digest == expected, (
            f'revision {asked}, compacted at {compacted}, has the hash {digest}, not {expected}'
        )
        self.counts[fault.__name__] += 1


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument('bin_dir')
    parser.add_argument('--rounds', type=int, default=200)
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument(
        '--write-once',
        type=float,
        metavar='SECONDS',
        help='make each object immutable for this long',
    )
    options = parser.parse_args()
    ignore_cloud_settings()
    os.environ.update(KEYS)
    closing = contextlib.closing
    set_bin_dir(options.bin_dir)
    with (
        BackupCluster(3) as cluster,
        closing(S3Server(cluster)) as s3,
        closing(
            WriteOnceLink(s3, options.write_once) if options.write_once else FaultyLink(s3)
        ) as link,
    ):
        s3.start()
        cluster.configure(
            link.url,
            '--backup-every=1s',
            '--backup-log-every=200ms',
            '--backup-keep=10s 2m',
            '--backup-keep-log=2m',
            '--heartbeat-interval=50',
            '--election-timeout=500',
            access=('--backup-key-file', cluster.key_file),
        )
        drill = Drill(cluster, s3, link, options.seed)
        revision, compacted, digest = cluster.wait_until_archived(cluster.start()[0])
        drill.load.hashes[revision, compacted] = digest
        faults = [
            drill.kill_member,
            drill.kill_backup,
            drill.kill_target,
            drill.kill_cluster,
            drill.kill_restore,
        ]
        for number in range(options.rounds):
            if number < len(faults):
                fault = faults[number]
            else:
                (fault,) = drill.rng.choices(faults, [3, 3, 3, 1, 1])
            print(f'round {number + 1}: {fault.__name__}', flush=True)
            drill.round(fault)
        print(
            f'passed {options.rounds} rounds with seed {options.seed}, '
            f'up to revision {drill.load.revision}: {dict(drill.counts)}'
        )
        print(cluster.utl('snapshot', 'ls', '--backups', cluster.url))


if __name__ == '__main__':
    main()
