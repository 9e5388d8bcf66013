"""Finds the binaries under test, runs commands, and controls background processes."""

import json
import os
import pathlib
import signal
import subprocess
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]  # The root of the repository.
# The default limit of every wait. It is generous because test machines are often overloaded.
TIMEOUT_S = 60
# A command prefix that makes root obey file permissions, so that tests can provoke "Permission
# denied" as any user.
UNPRIVILEGED = (
    ['setpriv', '--bounding-set=-dac_override,-dac_read_search'] if os.geteuid() == 0 else []
)

_bin_dir = ROOT / 'build/release/bin'


def set_bin_dir(directory):
    """Sets the directory that contains the binaries under test."""
    global _bin_dir
    _bin_dir = pathlib.Path(directory).resolve()


def binary(name):
    """Returns the path of a binary under test. An absolute path is returned unchanged."""
    return _bin_dir / name


def wait_until(condition, describe=str, timeout=TIMEOUT_S, interval=0.01):
    """Polls `condition` and returns its first true result.

    Raises AssertionError after `timeout` seconds. The message includes the result of `describe()`,
    usually a server log.
    """
    deadline = time.monotonic() + timeout
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f'timed out: {describe()}')
        time.sleep(interval)
    return result


def run(name, *arguments, **options):
    """Runs a binary until it exits and returns the CompletedProcess.

    `options` are passed to subprocess.run().
    """
    options = {'capture_output': True, 'text': True, 'timeout': TIMEOUT_S, **options}
    return subprocess.run([*UNPRIVILEGED, binary(name), *map(str, arguments)], **options)


def check_output(name, *arguments, **options):
    """Runs a binary and returns its standard output.

    Raises AssertionError with its standard error if it fails.
    """
    done = run(name, *arguments, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


class Process:
    """A background process whose output goes to a log file.

    It can be spawned again after it has exited.
    """

    def __init__(self, log_path):
        self.log_path = pathlib.Path(log_path)
        self.process = None  # The Popen object of the most recent spawn().

    def spawn(self, *command, **options):
        """Empties the log, starts the command and returns self.

        `options` are passed to subprocess.Popen().
        """
        with open(self.log_path, 'wb') as log:
            self.process = subprocess.Popen(command, **{'stdout': log, 'stderr': log, **options})
        return self

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def pause(self):
        """Freezes the process, and returns once all its threads have stopped or it has exited."""
        self.process.send_signal(signal.SIGSTOP)
        if self.process.returncode is None:
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def kill(self, how=signal.SIGKILL, timeout=TIMEOUT_S):
        """Sends the signal, waits for the process to exit, and returns its exit status.

        Does nothing before spawn().
        """
        if self.process is None:
            return None
        self.process.send_signal(how)
        return self.process.wait(timeout)

    def stop(self):
        """Shuts the process down with SIGTERM and returns its exit status."""
        return self.kill(signal.SIGTERM)

    def close(self):
        """Kills the process and closes any pipes to it."""
        if self.process is not None:
            with self.process:
                self.process.kill()

    def log(self):
        """Returns everything that the process has printed since it was last spawned."""
        return self.log_path.read_text(errors='replace')

    def log_tail(self):
        return self.log()[-4000:]

    def wait_for_log(self, text, count=1):
        """Waits until the log contains `text` `count` times or the process exits.

        Returns whether it is still running.
        """
        wait_until(lambda: self.log().count(text) >= count or not self.is_running(), self.log)
        return self.is_running()

    def expect_log(self, text, count=1):
        """Waits until the log contains `text` `count` times and returns the log.

        The process may have exited.
        """
        wait_until(lambda: self.log().count(text) >= count, self.log_tail)
        return self.log()

    def log_entries(self, message):
        """Returns the parsed JSON log lines whose "msg" field is `message`.

        Ignores a partly written last line.
        """
        return [
            json.loads(line) for line in self.log().split('\n')[:-1] if f'"msg":"{message}"' in line
        ]

    def wait_for_entry(self, message, matches=lambda entry: True):
        """Waits for a JSON log line with this message for which `matches` is true. Returns it."""
        return wait_until(lambda: next(filter(matches, self.log_entries(message)), None), self.log)
