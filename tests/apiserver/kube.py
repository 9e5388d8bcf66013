"""Tests an etcd-compatible server end to end under a real kube-apiserver.

Usage: kube.py --apiserver-dir DIR --etcd http://127.0.0.1:PORT --work DIR [--port N] [--scale F]

The apiserver directory contains the kube-apiserver binary. --scale 0.1 creates a tenth of the
objects, for a quick run. The script prints one line per check and exits with status 1 when a check
fails.
"""

import argparse
import concurrent.futures
import contextlib
import json
import time
import urllib.parse

from tests.harness import encode, wait_until
from tests.harness.apiserver import ApiServer, check, config_map
from tests.harness.cluster import http_request

ALL_MAPS = '/api/v1/configmaps'
FIRST_MAPS = '/api/v1/namespaces/ns-0/configmaps'
WIDGETS = '/apis/example.org/v1/namespaces/ns-1/widgets'
LEASES = '/apis/coordination.k8s.io/v1/namespaces/ns-2/leases'
EVENTS = '/api/v1/namespaces/ns-3/events'
EVENT_TTL_S = 10


def parallel(work, items):
    """Returns the list of work(item) for all items, which 16 threads compute.

    Raises the first exception.
    """
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        return list(pool.map(work, items))


def has_each_map_once(items, maps):
    names = [item['metadata']['name'] for item in items]
    found = [name for name in names if name.startswith('map-')]
    return sorted(found) == sorted(f'map-{i}' for i in range(maps))


def create_maps(api, namespaces, maps):
    def create_namespace(i):
        api.request('POST', '/api/v1/namespaces', {'metadata': {'name': f'ns-{i}'}})

    def create_map(i):
        path = f'/api/v1/namespaces/ns-{i % namespaces}/configmaps'
        api.request('POST', path, config_map(f'map-{i}', 'x' * 200))

    parallel(create_namespace, range(namespaces))
    parallel(create_map, range(maps))


def paging(api, maps):
    items, totals, token = [], set(), ''
    while token is not None:
        page = api.request('GET', ALL_MAPS, query={'limit': 500, 'continue': token})
        items += page['items']
        totals.add(len(items) + page['metadata'].get('remainingItemCount', 0))
        token = page['metadata'].get('continue')
    check('pages: nothing skipped or repeated', has_each_map_once(items, maps))
    check('pages: remainingItemCount is right', totals == {len(items)}, totals)


def paging_across_compaction(api, store_port):
    token = api.request('GET', ALL_MAPS, query={'limit': 10})['metadata']['continue']
    for i in range(20):
        api.request('PATCH', f'{FIRST_MAPS}/map-0', {'data': {'touch': str(i)}})
    _, body = http_request(store_port, 'POST', '/v3/kv/range', json.dumps({'key': encode('x')}))
    header = json.loads(body)['header']
    status, body = http_request(
        store_port, 'POST', '/v3/kv/compaction', json.dumps({'revision': header['revision']})
    )
    check('the store compacts', status == 200, body)
    status, expired = api.call('GET', ALL_MAPS, query={'limit': 10, 'continue': token})
    check('a page across a compaction is 410', status == 410, expired)
    check('that response has a fresh token', expired['metadata'].get('continue'), expired)
    page = api.request(
        'GET', ALL_MAPS, query={'limit': 10, 'continue': expired['metadata']['continue']}
    )
    check('the fresh token continues the list', len(page['items']) == 10, page)


def watching(api, updates):
    created = api.request('POST', FIRST_MAPS, config_map('watched', 'first'))
    version = created['metadata']['resourceVersion']
    values = [str(i) for i in range(updates)]

    def follow():
        seen, has_bookmark = [], False
        for event in api.watch(
            FIRST_MAPS,
            {'resourceVersion': version, 'allowWatchBookmarks': 'true', 'timeoutSeconds': 120},
        ):
            has_bookmark |= event['type'] == 'BOOKMARK'
            if event['type'] == 'MODIFIED':
                seen.append(event['object']['data']['value'])
            if len(seen) >= updates and has_bookmark:
                break
        check('watch: every update once, in order', seen == values, seen[-3:])
        check('watch: bookmarks', has_bookmark)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        watch = pool.submit(follow)
        for value in values:
            api.request('PATCH', f'{FIRST_MAPS}/watched', {'data': {'value': value}})
        watch.result()


