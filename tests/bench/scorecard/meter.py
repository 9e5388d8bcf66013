"""Measures the processor time of servers and tools together."""

import contextlib
import resource
import subprocess
import tempfile

from tests.bench.servers import cpu_seconds_of


class Meter:
    """Adds up the processor time of the Processes in `daemons` and of the tools that it runs.

    Both clocks count nanoseconds. This script's own time, and that of the load generators, is left
    out, because it is the same for every server.
    """

    def __init__(self, *daemons):
        self.daemons, self._tool_seconds = list(daemons), 0

    def seconds(self):
        """Returns the processor time so far. A tool counts once it has ended."""
        return self._tool_seconds + sum(cpu_seconds_of(each.process.pid) for each in self.daemons)

    def milliseconds(self, action, times=1):
        """Calls `action` so many times, and returns the mean processor time of one call."""
        before = self.seconds()
        for _ in range(times):
            action()
        return 1000 * (self.seconds() - before) / times

    @contextlib.contextmanager
    def running(self, *command, stdin=b''):
        """Yields the Popen of a tool, whose output is a pipe, and kills it after the block.

        An exception from the block gets the command and its error output as a note.
        """
        command = list(map(str, command))
        with tempfile.TemporaryFile() as given, tempfile.TemporaryFile() as errors:
            given.write(stdin)
            given.seek(0)
            before = _seconds_of_ended_children()
            with subprocess.Popen(
                command, stdin=given, stdout=subprocess.PIPE, stderr=errors
            ) as tool:
                try:
                    yield tool
                except Exception as error:
                    errors.seek(0)
                    error.add_note(f'{command}: {errors.read()[-2000:].decode(errors="replace")}')
                    raise
                finally:
                    tool.kill()
            self._tool_seconds += _seconds_of_ended_children() - before

    def run(self, *command, shows=b'', count=1, stdin=b''):
        """Runs a tool to its end, and returns its output.

        Raises unless it succeeds, and prints `shows` at least `count` times.
        """
        with self.running(*command, stdin=stdin) as tool:
            output = tool.stdout.read()
            assert tool.wait() == 0, f'a tool exited with status {tool.returncode}: {output[:300]}'
            assert output.count(shows) >= count, f'{count} × {shows} is not in {output[:300]}'
        return output

    def run_until(self, *command, shows, count=1):
        """Runs a tool that does not end by itself, until it has printed `shows` `count` times."""
        with self.running(*command) as tool:
            rest = b''
            while count > 0:
                chunk = tool.stdout.read1(1 << 20)
                assert chunk, f'a tool ended before it printed {shows} another {count} times'
                text = rest + chunk
                count -= text.count(shows)
                rest = text[max(0, len(text) - len(shows) + 1) :]


def _seconds_of_ended_children():
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime
