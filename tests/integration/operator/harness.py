"""What the tests of this folder share. Their first argument is the folder of the programs."""
import http.client
import json
import pathlib
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / 'disk'))
from members import TIMEOUT_S, Cluster, encode, until

BIN = pathlib.Path(sys.argv.pop(1)).resolve()


def lines(member, message):
    """Returns the complete log lines with this message."""
    return [json.loads(line) for line in member.log().split('\n')[:-1] if f'"msg":"{message}"' in line]


def await_line(member, message, fits=lambda line: True):
    return until(lambda: next(filter(fits, lines(member, message)), None), member.log)


def address(member):
    return f'127.0.0.1:{member.port}'


def run(program, *arguments, **options):
    return subprocess.run([BIN / program, *arguments], capture_output=True, text=True, timeout=TIMEOUT_S, **options)


def ctl(member, *arguments):
    return member.cluster.run('mainstayctl', '--endpoints', address(member), '--command-timeout=60s', '--dial-timeout=60s', *arguments)


def enable_auth(member, password):
    member.call('auth/user/add', {'name': 'root', 'password': password})
    ctl(member, 'auth', 'enable')


def certificate(folder, name):
    """Makes a self-signed certificate for loopback. Returns one file with it and its key."""
    path = folder / f'{name}.pem'
    path.write_bytes(subprocess.run(
        ['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', '-',
         '-subj', f'/CN={name}', '-addext', 'subjectAltName=IP:127.0.0.1'], check=True, capture_output=True).stdout)
    return path


class OperatorTest(unittest.TestCase):
    def cluster(self, size, *flags):
        cluster = Cluster(BIN, size, '--unsafe-no-fsync', '--bcrypt-cost=4', *flags)
        self.addCleanup(cluster.close)
        return cluster

    def member(self, *flags):
        member, = self.cluster(1).members
        member.start(*flags)
        return member

    def connect(self, member, source='127.0.0.1'):
        connection = http.client.HTTPConnection('127.0.0.1', member.port, TIMEOUT_S, (source, 0))
        self.addCleanup(connection.close)
        return connection

    def get(self, member, path):
        connection = self.connect(member)
        connection.request('GET', path)
        response = connection.getresponse()
        answer = response.status, response.read()
        connection.close()
        return answer

    def spawn_ctl(self, member, *arguments, **options):
        process = subprocess.Popen([BIN / 'mainstayctl', '--endpoints', address(member), '--dial-timeout=60s', *arguments], **options)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process
