"""A FaultyLink that makes the bucket behind it write-once, as a retention policy without versioning
does.
"""

import collections
import threading
import time

from tests.integration.backup.s3_servers import FaultyLink, Relay, error

GOOGLE = 403, 'RetentionPolicyNotMet'
CLOUDFLARE = 409, 'ObjectLockedByBucketPolicy'
ALIBABA = 409, 'FileImmutable'
NO_REASON = 403, 'AccessDenied'


class WriteOnceRelay(Relay):
    def forward(self):
        link = self.server
        name, _, query = self.path.partition('?')
        puts = self.command == 'PUT' and not query
        completes_upload = self.command == 'POST' and 'uploadId=' in query
        deletes = self.command == 'DELETE' and not query
        stores = puts or completes_upload
        if not stores and not deletes:
            return super().forward()
        with link.locks[hash(name) % len(link.locks)]:
            if name in link.stored_at and time.monotonic() - link.stored_at[name] < link.period:
                self.read_body()
                link.refused[self.command] += 1
                return error(*link.refusal)
            response = super().forward()
            if response[0] < 300 and stores:
                link.stored_at[name] = time.monotonic()
            elif response[0] < 300:
                link.stored_at.pop(name, None)
            return response


class WriteOnceLink(FaultyLink):
    """Refuses to replace or delete an object until it is `period` seconds old. A test may change
    `period` at any time.

    `refusal` holds the HTTP status and the error code. `refused` counts the refusals by method.
    """

    def __init__(self, behind, period=float('inf'), refusal=GOOGLE):
        super().__init__(behind)
        self.period, self.refusal = period, refusal
        self.stored_at, self.refused = {}, collections.Counter()
        self.locks = [threading.Lock() for _ in range(64)]
        self.RequestHandlerClass = WriteOnceRelay

    def names(self, part):
        """Returns the paths of the stored objects that contain `part`."""
        return [name for name in list(self.stored_at) if part in name]
