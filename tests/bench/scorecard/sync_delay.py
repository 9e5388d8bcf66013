"""Delays the calls of fsync() and fdatasync() that members make.

The mechanism is that of tests/go/partial/disk.go: a seccomp filter makes each call wait for this
process's permission. It treats Mainstay and etcd alike, and slows no other system call. See
seccomp_unotify(2).
"""

import concurrent.futures
import contextlib
import ctypes
import fcntl
import os
import platform
import select
import struct
import threading
import time

# The numbers of seccomp(), fsync() and fdatasync().
SYSTEM_CALLS = {'x86_64': (317, 74, 75), 'aarch64': (277, 82, 83)}
PR_SET_NO_NEW_PRIVS, SET_MODE_FILTER = 38, 1
# With the second flag, only a fatal signal interrupts a delayed call, as with a real disk.
NEW_LISTENER, WAIT_KILLABLE_RECV = 8, 32
LOAD_NUMBER, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06  # The instructions of the filter.
ALLOW, NOTIFY = 0x7FFF0000, 0x7FC00000
RECEIVE, SEND, CONTINUE = 0xC0502100, 0xC0182101, 1
NOTIFICATION = struct.Struct('QI68x')  # It starts with its ID and the calling thread.
CALLS_MAX = 100  # This is more than the members have threads that sync.


def _filter_this_thread():
    """Installs the filter, which child processes inherit. Returns its listener's descriptor."""
    seccomp, fsync, fdatasync = SYSTEM_CALLS[platform.machine()]
    program = [
        (LOAD_NUMBER, 0, 0, 0),
        (JUMP_IF_EQUAL, 2, 0, fsync),
        (JUMP_IF_EQUAL, 1, 0, fdatasync),
        (RETURN, 0, 0, ALLOW),
        (RETURN, 0, 0, NOTIFY),
    ]
    code = ctypes.create_string_buffer(b''.join(struct.pack('HBBI', *line) for line in program))
    header = struct.pack('HP', len(program), ctypes.addressof(code))
    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
    listener = libc.syscall(seccomp, SET_MODE_FILTER, NEW_LISTENER | WAIT_KILLABLE_RECV, header)
    if listener < 0:
        raise OSError(ctypes.get_errno(), 'seccomp notifications need Linux 5.19 or later')
    return listener


class SyncDelay:
    """Calls `start`, and can then delay the syncs of the members that it has started."""

    def __init__(self, start):
        self.delayed = set()  # The members that have had a sync delayed.
        self._members, self._seconds = [], 0
        # A filter cannot be removed, so it gets a thread that ends.
        with concurrent.futures.ThreadPoolExecutor(1) as filtered:
            self._listener = filtered.submit(_filter_this_thread).result()
            threading.Thread(target=self._listen, daemon=True).start()
            filtered.submit(start).result()

    @contextlib.contextmanager
    def of(self, members, seconds):
        """Delays each sync that these members begin during the `with` block."""
        self._members, self._seconds = members, seconds
        try:
            yield
        finally:
            self._members = []

    def _listen(self):
        """Answers the calls until all processes with the filter have ended."""
        poller = select.poll()
        poller.register(self._listener, select.POLLIN)
        with concurrent.futures.ThreadPoolExecutor(CALLS_MAX) as pool:
            while poller.poll()[0][1] & select.POLLIN:
                notification = bytearray(NOTIFICATION.size)
                with contextlib.suppress(FileNotFoundError):  # The caller was interrupted.
                    fcntl.ioctl(self._listener, RECEIVE, notification)
                    pool.submit(self._answer, *NOTIFICATION.unpack(notification))
        os.close(self._listener)

    def _answer(self, call, thread):
        for member in self._members:
            if os.path.exists(f'/proc/{member.process.pid}/task/{thread}'):
                self.delayed.add(member)
                time.sleep(self._seconds)
        with contextlib.suppress(FileNotFoundError):  # The caller has been killed.
            fcntl.ioctl(self._listener, SEND, struct.pack('QqiI', call, 0, 0, CONTINUE))
