"""Creates a Kubernetes cluster of two nodes in two zones, with DNS, volumes and Helm."""

import re
import shutil

import yaml

from tests.harness import ROOT, conda
from tests.kubeadm import images
from tests.kubeadm.nodes import SCRIPT, eventually, start_nodes

CHART = 'deploy/helm/mainstay'
REPOSITORY = 'registry.example.com/mainstay/etcd'
TAG = yaml.safe_load((ROOT / CHART / 'Chart.yaml').read_text())['appVersion']
HELM_VERSIONS = ('3.14.4', '4.2.0')
# The nodes have no kube-proxy, so the first node itself has the address of the Service
# "kubernetes".
API_ADDRESS = '10.96.0.1'
# The cache keeps old addresses and missing names for a while, as in a real cluster.
COREFILE = """. {
  kubernetes cluster.local {
    kubeconfig /etc/kubernetes/admin.conf kubernetes-admin@kubernetes
    ttl 10
  }
  cache 10
}
"""


def helm(version):
    """Returns the path of Helm `version`, and installs it if necessary."""
    return conda.install(f'helm/{version}', [f'kubernetes-helm={version}'], ['helm']) / 'helm'


def _configuration(node):
    settings = {
        document['kind']: document
        for document in yaml.safe_load_all(SCRIPT.with_name('settings.yaml').read_text())
    }
    del settings['JoinConfiguration']
    settings['InitConfiguration']['localAPIEndpoint'] = {'bindPort': 443}
    settings['KubeletConfiguration']['clusterDNS'] = [node.address]
    settings['ClusterConfiguration'] |= {
        'kubernetesVersion': f'v{conda.KUBERNETES}',
        'imageRepository': images.REPOSITORY,
    }
    return yaml.safe_dump_all(
        {'apiVersion': 'kubeadm.k8s.io/v1beta4'} | document for document in settings.values()
    )


def _volumes(work):
    """Yields enough volumes for all stages, and the claim "backups".

    Every node can mount every volume.
    """
    anywhere = {
        'required': {
            'nodeSelectorTerms': [
                {'matchExpressions': [{'key': 'kubernetes.io/os', 'operator': 'Exists'}]}
            ]
        }
    }
    for name in ['backups', *(f'volume-{n}' for n in range(24))]:
        (work / 'shared' / name / 'lost+found').mkdir(parents=True)
        yield {
            'apiVersion': 'v1',
            'kind': 'PersistentVolume',
            'metadata': {'name': name},
            'spec': {
                'capacity': {'storage': '8Gi'},
                'local': {'path': f'/mnt/backups/{name}'},
                'nodeAffinity': anywhere,
                'accessModes': ['ReadWriteMany' if name == 'backups' else 'ReadWriteOnce'],
            },
        }
    yield {
        'apiVersion': 'v1',
        'kind': 'PersistentVolumeClaim',
        'metadata': {'name': 'backups'},
        'spec': {'accessModes': ['ReadWriteMany'], 'resources': {'requests': {'storage': '8Gi'}}},
    }


def create(work, log, image, etcd, helm_version):
    """Creates the cluster, and returns its first node.

    `image` is Mainstay's OCI layout, and `etcd` is a binary or None.
    """
    kubernetes = conda.kubernetes().parents[1]
    programs = [
        helm(helm_version),
        conda.install('coredns/1.8.4', ['coredns=1.8.4'], ['coredns']) / 'coredns',
    ]
    names = images.image_names(kubernetes, conda.KUBERNETES)
    first, second = nodes = start_nodes(work, 2, kubernetes, names['pause'], log)
    control_plane = images.make_kubernetes_image(kubernetes, conda.KUBERNETES, work)
    etcd_image = images.make_etcd_image(etcd, work) if etcd else None
    for node in nodes:
        node.install_kubernetes(conda.KUBERNETES)
        node.import_image(control_plane, [names[name] for name in (*images.CONTROL_PLANE, 'pause')])
        if etcd_image:
            node.import_image(etcd_image, ['registry.example.com/etcd:3.5'])
        node.import_image(image, [names['etcd'], f'{REPOSITORY}:{TAG}', f'{REPOSITORY}:next'], TAG)
    for program in programs:
        shutil.copy(program, first.path('/local/bin'))
    shutil.copytree(ROOT / CHART, first.path(f'/root/{CHART}'))
    shutil.copytree(ROOT / 'tests/helm/bitnami-layout', first.path('/root/bitnami-layout'))
    shutil.copy(ROOT / 'tests/helm/writer.py', first.path('/root'))
    first.path('/root/Corefile').write_text(COREFILE)
    first.path('/root/kubeadm.yaml').write_text(_configuration(first))

    join = re.search(r'kubeadm join .*\\\n.*', first.sh('kubeadm init --config kubeadm.yaml'))[0]
    first.sh(
        f'ip address add {API_ADDRESS}/32 dev lo; setsid -f coredns >/var/log/coredns.log 2>&1'
    )
    second.sh(
        f'ip route add {API_ADDRESS} via {first.address}; '
        f'{join} --ignore-preflight-errors SystemVerification'
    )
    for node in nodes:
        first.sh(f'kubectl label node {node.name} topology.kubernetes.io/zone=zone{node.number}')
    first.sh('kubectl label namespace default pod-security.kubernetes.io/enforce=restricted')
    first.sh('kubectl create -f -', yaml.safe_dump_all(_volumes(work)))
    wait_for_dns = (
        'kubectl wait --for condition=Ready node --all; '
        'getent hosts kubernetes.default.svc.cluster.local'
    )
    eventually(lambda: first.sh(wait_for_dns))
    return first
