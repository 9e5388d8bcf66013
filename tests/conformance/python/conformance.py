#!/usr/bin/env python3
"""Usage: conformance.py HOST:PORT

Tests typical uses of etcd from Python, through the etcd3 client and through the JSON gateway. Every
expectation must also hold for etcd 3.7, so run a new check against etcd first.
"""

import base64
import json
import sys
import threading
import urllib.error
import urllib.request

import etcd3

failed = 0


def check(what, got, wanted):
    global failed
    if got == wanted:
        print('ok:', what)
    else:
        failed += 1
        print(f'FAILED: {what}: got {got!r}, wanted {wanted!r}')


def keys(pairs):
    return [meta.key.decode() for _, meta in pairs]


def key_value(client):
    client.delete_prefix('py/')
    client.put('py/a', '1')
    value, meta = client.get('py/a')
    check('get: value', value, b'1')
    check('get: version', meta.version, 1)
    check('get of nothing', client.get('py/none'), (None, None))
    check('prev_kv of a put', client.put('py/a', '2', prev_kv=True).prev_kv.value, b'1')
    for name in 'cbd':
        client.put('py/' + name, name)
    check(
        'prefix, ascending',
        keys(client.get_prefix('py/', sort_order='ascend', sort_target='key')),
        ['py/a', 'py/b', 'py/c', 'py/d'],
    )
    check(
        'prefix, descending',
        keys(client.get_prefix('py/', sort_order='descend', sort_target='key')),
        ['py/d', 'py/c', 'py/b', 'py/a'],
    )
    check('range', keys(client.get_range('py/b', 'py/d')), ['py/b', 'py/c'])
    check('keys only', [v for v, _ in client.get_prefix('py/', keys_only=True)], [b''] * 4)
    check('delete', client.delete('py/d'), True)
    check('delete of nothing', client.delete('py/d'), False)
    check('delete by prefix', client.delete_prefix('py/').deleted, 3)
    client.put(b'py/\x00\xff', b'\x00\xfe')
    check('binary keys and values', client.get(b'py/\x00\xff')[0], b'\x00\xfe')


def transactions(client):
    client.put('py/t', '1')
    txn = client.transactions
    ok, answers = client.transaction(
        compare=[txn.value('py/t') == '1', txn.version('py/t') > 0, txn.create('py/none') == 0],
        success=[txn.put('py/t', '2'), txn.get('py/t')],
        failure=[txn.delete('py/t')],
    )
    check('txn taken: succeeded', ok, True)
    check('txn taken: value', answers[1][0][0], b'2')
    ok, answers = client.transaction(
        compare=[txn.value('py/t') == '1'],
        success=[txn.put('py/t', '3')],
        failure=[txn.get('py/t')],
    )
    check('txn not taken: succeeded', ok, False)
    check('txn not taken: value', answers[0][0][0], b'2')
    check('replace of the current value', client.replace('py/t', '2', '4'), True)
    check('replace of an old value', client.replace('py/t', '2', '5'), False)
    check('value after the replacements', client.get('py/t')[0], b'4')
    check('put if absent, of an existing key', client.put_if_not_exists('py/t', '6'), False)
    check('put if absent, of a new key', client.put_if_not_exists('py/u', '6'), True)


def collect(client, count, **options):
    """Returns the first `count` events of a watch that starts at a past revision."""
    done, events = threading.Event(), []

    def take(response):
        events.extend(getattr(response, 'events', []))
        if len(events) >= count or isinstance(response, Exception):
            done.set()

    watch = client.add_watch_callback('py/w', take, range_end='py/x', **options)
    done.wait(20)
    client.cancel_watch(watch)
    return events[:count]


