"""Usage: migrate_test.py BIN_DIR [TEST...]

Tests `mainstayctl migrate` between real clusters. Here the source runs Mainstay. tests/interop/migration.py runs the
same tests with a stock etcd as the source.
"""
import contextlib
import http.client
import itertools
import json
import os
import pty
import re
import select
import signal
import socket
import subprocess
import threading
import time

from tests.harness import ALL_KEYS, READY, TIMEOUT_S, TestCase, binary, encode, http2, http_get, main, run, wait_until
from tests.harness.member_state import crc32c_update, disarm, revision

WAITING_FOR_MIGRATION = 'serving no client until'
# These flags keep `mainstayctl migrate` from timing out on a busy test machine.
GENEROUS_TIMEOUTS = ['--max-pause=1m', '--command-timeout=30s']
# With this flag, `mainstayctl migrate` kills itself at the step where it should stop the source
# cluster.
KILL_COMMAND = '--stop-source=kill -9 $PPID'


def alarms(member):
    return [alarm['alarm'] for alarm in member.call('maintenance/alarm', {}).get('alarms', [])]


def compact(member):
    member.call('kv/compaction', {'revision': revision(member)})


def hash_kv(member, at):
    status, body = member.post('maintenance/hashkv', {'revision': at})
    # The JSON gateway of etcd 3.4 has no HashKV method, so use the command-line client instead.
    if status == 404:
        return json.loads(member.ctl('--user=root:secret', 'endpoint', 'hashkv', f'--rev={at}', '-wjson'))[0]['HashKV']
    return json.loads(body)


