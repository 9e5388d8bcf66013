"""Starts etcd and its shadow, and compares the two."""

import json
import os
import pathlib
import random
import shutil

from tests.harness import TestCase, check_output, encode, start_together, wait_until
from tests.harness.backups import BackupCluster
from tests.harness.member_state import revision
from tests.harness.shadow import Shadow, client_url

from .link import Link

ETCD = pathlib.Path(os.environ['MAINSTAY_ETCD'])
SEED = int(os.environ.get('MAINSTAY_SEED', '1'))
FULL = bool(os.environ.get('MAINSTAY_FULL'))

# After a gap, a shadow follows again only if enough keys prove that etcd has its history. These
# outnumber the keys of a Workload, all of which one request can delete.
LASTING_KEYS = {f'lasting/{number}': 'v' for number in range(60)}
# With this flag, the shadow compares only the hashes of compactions after its first comparison.
NO_FULL_HASHES = '--corrupt-check-time=1h'
NEW_LINEAGE = 'etcd has another history; beginning a new lineage'
DIFFERS = "the shadow's data differs from etcd's"


def member_id(member):
    return member.call('maintenance/status', {})['header']['member_id']


def compact(member):
    """Compacts all history, and waits until the member has stored the compaction's hash."""
    # etcd crashes after a compaction at a revision that deletes a key and puts it again.
    written = member.call('kv/put', {'key': encode('tick')})['header']['revision']
    member.call('kv/compaction', {'revision': written, 'physical': True})


def key_values(server, *flags):
    """Returns every key of etcd or a shadow, with its value, revisions, version and lease."""
    return json.loads(server.ctl('get', '', '--from-key', '-w', 'json', *flags)).get('kvs', [])


def snapshot_calls(member):
    """Returns how many snapshots the member has begun to send, and how many it has ended."""
    counts = {'started': 0, 'handled': 0}
    for line in member.metrics().splitlines():
        for kind in counts:
            if line.startswith(f'grpc_server_{kind}_total') and 'method="Snapshot"' in line:
                counts[kind] += int(float(line.split()[-1]))
    return counts['started'], counts['handled']


class ShadowTestCase(TestCase):
    """Has one cluster of etcd, whose first member is `etcd`, and one `shadow` with backups."""

    def setUp(self):
        self.random = random.Random(SEED)
        self.etcd_access = []  # The flags with which mainstayctl reaches etcd.

    def create_etcd(self, size=1):
        """Creates the members without starting them, and returns them."""
        self.site = self.enterContext(BackupCluster(size))
        self.backup_flags = self.site.flags
        self.site.flags = ['--unsafe-no-fsync', '--bcrypt-cost=4']
        if size > 1:
            # A long election timeout keeps the leader in place on a loaded machine.
            self.site.flags += ['--election-timeout=3000']
        else:
            # A lone member then starts at once, and grants leases of one second.
            self.site.flags += ['--election-timeout=100', '--heartbeat-interval=20']
        for member in self.site.members:
            member.binary = ETCD
        self.etcd = self.site.members[0]
        return self.site.members

    def start_etcd(self, *flags, size=1):
        """Starts a cluster that has one key, and returns its members."""
        members = self.create_etcd(size)
        self.site.flags += flags
        start_together(members)
        self.etcd.put({'old': 'from before the shadow'})
        return members

    def leader(self):
        """Returns the leader among the running members."""

        def find():
            return next((m for m in self.site.members if m.is_running() and m.is_leader()), None)

        return wait_until(find, self.site.logs)

    def create_shadow(self, *flags, urls=None):
        """Creates a shadow that compares hashes every second. By default it knows all members."""
        urls = urls or [client_url(member) for member in self.site.members]
        periods = '--compact-hash-check-time=250ms', '--corrupt-check-time=1s'
        self.shadow = Shadow(self.site, urls, *self.backup_flags, *periods, *flags)
        return self.shadow

    def start_shadow(self, *flags, urls=None):
        """Starts a shadow, and waits for its first comparison."""
        self.create_shadow(*flags, urls=urls).start()
        self.shadow.wait_for_state('equal')

    def create_link(self, member=None):
        """Returns a Link to the member, which is `etcd` by default."""
        return self.site.close_later(Link((member or self.etcd).port))

    def wait_until_current(self):
        """Waits until a linearizable read succeeds on the shadow."""

        def reads():
            self.assertTrue(self.shadow.is_running(), self.shadow.log_tail())
            return self.shadow.try_ctl('get', 'any').returncode == 0

        wait_until(reads, lambda: f'{self.shadow.verdict()}{self.shadow.log_tail()}', interval=0.1)

    def expect_same_keys(self):
        """Compares the keys without the shadow's own verdict. Writers may keep running."""
        at = f'--rev={revision(self.etcd)}'
        self.wait_until_current()
        self.assertEqual(key_values(self.shadow, at), key_values(self.etcd, at, *self.etcd_access))

    def expect_equal(self, meanwhile=lambda: None):
        """Compares the keys, and waits until the shadow has found etcd's current revision equal."""

        def compared():
            verdict = self.shadow.verdict()
            self.assertNotEqual(verdict['state'], 'different', verdict)
            if verdict['state'] == 'equal' and verdict['last_equal_revision'] >= goal:
                return True
            meanwhile()
            return False

        self.expect_same_keys()
        goal = revision(self.etcd)
        wait_until(compared, self.shadow.log_tail, interval=0.2)

    def compact_both(self):
        """Compacts etcd, and waits until the shadow has followed."""

        def has_followed():
            return 'compacted' in self.shadow.try_ctl('get', 'any', f'--rev={before}').stderr

        before = revision(self.etcd)
        self.wait_until_current()
        compact(self.etcd)
        wait_until(has_followed, self.shadow.log_tail, interval=0.1)

    def expect_same_lineage(self):
        self.assertNotIn(NEW_LINEAGE, self.shadow.log())
        self.assertLessEqual(len(self.site.lineages()), 1, self.shadow.log())

    def wait_until_archived(self):
        """Waits until the backups hold etcd's current revision, and returns that revision."""

        def archived():
            has_backup = self.shadow.metric('mainstay_backup_revision') > 0
            return has_backup and self.shadow.metric('mainstay_backup_log_revision') >= goal

        goal = revision(self.etcd)
        self.wait_until_current()
        wait_until(archived, self.shadow.log_tail, interval=0.05)
        return goal

    def restore_etcd(self, member, snapshot, *flags):
        """Replaces the member's data with a snapshot file by etcd's own tool, and starts it."""
        member.kill()
        if member.dir.exists():
            shutil.rmtree(member.dir)
        restore = ETCD.with_name('etcdutl'), 'snapshot', 'restore', snapshot
        check_output(*restore, *member.identity_flags(), *flags)
        member.binary = ETCD
        member.start()

    def restore_backups_into_etcd(self, *flags):
        """Returns a new, running etcd that has the data of the shadow's backups."""
        cluster = self.cluster(1, *self.site.flags)
        snapshot = cluster.work / 'unpacked.db'
        self.site.utl('snapshot', 'unpack', self.site.url, snapshot, *flags)
        self.restore_etcd(cluster.members[0], snapshot)
        return cluster.members[0]