def watch_list(api, maps):
    items, ended = [], False
    query = {
        'sendInitialEvents': 'true',
        'resourceVersionMatch': 'NotOlderThan',
        'allowWatchBookmarks': 'true',
        'timeoutSeconds': 60,
    }
    for event in api.watch(ALL_MAPS, query):
        assert event['type'] != 'ERROR', event
        if event['type'] == 'ADDED':
            items.append(event['object'])
        elif 'k8s.io/initial-events-end' in event['object']['metadata'].get('annotations', {}):
            ended = True
            break
    check('WatchList: the initial events end', ended, len(items))
    check('WatchList: all initial events', has_each_map_once(items, maps), len(items))


def wait_for_widgets(api):
    """The API server refuses requests while it sets up the storage of a custom resource."""
    wait_until(lambda: api.call('GET', WIDGETS)[0] == 200, interval=0.2)


def create_widgets(api, count):
    schema = {
        'type': 'object',
        'properties': {'spec': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}},
    }
    api.request(
        'POST',
        '/apis/apiextensions.k8s.io/v1/customresourcedefinitions',
        {
            'metadata': {'name': 'widgets.example.org'},
            'spec': {
                'group': 'example.org',
                'scope': 'Namespaced',
                'names': {'plural': 'widgets', 'kind': 'Widget'},
                'versions': [
                    {
                        'name': 'v1',
                        'served': True,
                        'storage': True,
                        'schema': {'openAPIV3Schema': schema},
                    }
                ],
            },
        },
    )
    wait_for_widgets(api)

    def create(i):
        widget = {
            'apiVersion': 'example.org/v1',
            'kind': 'Widget',
            'metadata': {'name': f'w-{i}'},
            'spec': {'size': i},
        }
        api.request('POST', WIDGETS, widget)

    parallel(create, range(count))


def create_and_renew_leases(api, count):
    def create(i):
        return api.request(
            'POST',
            LEASES,
            {'metadata': {'name': f'node-{i}'}, 'spec': {'holderIdentity': f'node-{i}'}},
        )

    def renew(lease):
        lease['spec']['renewTime'] = time.strftime('%Y-%m-%dT%H:%M:%S.000000Z', time.gmtime())
        return api.request('PUT', f'{LEASES}/{lease["metadata"]["name"]}', lease)

    leases = parallel(create, range(count))
    for _ in range(10):
        leases = parallel(renew, leases)
        time.sleep(1)  # The API server does not write a Lease whose time is unchanged.


def events_expire(api, count):
    event = {
        'reason': 'Test',
        'message': 'm',
        'type': 'Normal',
        'involvedObject': {'kind': 'Pod', 'namespace': 'ns-3', 'name': 'p'},
    }
    parallel(
        lambda i: api.request('POST', EVENTS, {**event, 'metadata': {'name': f'event-{i}'}}),
        range(count),
    )
    wait_until(
        lambda: not api.request('GET', EVENTS)['items'],
        lambda: 'Events outlive their TTL',
        EVENT_TTL_S + 90,
        interval=0.2,
    )


def full_lists(api, when, maps, widgets, leases):
    wait_for_widgets(api)
    check(
        f'all ConfigMaps are listed {when}',
        has_each_map_once(api.request('GET', ALL_MAPS)['items'], maps),
    )
    check(
        f'all custom resources are listed {when}',
        len(api.request('GET', WIDGETS)['items']) == widgets,
    )
    check(f'all Leases are listed {when}', len(api.request('GET', LEASES)['items']) == leases)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('--apiserver-dir', required=True)
    parser.add_argument('--etcd', required=True)
    parser.add_argument('--work', required=True)
    parser.add_argument('--port', type=int, default=16443)
    parser.add_argument('--scale', type=float, default=1.0)
    args = parser.parse_args()
    maps, widgets, leases = int(10000 * args.scale), int(1000 * args.scale), int(500 * args.scale)

    def start():
        flags = [f'--event-ttl={EVENT_TTL_S}s', '--feature-gates=ListFromCacheSnapshot=false']
        return contextlib.closing(
            ApiServer(args.apiserver_dir, args.work, args.etcd, args.port, *flags)
        )

    with start() as api:
        create_maps(api, max(4, int(200 * args.scale)), maps)
        paging(api, maps)
        paging_across_compaction(api, urllib.parse.urlsplit(args.etcd).port)
        watching(api, int(1000 * args.scale))
        watch_list(api, maps)
        create_widgets(api, widgets)
        create_and_renew_leases(api, leases)
        events_expire(api, int(200 * args.scale))
        full_lists(api, 'before a restart', maps, widgets, leases)
    with start() as api:
        full_lists(api, 'after a restart', maps, widgets, leases)


if __name__ == '__main__':
    main()
