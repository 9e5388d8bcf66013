"""What must be the same before and after a member changes between etcd and Mainstay, and a history that has some of each."""
import hashlib
import json
import os

from members import encode, until

LEASE = 4660
# With this flag etcd leaves its newest writes in the log alone.
LAZY_DATABASE = '--backend-batch-interval=1h'


def log_in(member):
    member.headers = {}
    member.headers = {'Authorization': member.call('auth/authenticate', {'name': 'root', 'password': 'secret'})['token']}


def cluster_version(member):
    return member.version()['etcdcluster'][:3]


def write_history(member, *flags):
    """Leaves etcd running with a snapshot, entries behind it in the database, and more in the log alone."""
    member.start('--snapshot-count=10', '--bcrypt-cost=4', '--strict-reconfig-check=false', *flags)
    until(lambda: member.version().get('storage') != 'unknown' and cluster_version(member) != 'not', member.log)
    learner = {'peerURLs': ['http://127.0.0.1:1'], 'isLearner': True}
    member.call('cluster/member/remove', {'ID': member.call('cluster/member/add', learner)['member']['ID']})
    for turn in range(3):
        member.put({f'key{i}': f'value{turn}' for i in range(4)})
    member.call('kv/compaction', {'revision': 7, 'physical': True})
    member.call('kv/deleterange', {'key': encode('key1'), 'range_end': encode('key3')})
    member.call('auth/role/add', {'name': 'reader'})
    member.call('auth/role/grant', {'name': 'reader', 'perm': {'key': encode('key0')}})
    member.call('auth/user/add', {'name': 'root', 'password': 'secret'})
    member.call('auth/user/grant', {'user': 'root', 'role': 'root'})
    member.call('lease/grant', {'ID': LEASE, 'TTL': 100000})
    learner = member.call('cluster/member/add', {**learner, 'peerURLs': ['http://127.0.0.1:2']})['member']['ID']
    member.call('auth/enable', {})
    member.stop()
    member.start(LAZY_DATABASE, *flags)
    log_in(member)
    member.call('kv/put', {'key': encode('leased'), 'value': encode('x'), 'lease': LEASE})
    member.put({'key0': 'only in the log', 'large': 'v' * 5000})
    member.call('maintenance/alarm', {'action': 'ACTIVATE', 'alarm': 'NOSPACE', 'memberID': learner})


def revision(member):
    return int(member.call('kv/range', {'key': encode('any')})['header']['revision'])


def hashes(member, last):
    """HashKV at each revision behind the compacted one. At that one the answer depends on whether the process ran the compaction."""
    compacted = int(member.call('maintenance/hashkv', {})['compact_revision'])
    return [[at, member.call('maintenance/hashkv', {'revision': at})['hash']] for at in range(max(compacted, 0) + 1, last + 1)]


def membership(member):
    answer = member.call('cluster/member/list', {})
    return [answer['header']['cluster_id'], answer['header']['member_id'],
            sorted([m['ID'], m.get('name'), m['peerURLs'], m.get('isLearner')] for m in answer['members'])]


def describe(member):
    """The state of a member that has the history above."""
    log_in(member)
    lease = member.call('lease/timetolive', {'ID': LEASE, 'keys': True})
    return {'contents': member.contents(), 'hashes': hashes(member, revision(member)), 'members': membership(member),
            'lease': [lease['grantedTTL'], lease['keys']], 'alarms': member.call('maintenance/alarm', {}).get('alarms'),
            'auth': member.call('auth/status', {})['authRevision'], 'role': member.call('auth/role/get', {'role': 'reader'})['perm']}


def disarm(member):
    for alarm in member.call('maintenance/alarm', {})['alarms']:
        member.call('maintenance/alarm', {'action': 'DEACTIVATE', **alarm})


def files(folder):
    return {os.path.relpath(path, folder): path.is_file() and hashlib.sha256(path.read_bytes()).hexdigest() for path in folder.rglob('*')}


def logged(member, message):
    return next(json.loads(line) for line in member.log().splitlines() if f'"msg":"{message}"' in line)
