"""Writes a data directory and two backup targets for tests/integration/disk/stored_test.py.

Run it once for each new format, with a server that writes it. Never write a fixture again.
"""

import argparse
import json
import os
import pathlib
import shutil
import socket
import sys
import tarfile
import tempfile

from tests.harness import ROOT
from tests.harness.backups import BackupCluster, metric
from tests.harness.member_state import membership
from tests.harness.process import set_bin_dir, wait_until
from tests.harness.stored_data import SOCKET_PEER_FLAGS, prefix_quotas, write_with_backups

HOST_NAME = 'fixture'


def change_members(member):
    """Removes a learner and adds another. Like the member, they have no network address."""
    for name in 'removed', 'learner':
        added = {'peerURLs': [f'unix://{name}:2380'], 'isLearner': True}
        learner = member.call('cluster/member/add', added)['member']['ID']
        if name == 'removed':
            member.call('cluster/member/remove', {'ID': learner})


def write_cluster(server, out, encrypted):
    """Runs one member, and copies its data directory and its backup target into `out`."""
    with BackupCluster(1, encrypted) as cluster:
        (member,) = cluster.members
        member.binary = server
        member.flags += [*SOCKET_PEER_FLAGS, '--bcrypt-cost=4', '--strict-reconfig-check=false']
        member.start()
        change_members(member)
        member.ctl('quota', 'set', '/app/', '--keys=100')
        in_backup, latest = write_with_backups(cluster, member)
        last = len(latest['revisions'])
        wait_until(lambda: metric(member, 'index_revision') >= last, member.log)
        contents = {
            'in_backup': in_backup,
            'latest': latest,
            'members': membership(member),
            'quotas': prefix_quotas(member),
        }
        member.kill()  # The second half of the data is then only in the WAL.
        (member.dir / 'member/ballast').unlink(missing_ok=True)
        shutil.copytree(cluster.target, out / 'target')
        if encrypted:
            shutil.copy(cluster.key_file, out / 'key')
        else:
            shutil.copytree(member.dir, out / 'data')
        (out / 'contents.json').write_text(json.dumps(contents, indent=1))
        for path in out.rglob('*'):
            if path.is_file() and bytes(cluster.work) in path.read_bytes():
                sys.exit(f'{path.relative_to(out)} contains a path of this machine')


def without_owner(entry):
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ''
    return entry


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('bin', type=pathlib.Path, help="the directory of this version's programs")
    parser.add_argument('server', type=pathlib.Path, help='the `mainstay` that writes the data')
    parser.add_argument('name', help='the name of the fixture, such as format6')
    args = parser.parse_args()
    if socket.gethostname() != HOST_NAME:
        # RocksDB records the host name in its table files.
        script = f'hostname {HOST_NAME} && exec "$@"'
        command = ['unshare', '--map-root-user', '--uts', 'sh', '-c', script, 'sh']
        os.execvp('unshare', [*command, *sys.orig_argv])
    set_bin_dir(args.bin)
    with tempfile.TemporaryDirectory() as work:
        work = pathlib.Path(work)
        write_cluster(args.server.resolve(), work / 'plain', encrypted=False)
        write_cluster(args.server.resolve(), work / 'encrypted', encrypted=True)
        path = ROOT / f'tests/integration/disk/{args.name}.tar.xz'
        with tarfile.open(path, 'x:xz', preset=1) as archive:
            for name in 'plain', 'encrypted':
                archive.add(work / name, name, filter=without_owner)
    print(f'wrote {path}')


if __name__ == '__main__':
    main()
