# Runs a shadow beside the stacked etcd of a kubeadm cluster. It is a static pod, so it keeps running
# when the API server is down. Create the backup key and the backup directory first, and then copy
# this file to /etc/kubernetes/manifests on one control plane node.
# See docs/shadow.md#install-it.
apiVersion: v1
kind: Pod
metadata:
  name: mainstay-shadow
  namespace: kube-system
  # Do not add the label "component: etcd". kubeadm and monitoring stacks find the members by it.
  labels:
    app.kubernetes.io/name: mainstay-shadow
spec:
  hostNetwork: true
  # The kernel can then end a shadow that hangs during a snapshot. It would spare process 1.
  shareProcessNamespace: true
  # The pod has no priority class, so a node that runs out of memory kills it before etcd.
  securityContext:
    seccompProfile: {type: RuntimeDefault}
  containers:
  - name: shadow
    image: localhost/mainstay/etcd:3.7.4-mainstay.0.6.0
    command:
    - mainstay
    - --shadow=https://127.0.0.1:2379
    - --name=shadow
    - --data-dir=/var/lib/mainstay-shadow
    - --listen-metrics-urls=http://127.0.0.1:2481
    # These settings are variables so that mainstayctl and mainstayutl get them under kubectl exec.
    env:
    - {name: ETCDCTL_ENDPOINTS, value: "unix:///var/lib/mainstay-shadow/shadow.sock"}
    - {name: ETCDCTL_CERTS_DIR, value: /etc/kubernetes/pki/etcd}
    - {name: MAINSTAY_BACKUP_TO, value: "file:///mnt/backups/mainstay"}
    - {name: MAINSTAY_BACKUP_KEY_FILE, value: /etc/kubernetes/pki/etcd/backup.key}
    # The pod is ready while the shadow is current. It has no liveness probe, because the port is
    # closed until the first snapshot has arrived, and each restart would ask etcd for another.
    readinessProbe:
      httpGet: {host: 127.0.0.1, port: 2481, path: /readyz}
      timeoutSeconds: 10
    # The shadow sizes its caches and queues to fit the limit. See docs/sizing.md#memory.
    resources:
      requests: {cpu: 50m, memory: 100Mi}
      limits: {memory: 2Gi}
    # The user is root, because only root can read kubeadm's keys.
    securityContext:
      allowPrivilegeEscalation: false
      capabilities: {drop: [ALL]}
      readOnlyRootFilesystem: true
    volumeMounts:
    - {name: certificates, mountPath: /etc/kubernetes/pki/etcd, readOnly: true}
    - {name: data, mountPath: /var/lib/mainstay-shadow}
    - {name: backups, mountPath: /mnt/backups/mainstay}
    - {name: scratch, mountPath: /tmp}
  volumes:
  - {name: certificates, hostPath: {path: /etc/kubernetes/pki/etcd, type: Directory}}
  - {name: data, hostPath: {path: /var/lib/mainstay-shadow, type: DirectoryOrCreate}}
  # If the shared volume is not mounted, the pod waits. It does not write to the node's own disk.
  - {name: backups, hostPath: {path: /mnt/backups/mainstay, type: Directory}}
  - {name: scratch, emptyDir: {}}
