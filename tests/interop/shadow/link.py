"""A network link between a shadow and etcd, which records the calls and can fail."""

import collections
import contextlib
import socket
import socketserver
import threading
import time

from tests.harness import http2
from tests.harness.servers import Background

_SECONDS = {'H': 3600, 'M': 60, 'S': 1, 'm': 1e-3, 'u': 1e-6, 'n': 1e-9}

# `method` is a name such as "KV/Range". `timeout` is in seconds, or None if the call has none.
Call = collections.namedtuple('Call', 'method timeout')


class Link(Background, socketserver.ThreadingTCPServer):
    """Forwards connections from `url` to a loopback port. It cannot see the calls inside TLS."""

    daemon_threads = True

    def __init__(self, port):
        super().__init__(('127.0.0.1', 0), None)
        self.url = f'http://127.0.0.1:{self.server_address[1]}'
        self.port = port  # New connections go to this port.
        self.calls = []  # Every Call that the client has begun.
        self.delay = 0  # The seconds for which each 16 KiB from etcd are held back.
        self.received = 0  # The bytes that etcd has sent.
        self.forgery = None  # A pair of bytes. The second replaces the first in etcd's responses.
        self.trigger = None  # Bytes, and a function that is called once when etcd sends them.
        self.before_call = lambda call: None  # Gets each Call before etcd does.
        self._cut_at = None
        self._passes = threading.Event()
        self._passes.set()
        self._sockets = []
        self.start()

    def cut(self):
        """Stops forwarding, but closes nothing. To each side, the other's host has died."""
        self._passes.clear()

    def cut_after(self, size):
        """Cuts the link when etcd has sent `size` more bytes."""
        self._cut_at = self.received + size

    def is_cut(self):
        return not self._passes.is_set()

    def heal(self):
        """Ends a cut."""
        self._passes.set()

    def reset(self):
        """Closes all connections."""
        while self._sockets:
            with contextlib.suppress(OSError):  # The other side may have closed it.
                self._sockets.pop().shutdown(socket.SHUT_RDWR)

    def close(self):
        self.reset()
        self.heal()
        super().close()

    def count(self, method):
        """Returns how often the client has called the method."""
        return sum(call.method == method for call in self.calls)

    def finish_request(self, client, _):
        # Either side may close its connection at any time, and etcd may be down.
        with contextlib.suppress(OSError), socket.socket() as server:
            # A small buffer lets etcd notice early that nobody reads.
            server.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
            server.connect(('127.0.0.1', self.port))
            for end in client, server:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._sockets.append(end)
            responses = threading.Thread(
                target=self._forward_responses, args=[server, client], daemon=True
            )
            responses.start()
            try:
                self._forward_requests(client, server)
            finally:
                self._passes.wait()
                server.shutdown(socket.SHUT_RDWR)
                responses.join()

    def _forward_responses(self, server, client):
        with contextlib.suppress(OSError):
            while data := server.recv(16384):
                self.received += len(data)
                if self._cut_at is not None and self.received >= self._cut_at:
                    self._cut_at = None
                    self.cut()
                if self.trigger and self.trigger[0] in data:
                    (_, action), self.trigger = self.trigger, None
                    action()
                self._passes.wait()
                if self.delay:
                    time.sleep(self.delay)
                client.sendall(data.replace(*self.forgery) if self.forgery else data)
        self._passes.wait()
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)

    def _forward_requests(self, client, server):
        if client.recv(1, socket.MSG_PEEK) != http2.PREFACE[:1]:  # It is TLS, or a GET of HTTP/1.
            while data := client.recv(16384):
                self._passes.wait()
                server.sendall(data)
            return
        with client.makefile('rb') as source, contextlib.closing(http2.HeaderDecoder()) as decoder:
            server.sendall(source.read(len(http2.PREFACE)))
            while source.peek(1):
                kind, flags, stream, payload = http2.read_frame(source)
                if kind == http2.HEADERS:
                    self._record(decoder.decode(payload))
                self._passes.wait()
                server.sendall(http2.frame(kind, flags, stream, payload))

    def _record(self, headers):
        text = headers.get('grpc-timeout')
        timeout = int(text[:-1]) * _SECONDS[text[-1]] if text else None
        call = Call(headers[':path'].removeprefix('/etcdserverpb.'), timeout)
        self.calls.append(call)
        self.before_call(call)
