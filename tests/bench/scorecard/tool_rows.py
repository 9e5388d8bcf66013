"""The rows of the part `interfaces` that run a program: the two tools, and the driver of the client
library.

Each function yields pairs of a feature and its processor time. It raises if the program fails, or
if its output or the store shows that the work was not done.
"""

import functools
import re

from tests import harness
from tests.bench.servers import Server, is_mainstay

from .api_rows import expect
from .inputs import SCRATCH, under
from .meter import Meter

GO_DRIVER = harness.ROOT / 'build/benchmarks/library_load'
FORMATS = 'simple', 'json', 'fields', 'protobuf'
TABLE_FORMATS = 'simple', 'json', 'fields', 'table'
COMMANDS = 3  # How often a short command is repeated.
PATIENCE = f'--command-timeout={harness.TIMEOUT_S}s', f'--dial-timeout={harness.TIMEOUT_S}s'


def ctl_command(site, *arguments):
    return site.tool('ctl'), f'--endpoints={site.member.address}', *PATIENCE, *arguments


def ctl(site, *arguments, **checks):
    return site.meter.run(*ctl_command(site, *arguments), **checks)


def ctl_action(site, *arguments, **checks):
    return functools.partial(ctl, site, *arguments, **checks)


def key_mark(prefix, form):
    """Returns what the output format prints once for each key with the prefix."""
    return b'"key":"' if form == 'json' else prefix


def ctl_reads(site):
    prefix, total = site.input.prefix, len(site.keys)
    everything, key = (prefix.decode(), '--prefix'), site.any_key()
    for form in FORMATS:
        mark = key_mark(prefix, form)
        get = ctl_action(site, 'get', key.decode(), '-w', form, shows=mark)
        yield f'get -w {form}', site.time(get, COMMANDS)
        scan = ctl_action(site, 'get', *everything, '-w', form, shows=mark, count=total)
        yield f'get --prefix -w {form}', site.time_scan(scan)
        watch = ctl_command(site, 'watch', *everything, '--rev=1', '-w', form)
        replay = functools.partial(site.meter.run_until, *watch, shows=mark, count=site.events)
        yield f'watch --rev -w {form}', site.time_scan(replay)
    for flags, shows, count in (
        ('--hex', b''.join(b'\\x%02x' % byte for byte in prefix), total),
        ('--keys-only', prefix, total),
        ('--print-value-only', b'\n', total),
        ('--stream', prefix, total),
        ('--sort-by=VALUE', prefix, total),
        ('--sort-by=CREATE --order=DESCEND --limit=3', prefix, 3),
        ('--count-only -w fields', b'"Count" : %d\n' % total, 1),
    ):
        scan = ctl_action(site, 'get', *everything, *flags.split(), shows=shows, count=count)
        yield f'get --prefix {flags}', site.time_scan(scan)


def ctl_status(site):
    address = site.member.address.encode()
    yield 'version', site.time(ctl_action(site, 'version', shows=b'API version'), COMMANDS)
    yield 'alarm list', site.time(ctl_action(site, 'alarm', 'list', '-w', 'json', shows=b'header'))
    for command, forms in {
        'member list': (*FORMATS, 'table'),
        'endpoint status': TABLE_FORMATS,
        'endpoint health': TABLE_FORMATS,
        'endpoint hashkv': TABLE_FORMATS,
    }.items():
        for form in forms:
            action = ctl_action(site, *command.split(), '-w', form, shows=address)
            yield f'{command} -w {form}', site.time(action, 2)


