"""Limits the memory of a process as a container does, with cgroup v1 or v2."""

import contextlib
import os
import pathlib
import re
import shlex

MOUNT = pathlib.Path('/sys/fs/cgroup')
ADVICE = 'run as root, and with cgroup v2 under `systemd-run --scope -p Delegate=yes`'


def _own_cgroup():
    """Returns the directory of this process's memory cgroup, and whether it has version 1."""
    text = pathlib.Path('/proc/self/cgroup').read_text()
    if v1 := re.search(r'^\d+:memory:/(.*)', text, re.M):
        return MOUNT / 'memory' / v1[1], True
    return MOUNT / re.search(r'^0::/(.*)', text, re.M)[1], False


def _move_processes(source, target):
    for pid in (source / 'cgroup.procs').read_text().split():
        with contextlib.suppress(ProcessLookupError):
            (target / 'cgroup.procs').write_text(pid)


class MemoryCgroup(contextlib.ExitStack):
    """A child of this process's cgroup with `limit` bytes of memory and no swap.

    Raises RuntimeError if it cannot be made.

    Use it in a `with` statement, and end its processes before that ends.
    """

    def __init__(self, limit):
        super().__init__()
        parent, self._v1 = _own_cgroup()
        try:
            if not self._v1:
                self._enable_controller(parent)
            self._dir = self._make_child(parent, 'member')
            limit_file = self._dir / ('memory.limit_in_bytes' if self._v1 else 'memory.max')
            limit_file.write_text(str(limit))
            swap = self._dir / ('memory.swappiness' if self._v1 else 'memory.swap.max')
            if swap.exists():  # A kernel without swap lacks the file.
                swap.write_text('0')
        except OSError as error:
            self.close()
            raise RuntimeError(f'cannot make a memory cgroup ({error}); {ADVICE}') from error

    def _make_child(self, parent, name):
        child = parent / f'scorecard-{os.getpid()}-{name}'
        child.mkdir()
        self.callback(child.rmdir)
        return child

    def _enable_controller(self, parent):
        """Version 2 limits children only if their parent has no processes, so those move to another
        child for the time.
        """
        control = parent / 'cgroup.subtree_control'
        if 'memory' not in control.read_text().split():
            others = self._make_child(parent, 'others')
            self.callback(_move_processes, others, parent)
            _move_processes(parent, others)
            control.write_text('+memory')
            self.callback(control.write_text, '-memory')

    def wrap(self, binary, directory):
        """Returns a script in `directory` that runs `binary` in the cgroup, so that the binary sees
        the limit when it starts.
        """
        script = directory / 'limited'
        script.write_text(
            f'#!/bin/sh -e\necho $$ >{shlex.quote(str(self._dir))}/cgroup.procs\n'
            f'exec {shlex.quote(str(binary))} "$@"\n'
        )
        script.chmod(0o755)
        return script

    def kills(self):
        """Returns how many processes the kernel has killed for lack of memory."""
        events = (self._dir / ('memory.oom_control' if self._v1 else 'memory.events')).read_text()
        return int(re.search(r'^oom_kill (\d+)', events, re.M)[1])
