"""A small client for a real kube-apiserver, and the path of the script that starts one."""
import http.client
import json
import os
import ssl
import threading
import urllib.parse

from .process import ROOT

RUN_APISERVER = ROOT / "tests/harness/shell/run-apiserver.sh"


class Api:
    """A client that talks JSON over HTTPS to one API server, with the admin token."""

    def __init__(self, work, port, timeout=120):
        self.port, self.timeout = port, timeout
        self.token = open(os.path.join(work, "tokens.csv")).read().split(",")[0]
        self.context = ssl.create_default_context(cafile=os.path.join(work, "certs/apiserver.crt"))
        self.local = threading.local()

    def connect(self):
        return http.client.HTTPSConnection("127.0.0.1", self.port, context=self.context, timeout=self.timeout)

    def call(self, method, path, body=None, query=None, content="application/json"):
        if query:
            path += "?" + urllib.parse.urlencode(query)
        headers = {"Authorization": "Bearer " + self.token, "Content-Type": content, "Accept": "application/json"}
        data = json.dumps(body) if body is not None else None
        for attempt in (0, 1):
            if getattr(self.local, "connection", None) is None:
                self.local.connection = self.connect()
            try:
                self.local.connection.request(method, path, data, headers)
                reply = self.local.connection.getresponse()
                text = reply.read()
                return reply.status, json.loads(text) if text[:1] == b"{" else text.decode()
            except (http.client.HTTPException, OSError):
                self.local.connection = None
                if attempt or method != "GET":
                    raise

    def watch(self, path, query):
        """Yields events until the server ends the watch."""
        connection = self.connect()
        connection.request("GET", path + "?" + urllib.parse.urlencode(dict(query, watch="1")),
                           headers={"Authorization": "Bearer " + self.token, "Accept": "application/json"})
        reply = connection.getresponse()
        if reply.status != 200:
            yield {"type": "ERROR", "object": json.loads(reply.read())}
            return
        while True:
            line = reply.readline()
            if not line:
                return
            yield json.loads(line)


def config_map(name, value):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"value": value}}