def watches(client):
    first = client.put('py/w1', '1').header.revision
    client.put('py/w1', '2')
    client.put('py/w2', '3')
    client.delete('py/w1')
    events = collect(client, 4, start_revision=first)
    check(
        'history of a watch',
        [(type(e).__name__, e.key, e.value) for e in events],
        [
            ('PutEvent', b'py/w1', b'1'),
            ('PutEvent', b'py/w1', b'2'),
            ('PutEvent', b'py/w2', b'3'),
            ('DeleteEvent', b'py/w1', b''),
        ],
    )
    events = collect(client, 2, start_revision=first + 1, prev_kv=True)
    check('prev_kv of events', [e.prev_value for e in events], [b'1', b''])
    live, cancel = client.watch('py/live')
    threading.Thread(target=lambda: client.put('py/live', 'now')).start()
    check('a live event', next(live).value, b'now')
    cancel()
    # The client raises an exception if the start revision of a watch has been compacted.
    newest = client.put('py/w3', 'x').header.revision
    client.compact(newest)
    iterator, cancel = client.watch('py/w1', start_revision=first)
    try:
        check('watch of what is compacted', repr(next(iterator)), 'an error')
    except etcd3.exceptions.RevisionCompactedError as e:
        check('watch of what is compacted', e.compacted_revision, newest)


def leases(client):
    lease = client.lease(60)
    client.put('py/l', '1', lease=lease)
    info = client.get_lease_info(lease.id)
    check('time to live: granted', info.grantedTTL, 60)
    check(f'time to live: the remaining {info.TTL} s are in range', 0 < info.TTL <= 60, True)
    check('time to live: keys', list(info.keys), [b'py/l'])
    check('keep-alive', [r.TTL for r in lease.refresh()], [60])
    lease.revoke()
    check('revoked with its key', client.get('py/l'), (None, None))
    short = client.lease(2)
    client.put('py/s', '1', lease=short)
    events, cancel = client.watch('py/s')
    check('expires with its key', type(next(events)).__name__, 'DeleteEvent')
    cancel()


def maintenance(client):
    status = client.status()
    check('status: version', status.version, '3.7.4')
    check('status: there is a leader', status.leader is not None, True)
    check('status: the term is positive', status.raft_term > 0, True)
    check('members', len(list(client.members)), 1)
    check('alarms', list(client.list_alarms()), [])
    check('hash', client.hash() == client.hash(), True)
    client.defragment()


def gateway(endpoint):
    def call(path, body):
        request = urllib.request.Request(
            f'http://{endpoint}{path}',
            json.dumps(body).encode(),
            {'Content-Type': 'application/json'},
        )
        try:
            with urllib.request.urlopen(request, timeout=10) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as e:
            return e.code, json.load(e)

    def b64(text):
        return base64.b64encode(text.encode()).decode()

    status, put = call('/v3/kv/put', {'key': b64('py/g'), 'value': b64('1')})
    check('gateway: put: status', status, 200)
    check('gateway: int64 are strings', type(put['header']['revision']), str)
    status, got = call('/v3/kv/range', {'key': b64('py/g')})
    check('gateway: range: status', status, 200)
    check('gateway: range: value', got['kvs'][0]['value'], b64('1'))
    check('gateway: range: count', got['count'], '1')
    status, error = call('/v3/kv/range', {})
    check('gateway: empty key: status', status, 400)
    check('gateway: empty key: code', error['code'], 3)
    check('gateway: empty key: message', error['message'], 'etcdserver: key is not provided')
    status, txn = call(
        '/v3/kv/txn',
        {
            'compare': [{'target': 'VALUE', 'key': b64('py/g'), 'value': b64('1')}],
            'success': [{'requestDeleteRange': {'key': b64('py/g')}}],
        },
    )
    check('gateway: txn: status', status, 200)
    check('gateway: txn: succeeded', txn['succeeded'], True)
    check('gateway: txn: deleted', txn['responses'][0]['response_delete_range']['deleted'], '1')
    status, lease = call('/v3/lease/grant', {'TTL': 60})
    check('gateway: lease: status', status, 200)
    check('gateway: lease: TTL', lease['TTL'], '60')


def main():
    host, port = sys.argv[1].rsplit(':', 1)
    client = etcd3.client(host=host, port=int(port), timeout=20)
    key_value(client)
    transactions(client)
    watches(client)
    leases(client)
    maintenance(client)
    gateway(sys.argv[1])
    client.delete_prefix('py/')
    print('FAILED' if failed else 'passed')
    sys.exit(1 if failed else 0)


main()
