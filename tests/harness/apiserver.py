"""Starts a real kube-apiserver, and has a small client for it."""

import contextlib
import http.client
import json
import os
import signal
import socket
import ssl
import subprocess
import threading
import urllib.parse

from .process import ROOT, wait_until

RUN_APISERVER = ROOT / 'tests/harness/shell/run-apiserver.sh'


class Api:
    """A client that talks JSON over HTTPS to one API server, with the admin token.

    The API server records `agent` as the field manager of the client's writes.
    """

    def __init__(self, work, port, timeout=120, agent='test'):
        self.port, self.timeout, self.agent = port, timeout, agent
        with open(os.path.join(work, 'tokens.csv')) as tokens:
            self.token = tokens.read().split(',')[0]
        self.ca_file = os.path.join(work, 'certs/apiserver.crt')
        self.context = ssl.create_default_context(cafile=self.ca_file)
        self.local = threading.local()

    def kubeconfig(self, token):
        """Returns the content of a kubeconfig file for this server, as a dict."""
        server = {'server': f'https://127.0.0.1:{self.port}', 'certificate-authority': self.ca_file}
        return {
            'apiVersion': 'v1',
            'kind': 'Config',
            'current-context': 'test',
            'clusters': [{'name': 'test', 'cluster': server}],
            'users': [{'name': 'test', 'user': {'token': token}}],
            'contexts': [{'name': 'test', 'context': {'cluster': 'test', 'user': 'test'}}],
        }

    def connect(self):
        return http.client.HTTPSConnection(
            '127.0.0.1', self.port, context=self.context, timeout=self.timeout
        )

    def call(self, method, path, body=None, query=None, content=None):
        """Returns the HTTP status and the response.

        By default, the body of a PATCH is a merge patch.
        """
        content = content or (
            'application/merge-patch+json' if method == 'PATCH' else 'application/json'
        )
        if query:
            path += '?' + urllib.parse.urlencode(query)
        headers = {
            'Authorization': 'Bearer ' + self.token,
            'Content-Type': content,
            'Accept': 'application/json',
            'User-Agent': self.agent,
        }
        data = json.dumps(body) if body is not None else None
        for attempt in (0, 1):
            if getattr(self.local, 'connection', None) is None:
                self.local.connection = self.connect()
            try:
                self.local.connection.request(method, path, data, headers)
                reply = self.local.connection.getresponse()
                text = reply.read()
                return reply.status, json.loads(text) if text[:1] == b'{' else text.decode()
            except http.client.HTTPException, OSError:
                self.local.connection = None
                if attempt or method != 'GET':
                    raise

    def request(self, method, path, body=None, query=None):
        """Like call(), but expects success and returns only the response."""
        status, reply = self.call(method, path, body, query)
        assert status < 300, (path, reply)
        return reply

    def watch(self, path, query):
        """Yields events until the server ends the watch."""
        connection = self.connect()
        connection.request(
            'GET',
            path + '?' + urllib.parse.urlencode(dict(query, watch='1')),
            headers={'Authorization': 'Bearer ' + self.token, 'Accept': 'application/json'},
        )
        reply = connection.getresponse()
        if reply.status != 200:
            yield {'type': 'ERROR', 'object': json.loads(reply.read())}
            return
        while True:
            line = reply.readline()
            if not line:
                return
            yield json.loads(line)


class ApiServer(Api):
    """Starts a kube-apiserver, waits until it is ready, and is its client. Call close() to kill it.

    The arguments are those of RUN_APISERVER. For TLS to the store, `tls` has the paths of the CA,
    the certificate and the key.
    """

    def __init__(self, kube_dir, work, etcd_urls, port, *flags, tls=()):
        self.port = port
        self._script = subprocess.Popen(
            [
                RUN_APISERVER,
                kube_dir,
                work,
                etcd_urls,
                str(port),
                '--permit-address-sharing',
                *flags,
            ],
            env=os.environ | dict(zip(('ETCD_CA', 'ETCD_CERT', 'ETCD_KEY'), tls, strict=False)),
            stdout=subprocess.PIPE,
            process_group=0,
        )
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self.close)
            output = self._script.communicate()[0]
            assert self._script.returncode == 0, 'kube-apiserver did not become ready'
            self.pid = int(output)
            super().__init__(work, port)
            on_failure.pop_all()

    def close(self):
        """Kills the server, because its graceful shutdown can hang on the store.

        Returns when its port is free.
        """
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._script.pid, signal.SIGKILL)
        wait_until(self._is_port_free, lambda: f'port {self.port} is still in use')

    def _is_port_free(self):
        with socket.socket() as probe:
            return probe.connect_ex(('127.0.0.1', self.port)) != 0


def check(what, holds, detail=''):
    """Prints `what` if it holds, and raises AssertionError with `detail` otherwise."""
    assert holds, f'{what}: {detail}'
    print('ok ', what, flush=True)


def config_map(name, value):
    return {
        'apiVersion': 'v1',
        'kind': 'ConfigMap',
        'metadata': {'name': name},
        'data': {'value': value},
    }