def ctl_writes(site):
    key = SCRATCH.decode() + 'tool'

    def put_and_delete(form):
        mark, options = key_mark(SCRATCH, form), ('--prev-kv', '-w', form)
        ctl(site, 'put', key, '-w', form, stdin=site.value())
        ctl(site, 'del', key, *options, shows=mark)

    def transaction(form):
        lines = f'version("{key}") = "0"\n\nput {key}+ {site.value().decode()}\nget {key}+\n\n\n'
        ctl(site, 'txn', '-w', form, stdin=lines.encode(), shows=key_mark(SCRATCH, form))

    for form in FORMATS:
        yield f'put, del -w {form}', site.time(functools.partial(put_and_delete, form))
        yield f'txn -w {form}', site.time(functools.partial(transaction, form), 2)
    lock = ctl_action(site, 'lock', key + '-lock', 'echo', 'held', shows=b'held')
    yield 'lock', site.time(lock, COMMANDS)
    elect = ctl_command(site, 'elect', key + '-election', 'winner')
    yield 'elect', site.time(lambda: site.meter.run_until(*elect, shows=b'winner'))
    # The lease of the killed command would otherwise expire during another row.
    for held in site.client.call('Range', under(f'{key}-election'.encode()))['kvs']:
        site.client.call('LeaseRevoke', {'ID': held['lease']})


def ctl_administration(site):
    def lease():
        granted = ctl(site, 'lease', 'grant', '900').split()[1]
        ctl(site, 'lease', 'keep-alive', '--once', granted.decode(), shows=b'TTL(900)')
        ctl(site, 'lease', 'list', shows=granted)
        ctl(site, 'lease', 'revoke', granted.decode(), shows=b'revoked')

    def access(form):
        run = functools.partial(ctl, site, '-w', form)
        run('role', 'add', 'editor')
        run('role', 'grant-permission', 'editor', 'write', 'edited')
        run('user', 'add', 'ada', '--no-password')
        run('user', 'grant-role', 'ada', 'editor')
        run('user', 'get', 'ada', shows=b'editor')
        run('user', 'delete', 'ada')
        run('role', 'delete', 'editor')

    def learner():
        added = ctl(site, 'member', 'add', 'new', '--learner', f'--peer-urls={site.unused_url()}')
        member = re.match(rb'Member +(\w+) added', added)[1].decode()
        ctl(site, 'member', 'update', member, f'--peer-urls={site.unused_url()}', shows=b'updated')
        ctl(site, 'member', 'remove', member, shows=b'removed')

    yield 'lease grant, keep-alive, list, revoke', site.time(lease)
    yield 'member add, update, remove', site.time(learner)
    for form in 'simple', 'json':
        yield f'user and role -w {form}', site.time(functools.partial(access, form))


def ctl_bulk_writes(site):
    """The compaction removes the history that ctl_reads() needs."""
    prefix, lease = SCRATCH + b'batch/', site.client.call('LeaseGrant', {'TTL': 900})['ID']
    count = site.write_batch(prefix, lease)
    for form in 'simple', 'json', 'fields':
        mark = b'"L3NjcmF0Y2gv' if form == 'json' else prefix  # The base64 of SCRATCH.
        command = 'lease', 'timetolive', f'{lease:x}', '--keys', '-w', form
        keys = ctl_action(site, *command, shows=mark, count=count)
        yield f'lease timetolive --keys -w {form}', site.time(keys, 2)
    delete = 'del', prefix.decode(), '--prefix', '--prev-kv'
    yield (
        'del --prefix --prev-kv',
        site.time_settled(ctl_action(site, *delete, shows=prefix, count=count)),
    )
    yield (
        'compaction',
        site.time_settled(ctl_action(site, 'compaction', '--physical', site.revision())),
    )
    site.expect_compacted()
    yield 'defrag', site.time_settled(ctl_action(site, 'defrag', shows=b'Finished'))


def ctl_login(site, user, password):
    key = site.any_key()
    get = ctl_action(site, f'--user={user}:{password}', 'get', key.decode(), shows=key)
    yield 'get --user', site.time(get, 2)


