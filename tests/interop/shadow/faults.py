"""Nothing that happens to the shadow fails a request to etcd, or makes the shadow wrong."""

import contextlib
import errno
import itertools
import os
import pathlib
import shutil
import time

from tests.harness import (
    TIMEOUT_S,
    Process,
    paused,
    self_signed_certificate,
    tls_context,
    wait_until,
)

from .fixture import FULL, LASTING_KEYS, SEED, ShadowTestCase, compact, key_values, snapshot_calls
from .workload import Workload, fill

MEGABYTES = 6  # A snapshot of this size does not fit into the buffers of a link.


class SmallDisk(Process):
    """A file system at `directory` that only the commands with `prefix` see. It needs no root."""

    def __init__(self, directory):
        super().__init__(directory.with_suffix('.log'))
        directory.mkdir()
        script = 'mount -t tmpfs -o size=384m small "$0" && echo mounted && exec sleep infinity'
        self.spawn('unshare', '--map-root-user', '--mount', 'sh', '-c', script, directory)
        assert self.wait_for_log('mounted'), self.log()
        pid = self.process.pid
        self.prefix = ['nsenter', f'--target={pid}', '--user', '--mount', '--preserve-credentials']
        self.outside = pathlib.Path(f'/proc/{pid}/root{directory}')  # The path for all others.

    @contextlib.contextmanager
    def full(self):
        """Takes all free space for as long as the block runs."""
        path = self.outside / 'filler'
        with path.open('wb') as filler:
            while free := shutil.disk_usage(self.outside).free:
                try:
                    os.posix_fallocate(filler.fileno(), path.stat().st_size, free // 2 + 1)
                except OSError as error:
                    if error.errno != errno.ENOSPC:  # The shadow may have taken the rest.
                        raise
        yield
        path.unlink()


class FaultsTest(ShadowTestCase):
    def setUp(self):
        super().setUp()
        self.start_etcd()
        self.etcd.put(LASTING_KEYS)
        fill(self.etcd, self.random, MEGABYTES)
        self.link = self.create_link()
        self.create_shadow(urls=[self.link.url])
        self.disk = self.site.close_later(SmallDisk(self.site.work / 'disk'))
        self.shadow.prefix, self.shadow.dir = self.disk.prefix, self.site.work / 'disk/shadow'
        self.shadow.dir.symlink_to(self.disk.outside / 'shadow')  # The mount hides this link.

    @contextlib.contextmanager
    def killed(self):
        self.shadow.kill()
        yield
        self.shadow.launch()

    def frozen(self):
        return paused(self.shadow)

    @contextlib.contextmanager
    def cut_off(self):
        self.link.cut()
        yield
        self.link.reset()
        self.link.heal()

    @contextlib.contextmanager
    def slowed(self):
        self.link.delay = 0.05
        yield
        self.link.delay = 0

    def filled(self):
        return self.disk.full()

    def hold_in_snapshot(self):
        """Makes the shadow ask for a snapshot, and cuts the link at a random byte of it."""
        self.shadow.kill()
        compact(self.etcd)
        # The pauses between snapshots would grow with each round.
        (self.shadow.dir / 'shadow-snapshots.json').unlink(missing_ok=True)
        self.link.cut_after(self.random.randrange(100_000, MEGABYTES * 1_000_000 // 4))
        self.shadow.launch()
        wait_until(self.link.is_cut, self.shadow.log_tail)

    def test_its_faults_fail_no_request(self):
        faults = self.killed, self.frozen, self.cut_off, self.slowed, self.filled
        if FULL:
            rounds = list(itertools.product(faults, (False, True))) * 5
        else:
            rounds = list(zip(faults, self.random.sample([True] * 2 + [False] * 3, 5), strict=True))
        self.random.shuffle(rounds)
        rounds.insert(0, (self.random.choice(faults), True))  # This one meets the first snapshot.
        for number, (fault, in_snapshot) in enumerate(rounds):
            print(f'round {number}: {fault.__name__}, {in_snapshot=}', flush=True)
            with Workload([self.etcd], SEED + number) as load:
                load.advance(self.random.randrange(30))
                if in_snapshot:
                    self.hold_in_snapshot()
                with fault():
                    if fault != self.cut_off:
                        self.link.heal()
                    fill(self.etcd, self.random, 1)
                    load.advance(self.random.randrange(20, 300 if FULL else 60))
            self.expect_same_keys()
        self.expect_equal()
        self.expect_same_lineage()
        self.assertNotIn('alarms', self.etcd.call('maintenance/alarm', {}))
        self.assertEqual([call for call in self.link.calls if call.timeout is None], [])
        wait_until(lambda: len(set(snapshot_calls(self.etcd))) == 1, self.etcd.log_tail)

        load.revoke_leases()
        self.wait_until_archived()
        self.assertEqual(key_values(self.restore_backups_into_etcd()), key_values(self.etcd))

    def slow_test_snapshots_that_fail_back_off(self):
        self.shadow.launch()
        began = time.monotonic()
        for _ in range(3):
            self.link.cut_after(100_000)
            self.link.heal()
            wait_until(self.link.is_cut, self.shadow.log_tail)
            self.link.reset()
        attempts = self.link.count('Maintenance/Snapshot')
        self.assertLessEqual(attempts, 1 + time.monotonic() - began)

    def slow_test_etcd_ends_the_snapshot_of_a_dead_host_by_its_deadline(self):
        self.hold_in_snapshot()
        self.shadow.pause()
        (call,) = [call for call in self.link.calls if call.method == 'Maintenance/Snapshot']
        self.assertEqual(snapshot_calls(self.etcd), (1, 0))
        self.expect_end_of_snapshot(call.timeout)

    def slow_test_a_shadow_that_freezes_in_a_snapshot_releases_an_etcd_with_tls(self):
        # On a TLS port that also serves HTTP, etcd ignores the deadline of a blocked stream.
        fill(self.etcd, self.random, 40)  # This exceeds the buffers of the shadow's socket too.
        pem = self_signed_certificate(self.site.work, 'etcd')
        self.etcd.tls = tls_context(pem)
        self.etcd.restart(f'--cert-file={pem}', f'--key-file={pem}')
        self.shadow.urls = [self.link.url.replace('http:', 'https:')]
        self.shadow.flags.append(f'--cacert={pem}')
        self.hold_in_snapshot()
        self.shadow.pause()
        self.link.heal()
        self.assertEqual(snapshot_calls(self.etcd), (1, 0))
        self.expect_end_of_snapshot(deadline=12)

    def expect_end_of_snapshot(self, deadline):
        """Expects etcd to release the pages of its snapshot, and to serve requests meanwhile."""

        def has_ended():
            open_reads = self.etcd.metric('etcd_mvcc_db_open_read_transactions')
            return snapshot_calls(self.etcd) == (1, 1) and open_reads <= 1

        with Workload([self.etcd], SEED):
            wait_until(has_ended, self.etcd.log_tail, timeout=deadline + TIMEOUT_S, interval=1)

    def slow_test_etcd_ends_the_watch_of_a_dead_host_by_its_deadline(self):
        self.shadow.start()
        self.link.cut()
        self.shadow.pause()
        fill(self.etcd, self.random, MEGABYTES)
        self.assertEqual(self.etcd.metric('etcd_debugging_mvcc_watcher_total'), 1)
        timeout = max(call.timeout for call in self.link.calls if call.method == 'Watch/Watch')
        wait_until(
            lambda: self.etcd.metric('etcd_debugging_mvcc_watcher_total') == 0,
            self.etcd.log_tail,
            timeout=timeout + TIMEOUT_S,
            interval=1,
        )
