"""The rows of the part `interfaces` that call the API directly, with a client of clients.py.

Each function yields pairs of a feature and its processor time. It raises if a response shows that
the work was not done.
"""

import functools

from .inputs import SCRATCH, under

CALLS = 100  # How often a short call is repeated.
PAGE_KEYS = 700
DESCENDING, BY_MODIFICATION, BY_VALUE = 2, 3, 4  # The values of enums in proto/.
CREATED, READ_WRITE = 1, 2
# The flags of the load generator, by the name of the row.
CONCURRENT = {
    'concurrent gets': {'work': 'get-listed'},
    'concurrent puts': {'work': 'put'},
    'concurrent transactions': {'work': 'txn'},
    'concurrent events for 30 watchers': {'work': 'watch', 'watchers': 30, 'streams': 1},
}
CONCURRENT_RENEWALS = {'concurrent lease renewals': {'work': 'lease-keepalive'}}


def expect(actual, expected):
    assert actual == expected, f'a response has {actual} instead of {expected}'


def has(client, method, request, field):
    assert client.call(method, request).get(field), f'the response to {method} has no {field}'


def get(site, client, **options):
    assert client.call('Range', {'key': site.any_key(), **options})['kvs'][0]['value']


def scan(site, client, expected, **options):
    expect(len(client.call('Range', under(site.input.prefix) | options)['kvs']), expected)


def plain_reads(site, client):
    yield 'get', site.time(lambda: get(site, client), CALLS)
    yield 'list', site.time_scan(lambda: scan(site, client, len(site.keys)))


def reads(site, client):
    everything, total = under(site.input.prefix), len(site.keys)

    def count():
        expect(int(client.call('Range', everything | {'count_only': True})['count']), total)

    def pages():
        for start in range(0, total, PAGE_KEYS):
            scan(site, client, min(PAGE_KEYS, total - start), key=site.keys[start], limit=PAGE_KEYS)

    yield from plain_reads(site, client)
    yield 'serializable get', site.time(lambda: get(site, client, serializable=True), CALLS)
    yield 'count', site.time(count, 10)
    yield 'list in pages', site.time_scan(pages)
    newest = {'sort_target': BY_MODIFICATION, 'sort_order': DESCENDING, 'limit': 3}
    for name, expected, options in (
        ('list of the keys', total, {'keys_only': True}),
        ('list by value', total, {'sort_target': BY_VALUE}),
        ('list of the newest', 3, newest),
    ):
        yield name, site.time_scan(functools.partial(scan, site, client, expected, **options))
    yield 'watch from the start', site.time_scan(lambda: replay(site, client))
    yield 'hash', site.time_scan(lambda: has(client, 'HashKV', {}, 'hash'))
    yield 'snapshot', site.time_scan(lambda: snapshot(site, client))


def replay(site, client):
    request = under(site.input.prefix) | {'start_revision': 1, 'prev_kv': True}
    missing = site.events
    with type(client)(client.port) as watcher:
        for response in watcher.stream('Watch', {'create_request': request}):
            missing -= len(response.get('events', []))
            if missing <= 0:
                break
    expect(missing, 0)


def snapshot(site, client):
    size = sum(len(response['blob']) for response in client.stream('Snapshot', {}))
    assert size > site.bytes, f'the snapshot has only {size} bytes'


def streamed_list(site, client):
    def read():
        responses = client.stream('RangeStream', under(site.input.prefix))
        listed = sum(len(each['range_response'].get('kvs', [])) for each in responses)
        expect(listed, len(site.keys))

    yield 'streamed list', site.time_scan(read)


def writes(site, client):
    key = SCRATCH + b'one'

    def put():
        has(client, 'Put', {'key': key, 'value': site.value(), 'prev_kv': True}, 'prev_kv')

    def create_and_delete():
        request = {
            'compare': [{'key': key + b'+', 'target': CREATED, 'create_revision': 0}],
            'success': [{'request_put': {'key': key + b'+', 'value': site.value()}}],
        }
        has(client, 'Txn', request, 'succeeded')
        has(client, 'DeleteRange', {'key': key + b'+'}, 'deleted')

    client.call('Put', {'key': key, 'value': site.value()})
    yield 'put', site.time(put, CALLS)
    yield 'create if absent, delete', site.time(create_and_delete, CALLS / 2)


def leases(site, client):
    def life():
        lease = {'ID': client.call('LeaseGrant', {'TTL': 900})['ID']}
        has(client, 'LeaseTimeToLive', lease, 'grantedTTL')
        client.call('LeaseRevoke', lease)

    def lock():
        key = client.call('Lock', {'name': SCRATCH + b'lock', 'lease': lease})['key']
        client.call('Unlock', {'key': key})

    def elect():
        election = {'name': SCRATCH + b'election'}
        won = client.call('Campaign', election | {'lease': lease, 'value': b'first'})['leader']
        client.call('Proclaim', {'leader': won, 'value': site.value()})
        assert len(client.call('Leader', election)['kv']['value']) >= site.input.value_bytes
        client.call('Resign', {'leader': won})

    yield 'lease grant, time to live, revoke', site.time(life, CALLS / 2)
    lease = client.call('LeaseGrant', {'TTL': 900})['ID']
    yield 'lease list', site.time(lambda: has(client, 'LeaseLeases', {}, 'leases'), CALLS)
    yield 'lock, unlock', site.time(lock, CALLS / 2)
    yield 'election', site.time(elect, CALLS / 4)
    client.call('LeaseRevoke', {'ID': lease})