def ctl_with_tls(site):
    """Mirrors a subset of the keys to a second member, which demands mutual TLS, and reads them."""
    candidate, prefix, count = site.candidate, site.input.subset, len(site.subset)
    pki = candidate.bench.certificates()
    files = {'cacert': 'ca.crt', 'cert': 'client.crt', 'key': 'client.key'}
    with candidate.start() as other:
        url, meter = f'https://{other.leader.address}', Meter(site.member, other.leader)
        last = {'key': harness.encode(site.subset[-1].decode()), 'start_revision': 1}
        size = harness.ALL_KEYS | {'count_only': True}

        def mirror():
            flags = [f'--dest-{flag}={pki / file}' for flag, file in files.items()]
            flags += ['--dest-insecure-transport=false', f'--prefix={prefix.decode()}']
            with meter.running(*ctl_command(site, 'make-mirror', *flags, url)) as tool:
                # Unlike polling, a watch costs the same however long the copy takes.
                watch = other.leader.begin_call('watch', {'create_request': last})
                assert any(b'"events"' in line for line in watch.getresponse())
                # The puts are concurrent, so the last key can overtake a few others.
                other.wait_until(lambda: int(other.leader.call('kv/range', size)['count']) == count)
                assert tool.poll() is None, 'make-mirror has ended'

        yield 'make-mirror', meter.milliseconds(mirror)
        flags = [f'--{flag}={pki / file}' for flag, file in files.items()]
        get = functools.partial(
            meter.run, site.tool('ctl'), f'--endpoints={url}', *PATIENCE, *flags
        )
        for name, arguments, keys, times in (
            ('get with TLS', [site.any_key().decode()], 1, COMMANDS),
            ('get --prefix with TLS', [prefix.decode(), '--prefix'], count, site.input.scans),
        ):
            action = functools.partial(get, 'get', *arguments, shows=prefix, count=keys)
            yield name, meter.milliseconds(action, candidate.count(times))


def save_snapshot(site):
    def save():
        ctl(site, 'snapshot', 'save', site.snapshot)
        assert site.snapshot.stat().st_size > site.bytes

    yield 'snapshot save', site.time_scan(save)


def utl(site):
    """Works on the file of save_snapshot(). The member takes no part, so its time is left out."""
    meter, revision = Meter(), b'%d' % site.revision()

    def time(*arguments, **checks):
        action = functools.partial(meter.run, site.tool('utl'), *arguments, **checks)
        return meter.milliseconds(action)

    yield 'version', time('version', shows=b'API version')
    with Server(site.candidate.bench, site.candidate.binary) as restored:
        member = restored.leader
        yield (
            'snapshot restore',
            time('snapshot', 'restore', site.snapshot, *member.identity_flags()),
        )
        yield 'defrag', time('defrag', '--data-dir', member.dir)
        restored.start()
        counted = member.call('kv/range', harness.ALL_KEYS | {'count_only': True})['count']
        assert int(counted) >= len(site.keys), f'only {counted} keys were restored'
    # The hash comes last, because etcdutl changes the file.
    for command in 'snapshot status', 'hashkv':
        for form in TABLE_FORMATS:
            arguments = *command.split(), site.snapshot, '-w', form
            yield f'{command} -w {form}', time(*arguments, shows=revision)


def _drive(site, work, calls, prefix, expected):
    """Returns the time of one of `calls` calls. tests/bench/library_load.cc describes the works."""
    driver = harness.binary('library_load') if is_mainstay(site.candidate.binary) else GO_DRIVER
    calls = site.candidate.count(calls)
    arguments = site.member.address, work, calls, prefix.decode(), site.input.value_bytes

    def run():
        expect(int(site.meter.run(driver, *arguments)), calls * expected)

    return site.time(run) / calls


def library_reads(site):
    prefix, scans = site.input.prefix, site.input.scans**3
    yield 'get', _drive(site, 'get', 1000, site.any_key(), 1)
    yield 'list', _drive(site, 'list', scans, prefix, len(site.keys))
    yield 'streamed list', _drive(site, 'stream', scans, prefix, len(site.keys))
    yield 'watch from the start', _drive(site, 'watch', site.input.scans, prefix, site.events)
    yield 'snapshot', _drive(site, 'snapshot', site.input.scans, prefix, 1)
    yield 'status, member list', _drive(site, 'status', 500, prefix, 1)


def library_writes(site):
    for name, work, calls in (
        ('put', 'put', 400),
        ('create if absent, delete', 'txn', 200),
        ('lease grant, renewal, revoke', 'lease', 200),
        ('role add, delete', 'role', 100),
    ):
        yield name, _drive(site, work, calls, SCRATCH + work.encode(), 1)
