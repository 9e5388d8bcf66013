"""recipes_test.py BIN_DIR: a member reports readiness to systemd's socket, has every metric that deploy/monitoring uses,
and answers the commands of docs/zookeeper.md as that page says."""
import contextlib
import http.client
import os
import pathlib
import re
import socket
import subprocess
import sys

SOURCE = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(SOURCE / 'tests/integration/disk'))
from members import TIMEOUT_S, Cluster

with contextlib.closing(Cluster(sys.argv[1], 1)) as cluster, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
    systemd.bind('')  # The kernel chooses an abstract name.
    systemd.settimeout(TIMEOUT_S)
    os.environ['NOTIFY_SOCKET'] = '@' + systemd.getsockname()[1:].decode()
    member = cluster.members[0]
    # The TLS metrics exist only if a listener has a certificate.
    cert, key = cluster.work / 'cert.pem', cluster.work / 'key.pem'
    subprocess.run(['openssl', 'req', '-x509', '-newkey', 'ed25519', '-nodes', '-subj', '/CN=member', '-out', cert, '-keyout', key],
                   check=True, capture_output=True)
    member.launch('--listen-metrics-urls', f'https://127.0.0.1:{cluster.reserve_port()}', '--cert-file', cert, '--key-file', key)
    assert systemd.recv(100) == b'READY=1'

    connection = http.client.HTTPConnection('127.0.0.1', member.port, timeout=TIMEOUT_S)
    connection.request('GET', '/metrics')
    served = set(re.findall(r'mainstay_\w+', connection.getresponse().read().decode()))
    for path in (SOURCE / 'deploy/monitoring').iterdir():
        used = set(re.findall(r'mainstay_\w+', path.read_text()))
        assert used and used <= served, (path, used - served)

    script = '\n'.join(re.findall(r'(?m)^    (.*)', (SOURCE / 'docs/zookeeper.md').read_text()))
    os.environ.update(PATH=f'{cluster.bin}:{os.environ["PATH"]}', ETCDCTL_ENDPOINTS=f'127.0.0.1:{member.port}',
                      ETCDCTL_COMMAND_TIMEOUT=f'{TIMEOUT_S}s')
    printed = subprocess.check_output(['bash', '-eo', 'pipefail', '-c', script], text=True, timeout=TIMEOUT_S)
    assert printed.splitlines() == re.findall(r'#> (.*)', script), printed
