"""Two clients that make the same calls, one through gRPC and one through the JSON gateway.

A method has its name in proto/. A request is a dict with the field names from there, and with
numbers for enums. A response is read with get() or [], and its fields may be put into a request.
The gateway's responses have strings for bytes and for 64-bit numbers.
"""

import base64
import collections
import contextlib
import functools
import http.client
import itertools
import json
import re
import socket

from tests.harness import ROOT, TIMEOUT_S, http2, protobuf

PROTO_FILES = (
    'etcdserverpb/rpc',
    'mvccpb/kv',
    'authpb/auth',
    'v3lockpb/v3lock',
    'v3electionpb/v3election',
)
ROUTES = {
    'Range': 'kv/range',
    'Put': 'kv/put',
    'DeleteRange': 'kv/deleterange',
    'Txn': 'kv/txn',
    'Compact': 'kv/compaction',
    'Watch': 'watch',
    'LeaseGrant': 'lease/grant',
    'LeaseRevoke': 'lease/revoke',
    'LeaseKeepAlive': 'lease/keepalive',
    'LeaseTimeToLive': 'lease/timetolive',
    'LeaseLeases': 'lease/leases',
    'MemberAdd': 'cluster/member/add',
    'MemberRemove': 'cluster/member/remove',
    'MemberUpdate': 'cluster/member/update',
    'MemberList': 'cluster/member/list',
    'Alarm': 'maintenance/alarm',
    'Status': 'maintenance/status',
    'Defragment': 'maintenance/defragment',
    'HashKV': 'maintenance/hashkv',
    'Snapshot': 'maintenance/snapshot',
    'Authenticate': 'auth/authenticate',
    'UserAdd': 'auth/user/add',
    'UserGet': 'auth/user/get',
    'UserDelete': 'auth/user/delete',
    'UserGrantRole': 'auth/user/grant',
    'RoleAdd': 'auth/role/add',
    'RoleGet': 'auth/role/get',
    'RoleDelete': 'auth/role/delete',
    'RoleGrantPermission': 'auth/role/grant',
    'Lock': 'lock/lock',
    'Unlock': 'lock/unlock',
    'Campaign': 'election/campaign',
    'Proclaim': 'election/proclaim',
    'Leader': 'election/leader',
    'Resign': 'election/resign',
}
# etcd's proxy cancels these calls as soon as the client has finished sending.
OPEN_ENDED = 'Watch', 'LeaseKeepAlive'
CANCEL = 8  # An error code of HTTP/2.
PING, ACK = 6, 1  # A type of frame, and the flag that acknowledges a PING or SETTINGS.
INITIAL_WINDOW_SETTING, DEFAULT_WINDOW, WINDOW_MAX, FRAME_BYTES = 4, 65535, 2**31 - 1, 16384

Field = collections.namedtuple('Field', 'number type is_repeated')
Method = collections.namedtuple('Method', 'path request response')


@functools.cache
def schema():
    """Returns the Methods by name, and for each message its Fields by name."""
    methods, messages = {}, {}
    for file in PROTO_FILES:
        text = re.sub(r'//.*', '', (ROOT / f'proto/{file}.proto').read_text())
        for kind, name, body in re.findall(r'(?ms)^(service|message) (\w+) \{(\}|.*?^\})', text):
            if kind == 'message':
                fields = re.findall(r'(repeated +)?(?:\w+\.)?(\w+) +(\w+) = (\d+)', body)
                messages[name] = {f: Field(int(n), t, bool(many)) for many, t, f, n in fields}
            calls = re.findall(
                r'rpc (\w+)\((?:stream )?(\w+)\)\s+returns \((?:stream )?(\w+)', body
            )
            for method, *types in calls:
                methods[method] = Method(f'/{file.split("/")[0]}.{name}/{method}', *types)
    return methods, messages


def serialize(message_type, values):
    if isinstance(values, Message):
        return values.data
    messages, parts = schema()[1], []
    for name, value in values.items():
        field = messages[message_type][name]
        for each in value if field.is_repeated else [value]:
            encoded = serialize(field.type, each) if field.type in messages else each
            parts.append(protobuf.field(field.number, encoded))
    return b''.join(parts)


class Message:
    """A serialized message, of which only the fields that are read get decoded."""

    def __init__(self, message_type, data):
        self.type, self.data = message_type, data

    @functools.cached_property
    def _values(self):
        return protobuf.decode(self.data)

    def __getitem__(self, name):
        if (value := self.get(name)) is None:
            raise KeyError(name)
        return value

    def get(self, name, default=None):
        messages = schema()[1]
        field = messages[self.type][name]
        if not (values := self._values[field.number]):
            return default
        if field.type in messages:
            values = [Message(field.type, value) for value in values]
        return values if field.is_repeated else values[-1]


