"""Lints and renders the Helm chart with Helm 3 and 4. It needs no cluster."""
import base64
import json
import re
import subprocess
import unittest

import yaml
from harness import ROOT

from kubernetes_cluster import CHART, HELM_VERSIONS, TAG, helm

OWN_SECRETS = {'tls': {'source': 'secret', 'serverSecret': 'a', 'peerSecret': 'b'}, 'auth': {'existingSecret': 'c'}}
EVERYTHING = {
    'tls': {'source': 'certManager', 'issuerRef': {'name': 'ca'}, 'extraDnsNames': ['*.example.com']},
    'backup': {'to': 's3://b/p?region=r&x=y', 'existingClaim': 'c', 'keySecret': 'k', 'credentialsSecret': 's'},
    'restore': {'from': 's3://b/old', 'args': ['--at=latest']},
    'monitoring': {'podMonitor': True, 'rules': True, 'dashboard': True, 'labels': {'team': 'a'}},
    'extraVolumes': [{'name': 'x', 'emptyDir': {}}], 'extraVolumeMounts': [{'name': 'x', 'mountPath': '/x'}],
    'extraEnv': [{'name': 'A', 'value': '1'}], 'tolerations': [{'operator': 'Exists'}], 'podLabels': {'a': 'b'}}
VARIANTS = [{}, OWN_SECRETS, EVERYTHING, {'replicas': 1, 'tls': {'clients': False}},
            {'tls': {'clients': False, 'peers': False}, 'auth': {'enabled': False}, 'networkPolicy': False}]


class Helm3Test(unittest.TestCase):
    version = HELM_VERSIONS[0]

    def helm(self, values, *command):
        return subprocess.run([helm(self.version), *command, ROOT / CHART, '--kube-version=1.34.0', '-n', 'ns', '-f', '-'], text=True,
                              input=json.dumps({'image': {'repository': 'r'}, 'fullnameOverride': 's'} | values), capture_output=True)

    def render(self, values):
        """Returns the objects by "KIND/NAME"."""
        done = self.helm(values, 'template')
        self.assertEqual(done.returncode, 0, done.stderr)
        return {f'{one["kind"]}/{one["metadata"]["name"]}': one for one in yaml.safe_load_all(done.stdout) if one}

    def test_each_variant_passes_lint_and_mounts_the_files_that_it_names(self):
        for values in VARIANTS:
            with self.subTest(values):
                lint = self.helm(values, 'lint', '--strict')
                self.assertEqual(lint.returncode, 0, lint.stdout)
                pod = self.render(values)['StatefulSet/s']['spec']['template']['spec']
                mounts = {mount['name']: mount['mountPath'] for mount in pod['containers'][0]['volumeMounts']}
                self.assertEqual(set(mounts), {'data'} | {volume['name'] for volume in pod['volumes']})
                self.assertLessEqual(set(re.findall(r'/etc/mainstay/\w+', str(pod))), set(mounts.values()))

    def test_wrong_values_are_refused(self):
        for values, error in (({'replicaCount': 5}, 'replicaCount'), ({'replicas': -1}, 'replicas'), ({'image': {}}, 'image.repository'),
                              ({'extraArgs': ['--force-new-cluster']}, 'extraArgs'), ({'tls': {'source': 'secret'}}, 'peerSecret'),
                              ({'tls': {'source': 'certManager'}}, 'issuerRef')):
            done = self.helm(values, 'template')
            self.assertNotEqual(done.returncode, 0, values)
            self.assertIn(error, done.stderr)

    def test_with_own_secrets_scaling_changes_only_one_number(self):
        objects = self.render(OWN_SECRETS)
        objects['StatefulSet/s']['spec']['replicas'] = 5
        self.assertEqual(self.render(OWN_SECRETS | {'replicas': 5}), objects)

    def test_only_the_peer_certificate_has_a_common_name(self):
        generated, requested = self.render({}), self.render(EVERYTHING)
        for role, name in (('peer', 'peer.s.ns'), ('server', ''), ('client', '')):
            subject = subprocess.check_output(['openssl', 'x509', '-noout', '-subject'],
                                              input=base64.b64decode(generated[f'Secret/s-{role}-tls']['data']['tls.crt']))
            self.assertEqual(subject.decode().rpartition('=')[2].strip(), name)
            self.assertEqual(requested[f'Certificate/s-{role}']['spec'].get('commonName', ''), name)
        self.assertIn("'--peer-cert-allowed-cn=peer.s.ns'", str(requested['StatefulSet/s']))

    def test_the_monitoring_objects_contain_the_shipped_files(self):
        objects, shipped = self.render(EVERYTHING), ROOT / 'deploy/monitoring'
        self.assertEqual(objects['PrometheusRule/s']['spec'], yaml.safe_load((shipped / 'rules.yaml').read_text()))
        self.assertEqual(objects['ConfigMap/s-dashboard']['data']['mainstay.json'], (shipped / 'dashboard.json').read_text())
        self.assertEqual(objects['PodMonitor/s']['metadata']['labels']['team'], 'a')

    def test_the_chart_has_the_version_of_the_static_pod(self):
        self.assertIn(f':{TAG}\n', (ROOT / 'deploy/kubernetes/etcd.yaml').read_text())
        self.assertEqual(yaml.safe_load((ROOT / CHART / 'Chart.yaml').read_text())['version'], TAG.partition('-mainstay.')[2])


class Helm4Test(Helm3Test):
    version = HELM_VERSIONS[1]


if __name__ == '__main__':
    unittest.main()