def history(member, last):
    """Returns the compacted revision, and hashes and contents at a sample of the revisions up to `last`."""
    compacted = int(hash_kv(member, 0)['compact_revision'])
    first = max(compacted, 1)
    revisions = {*range(first, last, 1 + (last - first) // 8), last}
    return (compacted, {at: hash_kv(member, at)['hash'] for at in revisions - {first}},
            [member.call('kv/range', {**ALL_KEYS, 'revision': at}).get('kvs') for at in (first, last)])


def leases(member):
    listed = member.call('lease/leases', {}).get('leases', [])
    found = (member.call('lease/timetolive', {'ID': lease['ID'], 'keys': True}) for lease in listed)
    return {lease['ID']: (lease['grantedTTL'], sorted(lease.get('keys', []))) for lease in found}


def message(*fields):
    """Encodes pairs of a field number and an integer or bytes as a protobuf message."""
    def varint(n):
        return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)
    return b''.join(varint(number << 3) + varint(value) if isinstance(value, int) else varint(number << 3 | 2) + varint(len(value)) + value
                    for number, value in zip(fields[::2], fields[1::2]))


def invisible_key(key):
    """Returns a serialized KeyValue of revision 1 that is crafted to leave the CRC-32C of HashKV unchanged."""
    entry_key, key_value = (1).to_bytes(8, 'big') + b'_' + bytes(8), message(1, key, 2, 1, 3, 1, 4, 1, 5, b'....')[:-4]
    start = wanted = crc32c_update(0xFFFFFFFF, b'key')
    for _ in range(32):
        wanted = (wanted ^ 0x82F63B78) << 1 | 1 if wanted >> 31 else wanted << 1
    return key_value + (wanted ^ crc32c_update(start, entry_key + key_value)).to_bytes(4, 'little')


class Intruder:
    """An attacker who sends requests directly to the migration URL of the target cluster."""
    BEGIN, USERS, CHANGES, SEAL = 2, 4, 5, 7
    HASH_OF_GUESS = b'$2b$04$abcdefghijklmnopqrstuuH.6T/5lILiYI6jxaEuOqp4fspei./aW'

    def __init__(self, member, source):
        self.port, self.session, self.token = int(member.url.rsplit(':', 1)[1]), 0, ''
        self.step(self.BEGIN, 4, int(source.call('maintenance/status', {})['header']['cluster_id']))
        self.session = 1

    def call(self, path, request):
        """Returns the response message of a gRPC call, or None if the call fails."""
        metadata = {'token': self.token} if self.token else {}
        with socket.create_connection(('127.0.0.1', self.port), TIMEOUT_S) as connection, connection.makefile('rb') as frames:
            connection.sendall(http2.HANDSHAKE + http2.grpc_call(1, path, request, **metadata))
            while True:
                kind, flags, _, payload = http2.read_frame(frames)
                if kind == http2.DATA:
                    return payload[5:]
                if kind == http2.HEADERS and flags & http2.END_STREAM:
                    return None

    def step(self, action, *fields):
        self.state = self.call('/migrationpb.Migration/Step', message(1, action, 2, self.session, *fields))
        assert self.state is not None

    def plant_root(self, name, auth_revision, enabled):
        entries = [(b'auth', b'authRevision', auth_revision.to_bytes(8, 'big')), (b'auth', b'authEnabled', bytes([enabled]))]
        entries += [(b'authUsers', user, message(1, user, 2, self.HASH_OF_GUESS, 3, b'root')) for user in {b'root', name}]
        self.step(self.USERS, *itertools.chain(*((6, message(1, bucket, 2, key, 3, value)) for bucket, key, value in entries)))

    def claim_to_follow(self, *changes):
        self.step(self.CHANGES, *changes, 9, 1)


class Writer(threading.Thread):
    """Keeps trying to write to one member, and records the key, revision and time of each success."""

    def __init__(self, member, prefix):
        super().__init__(daemon=True)
        self.member, self.prefix, self.done, self.stopping = member, prefix, [], threading.Event()
        self.start()

    def run(self):
        for n in itertools.takewhile(lambda _: not self.stopping.wait(0.005), itertools.count()):
            with contextlib.suppress(OSError, http.client.HTTPException):
                key = encode(f'{self.prefix}{n}')
                status, body = self.member.post('kv/put', {'key': key, 'value': key})
                if status == 200:
                    self.done.append((key, int(json.loads(body)['header']['revision']), time.monotonic()))

    def advance(self, count=10):
        goal = len(self.done) + count
        wait_until(lambda: len(self.done) >= goal, self.member.log)


class Fixture(TestCase):
    cluster_flags = ('--bcrypt-cost=4', '--heartbeat-interval=50', '--election-timeout=500')
    # The etcd binary that runs the cluster to migrate from. If None, that cluster runs Mainstay.
    etcd = None

    def start_source(self, size=1, *flags, prepare=lambda member: None):
        self.sources = self.cluster(size, *flags).members
        for member in self.sources:
            member.binary, member.flags, member.url = self.etcd or member.binary, [], f'127.0.0.1:{member.port}'
            prepare(member)
            member.launch()
        for member in self.sources:
            self.assertTrue(member.wait_ready(), member.log())
            wait_until(lambda: member.version()['etcdcluster'] not in ('not_decided', '3.0.0'), member.log)
        return self.sources[0]

    def start_target(self, size=1, *flags, scheme='http'):
        self.targets = self.cluster(size, *flags).members
        for member in self.targets:
            member.url = f'{scheme}://127.0.0.1:{member.cluster.reserve_port()}'
            member.flags = ['--listen-migration-urls', member.url]
        self.restart(*self.targets)
        return self.targets[0]

    def restart(self, *members, expect=WAITING_FOR_MIGRATION):
        for member in members:
            member.kill()
            member.launch()
        for member in members:
            self.assertTrue(member.wait_for_log(expect), member.log())

    def spawn(self, *flags, stderr=subprocess.STDOUT):
        command = subprocess.Popen(
            [binary('mainstayctl'), 'migrate', '--from', ','.join(m.url for m in self.sources),
             '--to', ','.join(m.url for m in self.targets), '--spool-dir', self.sources[0].cluster.work, *GENEROUS_TIMEOUTS, *flags],
            stdout=subprocess.PIPE, stderr=stderr, text=True)
        limit = threading.Timer(3 * TIMEOUT_S, command.terminate)
        limit.start()
        self.addCleanup(lambda: (limit.cancel(), command.kill(), command.wait(), command.stdout.close()))
        return command

    def migrate(self, *flags, code=0):
        command = self.spawn(*flags)
        output = command.communicate(timeout=3 * TIMEOUT_S)[0]
        self.assertEqual(command.returncode, code, output)
        return output

    def before_the_alarm(self, action):
        """Puts a relay in front of the source. The relay runs `action` just before it forwards the alarm that stops
        writes.
        """
        old, listener = self.sources[0], socket.create_server(('127.0.0.1', 0))
        old.url = f'127.0.0.1:{listener.getsockname()[1]}'

        def relay():
            with (listener, listener.accept()[0] as near, socket.create_connection(('127.0.0.1', old.port)) as far,
                  contextlib.suppress(OSError)):
                while data := (ready := select.select([near, far], [], [])[0][0]).recv(65536):
                    if ready is near and re.search(b'\x08\x01\x10[\x80-\xff]{4,9}[\0-\x7f]\x18\x02', data):
                        action()
                    (far if ready is near else near).sendall(data)
        threading.Thread(target=relay, daemon=True).start()

    def read_until(self, command, pattern):
        output = ''
        while not re.search(pattern, output):
            line = command.stdout.readline()
            self.assertTrue(line, output)
            output += line
        return output

    def follow(self, *flags):
        command = self.spawn('--follow', *flags)
        self.read_until(command, 'hashes are equal')
        return command

    def start_writers(self):
        writers = Writer(self.sources[-1], 'old'), Writer(self.targets[-1], 'new')
        for writer in writers:
            self.addCleanup(writer.stopping.set)
        writers[0].advance()
        return writers

    def check_moved(self):
        old = self.sources[0]
        self.assertIn('corrupt cluster', old.post('kv/put', {'key': encode('late')})[1])
        last = revision(old)
        expected = history(old, last)
        for member in self.targets:
            self.assertGreaterEqual(revision(member), last)
            self.assertTrue(history(member, last) == expected, 'the histories differ')
            self.assertEqual((leases(member), alarms(member)), (leases(old), []))

    def check_writers(self, old, new):
        """Checks that no acknowledged write was lost. Returns the seconds during which neither cluster accepted
        writes.
        """
        new.advance()
        for writer in (old, new):
            writer.stopping.set()
            writer.join()
        self.assertLess(old.done[-1][1], new.done[0][1])
        stored = {(kv['key'], int(kv['mod_revision'])) for kv in self.targets[0].call('kv/range', ALL_KEYS)['kvs']}
        self.assertEqual({write[:2] for write in old.done + new.done} - stored, set())
        self.check_moved()
        return new.done[0][2] - old.done[-1][2]


class MigrateTest(Fixture):
    def test_three_members_under_load_with_restarts(self):
        old = self.start_source()
        self.start_target(3)
        for turn in range(3):
            old.put({f'key{i}': f'value{turn}' for i in range(4)})
        old.call('kv/deleterange', {'key': encode('key1'), 'range_end': encode('key3')})
        compact(old)
        for lease in (1, 2, 3):
            old.call('lease/grant', {'ID': lease, 'TTL': 1000 * lease})
            old.call('kv/put', {'key': encode(f'leased{lease}'), 'lease': lease})
        writers = self.start_writers()
        command = self.follow()
        old.call('lease/revoke', {'ID': 2})
        old.call('lease/grant', {'ID': -4, 'TTL': 4000})
        old.call('kv/put', {'key': encode('leased3'), 'lease': -4})
        compact(old)
        self.restart(*self.targets)
        writers[0].advance()
        self.assertIsNone(command.poll())
        command.kill()
        self.assertEqual(writers[1].done, [])
        self.migrate()
        self.check_writers(*writers)
        self.restart(*self.targets, expect=READY)
        self.check_moved()
        self.assertIn('handed over', self.migrate())
        self.assertIn('the handover is done', self.migrate('--abort', code=1))
        self.assertEqual(alarms(old), ['CORRUPT'])

    def test_large_values_txns_and_deletes(self):
        old = self.start_source(1, '--max-txn-ops=1000')
        self.start_target()

        def write(prefix):
            old.put({prefix: 'x' * (1572864 - 32)})
            old.call('kv/txn', {'success': [{'request_put': {'key': encode(f'{prefix}/{i:01000}')}} for i in range(1000)]})
            old.call('kv/deleterange', {'key': encode(prefix), 'range_end': encode(f'{prefix}/{990:01000}')})
        write('a')
        self.follow().kill()
        write('b')
        self.assertIn('verifying the keys', self.migrate())
        self.check_moved()

    def test_resumes_after_the_source_has_compacted_past_the_copy(self):
        old, new = self.start_source(), self.start_target()
        old.put({key: '1' for key in 'abcdef'})
        for gone, again in ('ab', 'cd'):
            command = self.follow()
            command.kill()
            command.wait()
            for key in (gone, again):
                old.call('kv/deleterange', {'key': encode(key)})
            old.put({again: '2', 'f': gone, 'last': '1'})
            old.call('kv/deleterange', {'key': encode('last')})
            old.call('kv/compaction', {'revision': revision(old), 'physical': True})
        self.assertIn('copying a snapshot', self.migrate())
        self.check_moved()
        new.stop()
        new.start()
        self.check_moved()

    def test_resumes_inside_a_revision_after_the_quota_was_raised(self):
        old, new = self.start_source(), self.start_target(1, '--quota-backend-bytes=400000')
        old.call('kv/txn', {'success': [{'request_put': {'key': encode(f'k{i}'), 'value': encode('v' * 8000)}} for i in range(100)]})
        self.assertIn('database space exceeded', self.migrate(code=1))
        new.stop()
        new.cluster.flags = ()
        self.restart(new)
        self.migrate()
        self.check_moved()

    def test_an_interrupted_handover_can_be_aborted_or_completed(self):
        old, new = self.start_source(), self.start_target()
        writers = self.start_writers()
        self.assertIn('the --stop-source command failed', self.migrate('--stop-source=false', code=1))
        self.assertIn('--max-pause', self.migrate('--max-pause=1us', code=1))
        for take_back in (lambda: self.migrate('--abort'), lambda: disarm(old), None):
            writers[0].advance()
            self.migrate(KILL_COMMAND, code=-signal.SIGKILL)
            self.restart(new)
            self.assertEqual((alarms(old), writers[1].done), (['CORRUPT'], []))
            if take_back:
                take_back()
        old.kill()
        self.assertIn('the source does not respond', self.migrate('--command-timeout=1s', '--stop-source=true', code=1))
        self.migrate('--command-timeout=1s', '--source-is-gone')
        old.start()
        self.check_writers(*writers)

    def test_a_sealed_copy_that_matches_the_source_starts_serving(self):
        old = self.start_source()
        self.start_target()
        old.call('auth/user/add', {'name': 'user', 'password': 'secret'})
        old.call('auth/role/add', {'name': 'role'})
        old.call('lease/grant', {'ID': 1, 'TTL': 1000})
        old.put({'a': '1', 'b': '1'})
        old.call('kv/deleterange', {'key': encode('b')})
        compact(old)
        old.put({'a': '2'})
        self.migrate(KILL_COMMAND, code=-signal.SIGKILL)
        self.assertRegex(self.migrate(), '^verifying the copy that an earlier run has sealed\nhanded over')
        self.check_moved()

    def test_wrong_clusters_are_rejected(self):
        old, new = self.start_source(), self.start_target()
        old.put({'a': '1'})
        self.migrate()
        self.start_source()
        self.assertIn('this source is not closed by it', self.migrate(code=1))
        self.sources = [old]
        url, new.url = new.url, f'127.0.0.1:{new.port}'
        self.assertIn('is not one of the --listen-migration-urls', self.migrate(code=1))
        read = run('mainstayctl', '--endpoints', url, 'get', 'a')
        self.assertIn('Unimplemented', read.stderr)
        self.start_target()
        self.assertIn('not of this migration', self.migrate(code=1))
        self.migrate('--abort')
        self.assertEqual(alarms(old), ['CORRUPT'])
        old.kill()
        old.dir = old.dir.with_suffix('.again')
        old.start()
        self.assertIn('behind its copy', self.migrate(code=1))
        old.put({'a': '2'})
        self.assertIn('the hashes differ at revision 2', self.migrate(code=1))
        self.assertEqual(alarms(old), [])
        self.start_source()
        self.assertIn('a copy of another source', self.migrate(code=1))

    def test_mistaken_arguments_are_named(self):
        both = ('--from=127.0.0.1:1', '--to=127.0.0.1:1')
        for flags, text in ((both[:1], 'needs --from and --to'), ((*both, '--follow', '--abort'), 'exclude each other'),
                            ((*both, '--max-pause=2h'), 'at most 1h'), ((*both, '--dest-cert=file'), 'given together')):
            done = run('mainstayctl', 'migrate', *flags)
            self.assertNotEqual(done.returncode, 0)
            self.assertIn(text, done.stderr)

    def test_mixed_targets_are_rejected_and_a_finished_migration_can_be_repeated(self):
        old, other, new = self.start_source(), self.start_target(), self.start_target()
        written = old.put({'a': '1'})
        self.targets = [new, other]
        self.assertIn('belong to different clusters', self.migrate(code=1))
        self.assertEqual(alarms(old), [])
        self.targets = [new]
        self.migrate()
        stopped = old.cluster.work / 'stopped'
        self.migrate(f'--stop-source=touch {stopped}')
        self.assertTrue(stopped.exists())
        old.kill()
        self.assertIn('was already handed over', self.migrate('--command-timeout=1s'))
        self.assertEqual(new.contents(), written)

    def test_tls_and_authentication(self):
        work = self.cluster(1).work
        tls = {}
        for side in ('old', 'new'):
            cert, key = work / f'{side}.crt', work / f'{side}.key'
            subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-noenc',
                            '-subj', '/CN=' + side, '-addext', 'subjectAltName=IP:127.0.0.1', '-keyout', key, '-out', cert],
                           check=True, capture_output=True)
            tls[side] = ['--client-cert-auth', f'--trusted-ca-file={cert}', f'--cert-file={cert}', f'--key-file={key}']
        flags = [f'--{prefix}{flag}={work}/{side}.{end}' for prefix, side in (('', 'old'), ('dest-', 'new'))
                 for flag, end in (('cacert', 'crt'), ('cert', 'crt'), ('key', 'key'))]

        def add_tls_port(member):
            member.url = f'https://127.0.0.1:{member.cluster.reserve_port()}'
            member.flags = [f'--listen-client-urls=http://127.0.0.1:{member.port},{member.url}']
        old, new = self.start_source(1, *tls['old'], prepare=add_tls_port), self.start_target(1, *tls['new'], scheme='https')
        old.put({'open': '1', 'secret': '2'})
        for name in ('root', 'reader', 'gone'):
            old.call('auth/role/add', {'name': name})
            old.call('auth/user/add', {'name': name, 'password': 'secret'})
            old.call('auth/user/grant', {'user': name, 'role': name})
        old.call('auth/role/grant', {'name': 'reader', 'perm': {'key': encode('open')}})
        self.follow(*flags).kill()
        old.call('auth/enable', {})
        old.log_in()
        self.follow(*flags, '--user=root:secret').kill()
        self.assertRegex(self.migrate(*flags, '--user=reader:secret', code=1), '--to .*permission denied')
        self.assertRegex(self.migrate(*flags, code=1), '--to .*user name not found')
        old.call('auth/user/changepw', {'name': 'reader', 'password': 'changed'})
        old.call('auth/user/delete', {'name': 'gone'})
        self.migrate(*flags, '--user=root:secret')
        new.stop()
        new.start()
        new.log_in()
        self.check_moved()
        self.assertEqual(new.call('auth/user/list', {})['users'], ['reader', 'root'])
        new.headers = {'Authorization': new.call('auth/authenticate', {'name': 'reader', 'password': 'changed'})['token']}
        self.assertEqual([new.post('kv/range', {'key': encode(key)})[0] for key in ('open', 'secret')], [200, 403])


