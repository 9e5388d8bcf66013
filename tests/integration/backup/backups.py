"""A cluster that makes backups, and the tools that read them."""
import contextlib
import datetime
import http.client
import json
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / 'disk'))
from members import TIMEOUT_S, Cluster, encode, until  # noqa: E402

EVERYTHING = {'key': encode('\0'), 'range_end': encode('\0')}


def now():
    return datetime.datetime.now(datetime.timezone.utc).isoformat()


def ask(member, method, path, body=None):
    """One attempt; returns the status and the text."""
    with contextlib.closing(http.client.HTTPConnection('127.0.0.1', member.port, timeout=TIMEOUT_S)) as connection:
        connection.request(method, path, body and json.dumps(body), member.headers)
        response = connection.getresponse()
        return response.status, response.read().decode()


def metric(member, name):
    return float(ask(member, 'GET', '/metrics')[1].split(f'\nmainstay_backup_{name} ')[1].split('\n')[0])


def state(member):
    """The revision, the compacted revision and HashKV."""
    member.call('kv/range', {'key': encode('barrier')})
    answer = member.call('maintenance/hashkv', {})
    return int(answer['hash_revision']), int(answer['compact_revision']), answer['hash']


class BackedUp(Cluster):
    """Its members back up to `url`, which is a directory at first."""

    def __init__(self, bin_dir, size):
        super().__init__(bin_dir, size)
        self.target, self.scratch, self.key_file = self.work / 'target', self.work / 'scratch', self.work / 'key'
        self.target.mkdir()
        self.scratch.mkdir()
        self.key_file.write_text('5e' * 32 + '\n')
        self.configure(f'file://{self.target}')

    def configure(self, url, *flags, access=()):
        """`access` has the flags that both the members and mainstayutl get."""
        self.url, self.access = url, access
        self.flags = ['--backup-to', url, '--backup-log-every=100ms', '--backup-keep-log=1d', '--unsafe-no-fsync', *access, *flags]

    def running(self):
        return [m for m in self.members if m.process and m.process.poll() is None and m.program.name == 'mainstay']

    def logs(self):
        return '\n'.join(m.log()[-4000:] for m in self.members if m.process)

    def await_saved(self, member):
        """Waits until the member's present state can be restored, and returns that state."""
        present = state(member)
        until(lambda: any(metric(m, 'log_revision') >= present[0] and metric(m, 'revision') for m in self.running()), self.logs)
        return present

    def await_backup(self, member):
        present = state(member)
        until(lambda: any(metric(m, 'revision') >= present[0] for m in self.running()), self.logs)
        return present

    def command(self, *arguments):
        return ['env', f'TMPDIR={self.scratch}', self.bin / 'mainstayutl', *map(str, arguments), *self.access]

    def attempt(self, *arguments):
        done = subprocess.run(self.command(*arguments), capture_output=True, text=True, timeout=TIMEOUT_S)
        assert not list(self.scratch.iterdir()), 'scratch files were left'
        return done

    def utl(self, *arguments):
        done = self.attempt(*arguments)
        assert done.returncode == 0, done.stdout + done.stderr + self.logs()
        return done.stdout

    def rows(self, *arguments):
        return [list(row.values()) for row in json.loads(self.utl(*arguments, '-w', 'json'))]

    def backups(self):
        return [row[0] for row in self.rows('snapshot', 'ls', '--backups', self.url)]

    def histories(self):
        """The IDs of the histories that have backups, the most recently written one last."""
        return list(dict.fromkeys(row[-1] for row in self.rows('snapshot', 'ls', '--backups', self.url)))

    def refusal(self, *flags):
        """The error of a restore that must fail and make no directory."""
        done = self.attempt('restore', '--from', self.url, '--data-dir', self.work / 'refused', *flags)
        assert done.returncode == 1 and not (self.work / 'refused').exists(), done
        return done.stderr

    @contextlib.contextmanager
    def restored(self, *flags):
        """A running member of a new cluster."""
        with contextlib.closing(Cluster(self.bin, 1, '--unsafe-no-fsync')) as other:
            member = other.members[0]
            self.utl('restore', '--from', self.url, *member.identity_flags(), *flags)
            member.start()
            yield member

    def restored_state(self, *flags):
        with self.restored(*flags) as member:
            return state(member)