def renewals(site, client):
    lease = {'ID': client.call('LeaseGrant', {'TTL': 900})['ID']}
    yield 'lease renewal', site.time(lambda: has(client, 'LeaseKeepAlive', lease, 'TTL'), CALLS)


def administration(site, client):
    def access():
        permission = under(site.input.prefix) | {'permType': READ_WRITE}
        client.call('RoleAdd', {'name': 'editor'})
        client.call('RoleGrantPermission', {'name': 'editor', 'perm': permission})
        has(client, 'RoleGet', {'role': 'editor'}, 'perm')
        client.call('UserAdd', {'name': 'ada', 'options': {'no_password': True}})
        client.call('UserGrantRole', {'user': 'ada', 'role': 'editor'})
        has(client, 'UserGet', {'name': 'ada'}, 'roles')
        client.call('UserDelete', {'name': 'ada'})
        client.call('RoleDelete', {'role': 'editor'})

    def learner():
        added = client.call('MemberAdd', {'peerURLs': [site.unused_url()], 'isLearner': True})
        member = {'ID': added['member']['ID']}
        client.call('MemberUpdate', member | {'peerURLs': [site.unused_url()]})
        expect(len(client.call('MemberRemove', member)['members']), 1)

    yield 'status', site.time(lambda: has(client, 'Status', {}, 'dbSize'), CALLS)
    yield 'alarm list', site.time(lambda: has(client, 'Alarm', {}, 'header'), CALLS)
    yield 'member list', site.time(lambda: has(client, 'MemberList', {}, 'members'), CALLS)
    yield 'member add, update, remove', site.time(learner, 5)
    yield 'users and roles', site.time(access, CALLS / 10)


def bulk_writes(site, client):
    """The compaction removes the history that reads() needs."""
    prefix, lease = SCRATCH + b'batch/', client.call('LeaseGrant', {'TTL': 900})['ID']
    transactions, count = site.batch(prefix, lease)

    def fill():
        for transaction in transactions:
            expect(len(client.call('Txn', transaction)['responses']), len(transaction['success']))

    def keys_of_lease():
        expect(len(client.call('LeaseTimeToLive', {'ID': lease, 'keys': True})['keys']), count)

    def delete():
        response = client.call('DeleteRange', under(prefix) | {'prev_kv': True})
        expect(len(response['prev_kvs']), count)

    yield 'transactions of many puts', site.time_settled(fill)
    yield 'keys of a lease', site.time(keys_of_lease, 5)
    yield (
        'revoke of many keys',
        site.time_settled(lambda: client.call('LeaseRevoke', {'ID': lease})),
    )
    expect(site.count(prefix), 0)
    site.write_batch(prefix)
    yield 'delete of many keys', site.time_settled(delete)
    compaction = {'revision': site.revision(), 'physical': True}
    yield 'compaction', site.time_settled(lambda: client.call('Compact', compaction))
    site.expect_compacted()
    yield 'defragmentation', site.time_settled(lambda: client.call('Defragment', {}))


def login(site, client, user, password):
    request = {'name': user, 'password': password}
    yield 'login', site.time(lambda: has(client, 'Authenticate', request, 'token'), 2)


def concurrent_calls(site, client, loads=CONCURRENT):
    """Runs the load generator, which fails if a request does or an event is missing.

    The time is that of one request, or of one event.
    """
    common = {
        'port': client.port,
        'pid': ','.join(str(daemon.process.pid) for daemon in site.meter.daemons),
        'seconds': site.candidate.seconds(0.25),
        'connections': 3,
        'streams': site.candidate.count(32),
        'prefix': f'{SCRATCH.decode()}load/',
        'keys': 300,
        'value_bytes': site.input.value_bytes,
        'noise': 1,
    }
    for name, flags in loads.items():
        if flags['work'] == 'get-listed':
            flags = flags | {'prefix': site.input.subset.decode()}
        yield name, site.server.load(**common | flags)['cluster_cpu_us'] / 1000
        site.settle()


def pages(site, gateway):
    def read(path, text):
        assert text in gateway.page(path), f'{path} lacks {text}'

    for path, text in {
        '/metrics': b'\netcd_server_has_leader 1',
        '/health': b'"true"',
        '/livez': b'ok',
        '/readyz': b'ok',
        '/version': b'etcdserver',
    }.items():
        yield path, site.time(functools.partial(read, path, text), 3 * CALLS)
