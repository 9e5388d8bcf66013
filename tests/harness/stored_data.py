"""Writes data that uses every part of the store, and reads all of it back for a comparison.

The data is written and read through etcd's API, which every version of Mainstay has.
"""

import hashlib
import json

from .cluster import ALL_KEYS, encode
from .member_state import revision

PASSWORD = 'secret'
# Long enough to outlast any stored copy of the data.
LEASE_TTL_S = 4_000_000_000
# This value is compressed in the WAL and in the value log, where its next version is a delta.
LARGE = ''.join(f'line {n}\n' for n in range(2000))
# Gives the member m1 a peer URL that is no network address. A stored directory then does not lead
# to a port that another test uses.
SOCKET_PEER_FLAGS = (
    '--initial-advertise-peer-urls=unix://m1:2380',
    '--initial-cluster=m1=unix://m1:2380',
)


def write_first_half(member):
    """Writes keys with a compacted and a retained history, leases, users and roles."""
    for turn in range(3):
        member.put({f'/app/{i}': f'value {turn}' for i in range(3)})
    member.call('kv/compaction', {'revision': 6, 'physical': True})
    member.put({'/large': LARGE, '/empty': '', '/zero\0byte/\u00e9': '\0\u00e9'})
    member.call('kv/deleterange', {'key': encode('/app/1'), 'range_end': encode('/app/3')})
    for lease in 1, 2, 3:
        member.call('lease/grant', {'ID': lease, 'TTL': LEASE_TTL_S + lease})
    _add_user(member, 'reader', 'READ')
    # A put comes last, so that the revision tells whether a backup has all of this.
    for lease in 1, 2:
        member.call('kv/put', {'key': encode(f'/leased/{lease}'), 'lease': lease})


def write_second_half(member):
    """Changes each kind of data that write_first_half() wrote, and enables authentication.

    Leaves the member logged in as root.
    """
    _add_user(member, 'writer', 'READWRITE')
    member.enable_auth(PASSWORD)
    member.log_in(PASSWORD)
    member.call('lease/revoke', {'ID': 2})
    member.call('lease/grant', {'ID': 4, 'TTL': LEASE_TTL_S})
    changes = [
        {'request_put': {'key': encode('/app/1'), 'value': encode('created again'), 'lease': 4}},
        {'request_delete_range': {'key': encode('/empty')}},
    ]
    member.call('kv/txn', {'success': changes})
    member.put({'/large': LARGE + 'one more line\n', '/app/0': 'the last write'})


def _add_user(member, name, permission):
    keys = {'permType': permission, 'key': encode('/app/'), 'range_end': encode('/app0')}
    member.call('auth/role/add', {'name': f'app-{name}'})
    member.call('auth/role/grant', {'name': f'app-{name}', 'perm': keys})
    member.call('auth/user/add', {'name': name, 'password': PASSWORD})
    member.call('auth/user/grant', {'user': name, 'role': f'app-{name}'})


def read_all(member):
    """Returns the member's keys at every revision, its leases, users and roles as JSON values.

    With authentication, it checks each user's password, and leaves the member logged in as root.
    """
    member.headers = {}
    has_auth = member.post('kv/range', ALL_KEYS)[0] != 200
    if has_auth:
        member.log_in(PASSWORD)
    users = member.call('auth/user/list', {}).get('users', [])
    roles = member.call('auth/role/list', {}).get('roles', [])
    leases = [lease['ID'] for lease in member.call('lease/leases', {}).get('leases', [])]
    for user in users if has_auth else []:
        member.call('auth/authenticate', {'name': user, 'password': PASSWORD})
    return {
        'authentication': has_auth,
        'revisions': {str(at): _keys_at(member, at) for at in range(1, revision(member) + 1)},
        'leases': {lease: _lease(member, lease) for lease in leases},
        'users': {user: member.call('auth/user/get', {'name': user})['roles'] for user in users},
        'roles': {role: member.call('auth/role/get', {'role': role})['perm'] for role in roles},
    }


def _keys_at(member, at):
    """Returns all keys of a revision with their metadata, or the error if it is compacted."""
    status, body = member.post('kv/range', ALL_KEYS | {'revision': at})
    response = json.loads(body)
    if status != 200:
        assert 'has been compacted' in body, body
        return 'compacted'
    return with_hashed_values(response.get('kvs', []))


def with_hashed_values(kvs):
    """Returns the key-values of a JSON response with a short hash in place of each value."""
    return [
        kv | {'value': hashlib.sha256(kv.get('value', '').encode()).hexdigest()[:16]} for kv in kvs
    ]


def _lease(member, lease):
    response = member.call('lease/timetolive', {'ID': lease, 'keys': True})
    return {'ttl': response['grantedTTL'], 'keys': sorted(response.get('keys', []))}


def prefix_quotas(member):
    """Returns the limit on the number of keys for each pattern. The member has authentication."""
    listed = json.loads(member.ctl(f'--user=root:{PASSWORD}', 'quota', 'list', '-w', 'json'))
    return {entry['quota']['pattern']: entry['quota']['keys'] for entry in listed['quotas']}


def write_with_backups(cluster, member):
    """Writes both halves to the only member of a BackupCluster, which must be running.

    The target gets a full backup of the first half, and the second half as archived WAL. The store
    is flushed between the halves. Returns what read_all() returned after each half.
    """
    write_first_half(member)
    member.restart('--backup-every=1s')
    cluster.wait_for_backup(member)
    first = read_all(member)
    member.restart()
    write_second_half(member)
    cluster.wait_until_archived(member)
    return first, read_all(member)