class TargetTest(Fixture):
    def test_the_prefix_quotas_of_a_mainstay_source_are_copied(self):
        self.start_source().ctl('quota', 'set', '/a/', '--keys=1')
        new = self.start_target()
        self.migrate()
        self.assertTrue(new.wait_ready())
        self.assertIn('/a/', new.ctl('quota', 'list'))

    def test_a_waiting_target_rejects_clients_even_after_a_restart_without_the_flag(self):
        new = self.start_target()
        new.stop()
        export = run('mainstayutl', 'export', '--in-place', '--storage-version=3.7', '--data-dir', new.dir)
        self.assertIn('steps of mainstayctl migrate', export.stderr)
        metrics = new.cluster.reserve_port()
        new.flags = [f'--listen-metrics-urls=http://127.0.0.1:{metrics}']
        self.restart(new)
        for path, status in (('/livez', 200), ('/readyz', 503), ('/health', 503)):
            self.assertEqual(http_get(metrics, path)[0], status)
        with socket.create_connection(('127.0.0.1', new.port), TIMEOUT_S) as grpc, grpc.makefile('rb') as response:
            grpc.sendall(http2.PREFACE)
            self.assertEqual(new.post('kv/range', ALL_KEYS), (503, ''))
            self.assertEqual(response.read(), bytes.fromhex('000000040000000000' '000008070000000000' '0000000000000000'))

    def test_a_cluster_with_data_cannot_become_a_target(self):
        used = self.start_source()
        written = used.put({'a': '1'})
        used.kill()
        self.assertIn('has data of its own', used.startup_error('--listen-migration-urls=http://127.0.0.1:0'))
        used.start()
        self.assertEqual(used.contents(), written)

    def test_a_serving_member_exits_when_its_cluster_becomes_a_target(self):
        late, *others = self.cluster(3).members
        self.restart(*others, expect=READY)
        late.launch('--listen-migration-urls=http://127.0.0.1:0')
        ended = wait_until(lambda: [member for member in others if member.process.poll() == 1], late.log)
        self.assertIn('has begun to wait', ended[0].log())

    def test_the_source_accepts_writes_again_if_the_target_hangs_during_the_handover(self):
        old, new = self.start_source(), self.start_target()
        self.before_the_alarm(lambda: new.pause())
        self.assertIn('the handover failed', self.migrate('--max-pause=2s', '--retries=0', code=1))
        self.assertTrue(old.wait_for_log('alarm disarmed'))
        old.put({'a': '1'})

    def test_leases_that_are_granted_again_just_before_the_handover_are_copied(self):
        old, new = self.start_source(), self.start_target()
        for lease in (1, 2, 3):
            old.call('lease/grant', {'ID': lease, 'TTL': 1000})
        for lease in (2, 3):
            old.call('kv/put', {'key': encode(f'leased{lease}'), 'lease': lease})

        def grant_again():
            for lease in (1, 2):
                old.call('lease/revoke', {'ID': lease})
                old.call('lease/grant', {'ID': lease, 'TTL': 2000})
        self.before_the_alarm(grant_again)
        self.migrate()
        self.assertEqual(leases(new), {'1': ('2000', []), '2': ('2000', []), '3': ('1000', [encode('leased3')])})

    def test_planted_users_are_replaced_although_the_auth_revision_is_equal(self):
        old, new = self.start_source(), self.start_target()
        old.call('auth/user/add', {'name': 'real', 'password': 'secret'})
        intruder = Intruder(new, old)
        intruder.plant_root(b'mallory', 2, False)
        intruder.claim_to_follow()
        self.migrate()
        self.assertEqual(new.call('auth/user/list', {})['users'], ['real'])

    def test_a_planted_key_is_found_although_hashkv_is_equal(self):
        old, new = self.start_source(), self.start_target()
        old.put({'a': '1'})
        Intruder(new, old).claim_to_follow(7, message(1, 1, 4, invisible_key(b'planted')))
        self.assertIn('keys that did not come from this source', self.migrate(code=1))
        self.assertEqual(alarms(old), [])

    def test_a_copy_that_another_client_has_sealed_is_verified(self):
        old, new = self.start_source(), self.start_target()
        intruder = Intruder(new, old)
        intruder.plant_root(b'mallory', 1, False)
        intruder.claim_to_follow()
        intruder.step(Intruder.SEAL, 11, 1)
        tag = re.match(b'\x08\x03\x10([\x80-\xff]*.)', intruder.state, re.S)[1]
        tag = sum((byte & 127) << 7 * i for i, byte in enumerate(tag))
        old.call('maintenance/alarm', {'action': 'ACTIVATE', 'alarm': 'CORRUPT', 'memberID': tag << 32 | 1})
        self.migrate()
        self.assertEqual(new.call('auth/user/list', {}).get('users'), None)

    def test_the_jwt_of_a_planted_user_is_invalid_in_both_clusters(self):
        key = self.cluster(1).work / 'jwt.key'
        key.write_text('shared by both clusters')
        jwt = f'--auth-token=jwt,sign-method=HS256,priv-key={key}'
        old, new = self.start_source(1, jwt), self.start_target(1, jwt)
        old.enable_auth()
        old.log_in()
        intruder = Intruder(new, old)
        intruder.plant_root(b'root', 1000, True)
        login = intruder.call('/etcdserverpb.Auth/Authenticate', message(1, b'root', 2, b'guess'))
        intruder.token = login[login.index(b'eyJ'):].decode()
        intruder.plant_root(b'root', 1, False)
        self.migrate('--user=root:secret')
        for member in (new, old):
            member.headers = {'Authorization': intruder.token}
            self.assertNotEqual(member.post('auth/user/list', {})[0], 200)

    def test_a_terminal_shows_the_lag(self):
        old = self.start_source()
        self.start_target()
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        self.read_until(self.spawn('--follow', stderr=theirs), 'hashes are equal')
        os.close(theirs)
        old.put({'a': '1'})
        wait_until(lambda: b'\rfollowing: revision 2, lag 0 revisions\x1b[K' in os.read(ours, 4096), old.log)


if __name__ == '__main__':
    main()
