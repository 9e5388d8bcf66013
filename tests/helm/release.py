"""Controls one Helm release and its writing client, and checks the members."""

import base64
import functools
import json

from tests.helm.kubernetes_cluster import CHART
from tests.kubeadm.nodes import eventually, require


def _as_write(kv):
    """Returns a key-value from mainstayctl's JSON in the form of Release.acknowledged()."""
    key, value = base64.b64decode(kv['key']).decode(), base64.b64decode(kv['value']).decode()
    return key, value, str(kv['mod_revision'])


class Release:
    """The release `name`, whose StatefulSet is `pods`. All commands run on `node`."""

    def __init__(self, node, name, pods):
        self.node, self.sh, self.name, self.pods = node, node.sh, name, pods
        self.files = node.path(f'/root/{name}')  # The directory of writer.py.
        self.cluster_id = None

    def get(self, objects):
        """Returns the parsed output of `kubectl get`."""
        return json.loads(self.sh(f'kubectl get {objects} -o json'))

    def ctl(self, ordinal, arguments):
        """Runs mainstayctl in a pod, and returns the parsed output."""
        return json.loads(
            self.sh(f'kubectl exec {self.pods}-{ordinal} -- mainstayctl {arguments} -w json')
        )

    def upgrade(self, flags=''):
        """Upgrades the release to values.yaml and `flags`, and waits for its pods."""
        self.sh(f'helm upgrade {self.name} {CHART} -f values.yaml {flags} --wait --timeout 15m')

    def scale(self, replicas):
        """Scales the StatefulSet without Helm, and waits until it has that many pods."""
        self.sh(f'kubectl scale statefulset {self.pods} --replicas {replicas}')
        eventually(
            lambda: require(len(self.list_pods()) == replicas, f'there are not {replicas} pods')
        )

    def list_pods(self):
        return self.get(f'pods -l app.kubernetes.io/instance={self.name}')['items']

    def start_writer(self, *secrets):
        """Starts the client, with the files in these Secrets."""
        self.files.mkdir(exist_ok=True)
        for secret in secrets:
            for name, value in self.get(f'secret {secret}')['data'].items():
                (self.files / name).write_bytes(base64.b64decode(value))
        self.sh(
            f'rm -f {self.name}/stop; '
            f'setsid -f python3 writer.py {self.pods} {self.name} >>{self.name}/acknowledged '
            '2>>/var/log/writer.log'
        )

    def stop_writer(self):
        (self.files / 'stop').touch()
        eventually(lambda: require(not self.node.pids('python3'), 'the client still runs'))

    def acknowledged(self):
        """Returns the key, the value and the revision of every acknowledged write."""
        return {
            tuple(line.split())
            for line in (self.files / 'acknowledged').read_text().split('\n')[:-1]
        }

    def await_writes(self):
        """Waits until the client has made 20 more writes."""
        before = len(self.acknowledged())
        eventually(
            lambda: require(len(self.acknowledged()) >= before + 20, 'the client cannot write')
        )

    def check(self, replicas=3):
        """Checks that exactly the pods are voters of the same cluster, and that each has every
        acknowledged write.

        Returns the member IDs.
        """
        names = [f'{self.pods}-{n}' for n in range(replicas)]

        def settled():
            self.sh(f'kubectl rollout status statefulset {self.pods} --timeout 30s')
            require(len(self.list_pods()) == replicas, 'surplus pods still run')
            members = self.ctl(0, 'member list')['members']
            listed = sorted(member.get('name', '') for member in members)
            require(listed == names, f'the members are not {names}: {members}')
            learners = [member for member in members if member.get('isLearner')]
            require(not learners, f'these members are still learners: {learners}')
            return {member['ID'] for member in members}

        ids = eventually(settled)
        self.await_writes()
        expected = self.acknowledged()
        for ordinal, name in enumerate(names):
            response = eventually(functools.partial(self.ctl, ordinal, 'get /written/ --prefix'))
            self.cluster_id = self.cluster_id or response['header']['cluster_id']
            assert response['header']['cluster_id'] == self.cluster_id, (
                f'{name} is in a second cluster'
            )
            lost = expected - set(map(_as_write, response.get('kvs', [])))
            assert not lost, f'{name} lacks {len(lost)} acknowledged writes, such as {min(lost)}'
        return ids