class Grpc(contextlib.ExitStack):
    """One connection without TLS, with one call at a time. Use it in a `with` statement."""

    def __init__(self, port):
        super().__init__()
        self.port, self._stream = port, -1
        self._socket = self.enter_context(socket.create_connection(('127.0.0.1', port), TIMEOUT_S))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._input = self.enter_context(self._socket.makefile('rb', 1 << 20))
        self._headers = self.enter_context(contextlib.closing(http2.HeaderDecoder()))
        # The bytes that the server accepts: on a new stream, and by stream, where 0 stands for the
        # connection. The latter leaves out the initial window of a stream.
        self._initial_window, self._windows = DEFAULT_WINDOW, collections.Counter()
        self._windows[0], self._received = DEFAULT_WINDOW, 0
        setting = INITIAL_WINDOW_SETTING.to_bytes(2) + WINDOW_MAX.to_bytes(4)
        self._socket.sendall(http2.PREFACE + http2.frame(http2.SETTINGS, 0, 0, setting))
        self._allow(WINDOW_MAX - DEFAULT_WINDOW)

    def call(self, method, request):
        """Returns the only response of a call. Raises if the call fails."""
        if method not in OPEN_ENDED:
            (response,) = self.stream(method, request)
            return response
        response = next(self.stream(method, request))
        self._socket.sendall(http2.frame(http2.RST_STREAM, 0, self._stream, CANCEL.to_bytes(4)))
        return response

    def stream(self, method, request):
        """Yields the responses. If you stop before the last one, close the client."""
        path, request_type, response_type = schema()[0][method]
        self._stream += 2
        self._send(self._stream, path, serialize(request_type, request), method not in OPEN_ENDED)
        data = bytearray()
        while True:
            kind, flags, stream, payload = self._read_frame()
            if stream != self._stream:
                continue
            assert kind != http2.RST_STREAM, f'{method} was reset: {payload}'
            if kind == http2.HEADERS and flags & http2.END_STREAM:
                assert payload.get('grpc-status') == '0', f'{method} failed: {payload}'
                return
            if kind == http2.DATA:
                data += payload
                while len(data) >= (end := 5 + int.from_bytes(data[1:5])):
                    yield Message(response_type, bytes(data[5:end]))
                    del data[:end]

    def _send(self, stream, path, message, ends):
        frames, data = http2.grpc_headers(stream, path), len(message).to_bytes(5) + message
        sent = 0
        while sent < len(data):
            room = min(FRAME_BYTES, self._windows[0], self._initial_window + self._windows[stream])
            if room <= 0:
                self._socket.sendall(frames)
                frames = b''
                kind, _, target, payload = self._read_frame()
                assert (kind, target) != (http2.HEADERS, stream), f'{path} ended early: {payload}'
                continue
            piece = data[sent : sent + room]
            sent += len(piece)
            self._windows.subtract({0: len(piece), stream: len(piece)})
            flags = http2.END_STREAM if ends and sent == len(data) else 0
            frames += http2.frame(http2.DATA, flags, stream, piece)
        self._socket.sendall(frames)

    def _allow(self, size):
        self._socket.sendall(http2.frame(http2.WINDOW_UPDATE, 0, 0, size.to_bytes(4)))

    def _read_frame(self):
        """Returns the next frame, after doing what the protocol demands for it.

        The payload of HEADERS is a dict.
        """
        kind, flags, stream, payload = http2.read_frame(self._input)
        if kind == http2.HEADERS:
            payload = self._headers.decode(payload)
        elif kind == http2.WINDOW_UPDATE:
            self._windows[stream] += int.from_bytes(payload)
        elif kind == http2.DATA:
            self._received += len(payload)
            if self._received > WINDOW_MAX // 2:
                self._allow(self._received)
                self._received = 0
        elif kind == PING and not flags & ACK:
            self._socket.sendall(http2.frame(PING, ACK, 0, payload))
        elif kind == http2.SETTINGS and not flags & ACK:
            for setting in itertools.batched(payload, 6, strict=True):
                if int.from_bytes(setting[:2]) == INITIAL_WINDOW_SETTING:
                    self._initial_window = int.from_bytes(setting[2:])
            self._socket.sendall(http2.frame(http2.SETTINGS, ACK, 0))
        return kind, flags, stream, payload


class Gateway(contextlib.ExitStack):
    """Like Grpc, for the JSON gateway."""

    def __init__(self, port):
        super().__init__()
        self.port = port
        connection = http.client.HTTPConnection('127.0.0.1', port, timeout=TIMEOUT_S)
        self._connection = self.enter_context(contextlib.closing(connection))

    def call(self, method, request):
        response = json.load(self._post(method, request))
        return response['result'] if method == 'LeaseKeepAlive' else response

    def stream(self, method, request):
        with self._post(method, request) as response:
            for line in response:
                yield json.loads(line)['result']

    def page(self, path):
        """Returns the body of an HTTP page."""
        return self._request('GET', path).read()

    def _post(self, method, request):
        body = json.dumps(request, default=lambda data: base64.b64encode(data).decode())
        return self._request('POST', f'/v3/{ROUTES[method]}', body.encode())

    def _request(self, verb, path, body=None):
        self._connection.request(verb, path, body)
        response = self._connection.getresponse()
        assert response.status == 200, f'{path} failed: {response.read()}'
        return response
