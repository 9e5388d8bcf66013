"""Parts of the servers with which tests imitate other systems."""

import ssl
import threading


class Background:
    """A mixin for the classes of socketserver.

    It serves on a thread of its own, from start() until close().
    """

    def start(self):
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()


def server_context(pem):
    """Returns a server's SSLContext for a file that holds a certificate and its key."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)
    return context
