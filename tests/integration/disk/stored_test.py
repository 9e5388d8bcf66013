"""Tests that this version opens the data directories and backups that releases have written.

Each fixture is from tests/upgrade/write_fixture.py. Its directories `plain` and `encrypted`
have a backup target and the contents that the release reported. `plain` has the data directory too.
"""

import functools
import json
import os
import pathlib
import shutil
import tarfile

from tests.harness import FastTestCase, main
from tests.harness.backups import BackupCluster
from tests.harness.member_state import membership
from tests.harness.stored_data import (
    PASSWORD,
    SOCKET_PEER_FLAGS,
    prefix_quotas,
    read_all,
    with_hashed_values,
)

# The fixtures, with the formats of their data directories. The last has a history index.
FORMATS = {'format4': 4, 'format5': 5, 'format5-index1': 5}


def unpack(fixture, work, *names):
    """Unpacks the named files and directories of a fixture into `work`."""
    with tarfile.open(pathlib.Path(__file__).with_name(f'{fixture}.tar.xz')) as archive:
        for entry in archive:
            if entry.name.startswith(names):
                entry.uid, entry.gid = os.getuid(), os.getgid()
                archive.extract(entry, work)


class StoredTest(FastTestCase):
    maxDiff = None

    def test_the_format_that_this_version_writes_has_a_fixture(self):
        written = (self.member().dir / 'member/member.id').read_text().split()[1]
        self.assertIn(int(written), FORMATS.values())

    def test_a_data_directory_opens_whole_and_takes_writes(self):
        for fixture, number in FORMATS.items():
            with self.subTest(fixture):
                (member,) = self.cluster(1, *SOCKET_PEER_FLAGS).members
                work = member.cluster.work
                unpack(fixture, work, 'plain/data', 'plain/contents.json')
                recorded = json.loads((work / 'plain/contents.json').read_text())
                member.dir = work / 'plain/data'
                self.assertRegex(
                    (member.dir / 'member/member.id').read_text(), f'^format {number} '
                )
                member.start()
                self.assertEqual(read_all(member), recorded['latest'])
                self.assertEqual(membership(member), recorded['members'])
                self.assertEqual(prefix_quotas(member), recorded['quotas'])
                member.put({'/large': 'written by this version'})
                expected = read_all(member)
                member.restart()
                self.assertEqual(read_all(member), expected)

    def check_backups(self, fixture, kind):
        with BackupCluster(1, encrypted=kind == 'encrypted') as cluster:
            stored = cluster.work / kind
            unpack(fixture, cluster.work, f'{kind}/target', f'{kind}/key', f'{kind}/contents.json')
            recorded = json.loads((stored / 'contents.json').read_text())
            shutil.copytree(stored / 'target', cluster.target, dirs_exist_ok=True)
            if kind == 'encrypted':
                shutil.copy(stored / 'key', cluster.key_file)
            with cluster.restored('--backup', cluster.backups()[-1]) as restored:
                self.assertEqual(read_all(restored), recorded['in_backup'])
            with cluster.restored('--at', 'latest') as restored:
                self.assertEqual(read_all(restored), recorded['latest'])
                self.assertEqual(prefix_quotas(restored), recorded['quotas'])

    def test_backups_and_their_archived_wal_are_restored_whole(self):
        for fixture in FORMATS:
            for kind in 'plain', 'encrypted':
                with self.subTest(fixture, kind=kind):
                    self.check_backups(fixture, kind)

    def test_a_stored_index_shows_each_revision_without_the_archived_wal(self):
        (member,) = self.cluster(1, *SOCKET_PEER_FLAGS).members
        stored = member.cluster.work / 'plain'
        unpack('format5-index1', stored.parent, 'plain')
        recorded = json.loads((stored / 'contents.json').read_text())
        revisions = recorded['latest']['revisions']
        for segment in stored.glob('target/*/log/*'):
            segment.write_bytes(b'damaged')
        member.dir = stored / 'data'
        member.start()
        ask = functools.partial(member.ctl, f'--user=root:{PASSWORD}')
        ask('compaction', len(revisions))
        archived = range(len(recorded['in_backup']['revisions']), len(revisions))
        self.assertGreater(len(archived), 3)
        for at in archived:
            flags = f'--at={at}', f'--from=file://{stored}/target', '--write-out=json'
            kvs = json.loads(ask('get', '--prefix', '', *flags))['kvs']
            # The gateway, which has recorded the keys, writes numbers as strings.
            as_text = [{name: str(field) for name, field in kv.items()} for kv in kvs]
            self.assertEqual(with_hashed_values(as_text), revisions[str(at)])


if __name__ == '__main__':
    main()
