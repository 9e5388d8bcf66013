"""Builds a member state that uses every kind of data, and describes it for comparison.

The migration tests check that this state is identical before and after a member switches between
etcd and Mainstay.
"""

import hashlib
import json
import os
import shutil

from .cluster import encode
from .process import ROOT, wait_until

LEASE = 4660
# With this flag, etcd commits to its bbolt database only once an hour, so its newest writes are
# only in the WAL.
LAZY_DATABASE = '--backend-batch-interval=1h'


def cluster_version(member):
    return member.version()['etcdcluster'][:3]


def write_history(member, *flags):
    """Starts the member and writes keys, a lease, users, a learner and an alarm.

    Leaves the member running.

    With etcd, the data then lies in three places: a Raft snapshot, later entries in the database,
    and the newest entries only in the WAL.
    """
    member.start('--snapshot-count=10', '--bcrypt-cost=4', '--strict-reconfig-check=false', *flags)
    wait_until(
        lambda: member.version().get('storage') != 'unknown' and cluster_version(member) != 'not',
        member.log,
    )
    learner = {'peerURLs': ['http://127.0.0.1:1'], 'isLearner': True}
    removed = member.call('cluster/member/add', learner)['member']['ID']
    member.call('cluster/member/remove', {'ID': removed})
    for turn in range(3):
        member.put({f'key{i}': f'value{turn}' for i in range(4)})
    member.call('kv/compaction', {'revision': 7, 'physical': True})
    member.call('kv/deleterange', {'key': encode('key1'), 'range_end': encode('key3')})
    member.call('auth/role/add', {'name': 'reader'})
    member.call('auth/role/grant', {'name': 'reader', 'perm': {'key': encode('key0')}})
    member.call('auth/user/add', {'name': 'root', 'password': 'secret'})
    member.call('auth/user/grant', {'user': 'root', 'role': 'root'})
    member.call('lease/grant', {'ID': LEASE, 'TTL': 100000})
    added = member.call('cluster/member/add', {**learner, 'peerURLs': ['http://127.0.0.1:2']})
    learner_id = added['member']['ID']
    member.call('auth/enable', {})
    member.restart(LAZY_DATABASE, *flags)
    member.log_in()
    member.call('kv/put', {'key': encode('leased'), 'value': encode('x'), 'lease': LEASE})
    member.put({'key0': 'only in the log', 'large': 'v' * 5000})
    member.call(
        'maintenance/alarm', {'action': 'ACTIVATE', 'alarm': 'NOSPACE', 'memberID': learner_id}
    )


def unpack_etcd_member(cluster, version):
    """Gives the cluster's first member a data directory that this etcd version wrote.

    Returns its describe() result.
    """
    shutil.unpack_archive(ROOT / f'tests/integration/disk/etcd-{version}.tar.gz', cluster.work)
    for path in cluster.work.rglob('*'):
        shutil.chown(path, cluster.work.stat().st_uid)
    return json.loads((cluster.work / 'state.json').read_text())


def revision(member):
    return int(member.call('kv/range', {'key': encode('any')})['header']['revision'])


def hashes(member, last):
    """Returns HashKV at each revision after the compacted one, up to `last`.

    The compacted revision is skipped because its hash depends on whether this process ran the
    compaction.
    """
    compacted = int(member.call('maintenance/hashkv', {})['compact_revision'])
    return [
        [at, member.call('maintenance/hashkv', {'revision': at})['hash']]
        for at in range(max(compacted, 0) + 1, last + 1)
    ]


def membership(member):
    response = member.call('cluster/member/list', {})
    members = [
        [each['ID'], each.get('name'), each['peerURLs'], each.get('isLearner')]
        for each in response['members']
    ]
    return [response['header']['cluster_id'], response['header']['member_id'], sorted(members)]


def describe(member):
    """Returns a comparable summary of a member whose data was written by write_history()."""
    member.log_in()
    lease = member.call('lease/timetolive', {'ID': LEASE, 'keys': True})
    return {
        'contents': member.contents(),
        'hashes': hashes(member, revision(member)),
        'members': membership(member),
        'lease': [lease['grantedTTL'], lease['keys']],
        'alarms': member.call('maintenance/alarm', {}).get('alarms'),
        'auth': member.call('auth/status', {})['authRevision'],
        'role': member.call('auth/role/get', {'role': 'reader'})['perm'],
    }


def disarm(member):
    for alarm in member.call('maintenance/alarm', {})['alarms']:
        member.call('maintenance/alarm', {'action': 'DEACTIVATE', **alarm})


def files(directory):
    """Maps each path below the directory to the SHA-256 of its content, or to False for a
    subdirectory.
    """

    def digest(path):
        return path.is_file() and hashlib.sha256(path.read_bytes()).hexdigest()

    return {os.path.relpath(path, directory): digest(path) for path in directory.rglob('*')}


def crc32c_update(register, data):
    """Feeds bytes into a raw CRC-32C register.

    The standard checksum starts from 0xFFFFFFFF and inverts the result.
    """
    for byte in data:
        register ^= byte
        for _ in range(8):
            register = register >> 1 ^ 0x82F63B78 * (register & 1)
    return register


def set_format(directory, number):
    """Writes the format `number` into each member.id below `directory`. Returns the former one."""
    for path in directory.rglob('member.id'):
        _, former, identity = path.read_text().split(' crc ')[0].split(' ', 2)
        line = f'format {number} {identity}'
        checksum = crc32c_update(0xFFFFFFFF, line.encode()) ^ 0xFFFFFFFF
        path.write_text(f'{line} crc {checksum:08x}\n')
    return int(former)
