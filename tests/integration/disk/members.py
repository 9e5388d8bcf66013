"""Real members on loopback, for tests that do things to their files. Needs Python's standard library alone."""
import base64
import contextlib
import http.client
import json
import os
import pathlib
import select
import signal
import socket
import subprocess
import tempfile
import time

TIMEOUT_S = 60
HTTP2_PREFACE = b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'
# Without these two capabilities root obeys the permissions of its own files, as any user does.
AS_USER = ['setpriv', '--bounding-set=-dac_override,-dac_read_search'] if os.geteuid() == 0 else []


def until(condition, what):
    """Polls; returns the first true value."""
    end = time.monotonic() + TIMEOUT_S
    while not (value := condition()):
        assert time.monotonic() < end, f'timed out: {what()}'
        select.select([], [], [], 0.01)
    return value


def encode(text):
    return base64.b64encode(text.encode()).decode()


def frame(kind, flags, stream, payload):
    return len(payload).to_bytes(3, 'big') + bytes([kind, flags]) + stream.to_bytes(4, 'big') + payload


def grpc_head(method):
    """The payload of the HEADERS frame that begins a call of the KV service."""
    head = {':method': 'POST', ':scheme': 'http', ':path': f'/etcdserverpb.KV/{method}', ':authority': 'localhost',
            'content-type': 'application/grpc', 'te': 'trailers'}
    return ''.join(f'\0{chr(len(name))}{name}{chr(len(value))}{value}' for name, value in head.items()).encode()


class Member:
    def __init__(self, cluster, name):
        self.cluster, self.name, self.process = cluster, name, None
        self.program, self.headers = cluster.bin / 'mainstay', {}
        self.environment = {}
        self.own_flags = ['--socket-reuse-address']
        self.dir = cluster.work / name
        self.wal = self.dir / 'member' / 'wal'
        self.log_path = cluster.work / f'{name}.log'
        self.port, self.peer_url = cluster.reserve_port(), f'http://127.0.0.1:{cluster.reserve_port()}'

    def identity_flags(self):
        return ['--name', self.name, '--data-dir', self.dir, '--initial-advertise-peer-urls', self.peer_url,
                '--initial-cluster', ','.join(f'{m.name}={m.peer_url}' for m in self.cluster.members)]

    def launch(self, *flags):
        url = f'http://127.0.0.1:{self.port}'
        with open(self.log_path, 'wb') as log:
            self.process = subprocess.Popen(
                [*AS_USER, self.program, *self.identity_flags(), '--listen-peer-urls', self.peer_url,
                 '--listen-client-urls', url, '--advertise-client-urls', url, *self.own_flags,
                 *self.cluster.flags, *flags], stdout=log, stderr=log, env=os.environ | self.environment)

    def log(self):
        return self.log_path.read_text(errors='replace')

    def says(self, text):
        """Waits for a line of the log; False if the member ends instead."""
        until(lambda: text in self.log() or self.process.poll() is not None, self.log)
        return self.process.poll() is None

    def serves(self):
        return self.says('ready to serve client requests')

    def start(self, *flags):
        self.launch(*flags)
        assert self.serves(), self.log()

    def last_words(self):
        """The error with which the member ends by itself."""
        assert not self.serves() and self.process.returncode == 1, self.log()
        return json.loads([line for line in self.log().splitlines() if '"fatal"' in line][-1])['error']

    def refusal(self, *flags):
        self.launch(*flags)
        return self.last_words()

    def kill(self, how=signal.SIGKILL):
        if self.process:
            self.process.send_signal(how)
            self.process.wait(TIMEOUT_S)

    def stop(self):
        self.kill(signal.SIGTERM)

    def call(self, path, request):
        """Repeats the request while the member is unavailable, as in an election."""
        def attempt():
            connection = http.client.HTTPConnection('127.0.0.1', self.port, timeout=TIMEOUT_S)
            try:
                connection.request('POST', '/v3/' + path, json.dumps(request), self.headers)
                response = connection.getresponse()
                body = json.load(response)
            finally:
                connection.close()
            assert response.status in (200, 503), body
            return response.status == 200 and [body]  # etcd 3.4 has answers that are empty
        return until(attempt, self.log)[0]

    def begin(self, path, request):
        """Sends the request, and returns the connection from which its answer is to be read."""
        connection = http.client.HTTPConnection('127.0.0.1', self.port, timeout=TIMEOUT_S)
        self.cluster.sockets.append(connection)
        connection.request('POST', '/v3/' + path, json.dumps(request), self.headers)
        return connection

    def stall_range(self):
        """Asks for all keys by gRPC, and grants no more than HTTP/2's first 65,535 bytes."""
        connection = socket.create_connection(('127.0.0.1', self.port), TIMEOUT_S)
        self.cluster.sockets.append(connection)
        connection.sendall(HTTP2_PREFACE + frame(4, 0, 0, b'') + frame(1, 4, 1, grpc_head('Range')) +
                           frame(0, 1, 1, bytes([0, 0, 0, 0, 6, 0x0a, 1, 0, 0x12, 1, 0])))
        with connection.makefile('rb') as answer:
            assert len(answer.read(32768)) == 32768

    def metrics(self):
        with contextlib.closing(http.client.HTTPConnection('127.0.0.1', self.port, timeout=TIMEOUT_S)) as connection:
            connection.request('GET', '/metrics')
            return connection.getresponse().read().decode()

    def version(self):
        connection = http.client.HTTPConnection('127.0.0.1', self.port, timeout=TIMEOUT_S)
        try:
            connection.request('GET', '/version')
            return json.load(connection.getresponse())
        finally:
            connection.close()

    def put(self, pairs):
        for key, value in pairs.items():
            self.call('kv/put', {'key': encode(key), 'value': encode(value)})
        return pairs

    def contents(self):
        kvs = self.call('kv/range', {'key': encode('\0'), 'range_end': encode('\0')}).get('kvs', [])
        return {base64.b64decode(kv['key']).decode(): base64.b64decode(kv.get('value', '')).decode() for kv in kvs}

    def leads(self):
        status = self.call('maintenance/status', {})
        return status.get('leader') == status['header']['member_id']

    def segments(self):
        return sorted(self.wal.glob('*.wal'))

    def repair_log(self, *flags):
        return self.cluster.run('mainstayutl', 'log', 'repair', '--data-dir', self.dir, *flags)


class Cluster:
    def __init__(self, bin_dir, size, *flags):
        self.bin, self.flags, self.sockets = pathlib.Path(bin_dir), flags, []
        self.folder = tempfile.TemporaryDirectory(prefix='mainstay-disk-')
        self.work = pathlib.Path(self.folder.name)
        self.members = [Member(self, f'm{i + 1}') for i in range(size)]

    def reserve_port(self):
        """The socket stays bound, so that the kernel gives the port to no other test while a member is down."""
        holder = socket.socket()
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(('127.0.0.1', 0))
        self.sockets.append(holder)
        return holder.getsockname()[1]

    def start(self):
        """Returns the members, the leader first."""
        for member in self.members:
            member.launch()
        for member in self.members:
            assert member.serves(), member.log()
            until((member.dir / 'member' / 'members.copy').exists, member.log)
        return sorted(self.members, key=lambda member: not member.leads())

    def run(self, program, *arguments):
        done = subprocess.run([*AS_USER, self.bin / program, *arguments], capture_output=True, text=True, timeout=TIMEOUT_S)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def close(self):
        for member in self.members:
            member.kill()
        for holder in self.sockets:
            holder.close()
        self.folder.cleanup()
