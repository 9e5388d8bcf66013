# The tests add these settings to those that the documentation shows. They adapt kubeadm and the kubelet to the nodes
# of nodes.sh, and allow for a slow machine. None of them is a setting of the members.
kind: InitConfiguration
nodeRegistration: {taints: [], ignorePreflightErrors: [SystemVerification]}
timeouts: {controlPlaneComponentHealthCheck: 10m, kubernetesAPICall: 3m}
---
kind: JoinConfiguration
nodeRegistration: {taints: [], ignorePreflightErrors: [SystemVerification]}
timeouts: {controlPlaneComponentHealthCheck: 10m, kubernetesAPICall: 3m}
---
kind: ClusterConfiguration
apiServer:
  extraVolumes: [{name: programs, hostPath: /opt/kube, mountPath: /opt/kube, readOnly: true}]
controllerManager:
  extraVolumes: [{name: programs, hostPath: /opt/kube, mountPath: /opt/kube, readOnly: true}]
  extraArgs:
  - {name: flex-volume-plugin-dir, value: /var/lib/volume-plugins}  # The default is below /usr, which is read-only.
  - {name: leader-elect-lease-duration, value: 30s}
  - {name: leader-elect-renew-deadline, value: 25s}
scheduler:
  extraVolumes: [{name: programs, hostPath: /opt/kube, mountPath: /opt/kube, readOnly: true}]
  extraArgs:
  - {name: leader-elect-lease-duration, value: 30s}
  - {name: leader-elect-renew-deadline, value: 25s}
dns: {disabled: true}
proxy: {disabled: true}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
volumePluginDir: /var/lib/volume-plugins
# The kubelet must leave the machine's kernel settings alone, and must not react to the machine's memory and disks.
protectKernelDefaults: true
oomScoreAdj: 0
failSwapOn: false
makeIPTablesUtilChains: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 0%, nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0%}
# The stages crash the same containers again and again. By default, the delay of a restart would grow to five minutes.
featureGates: {KubeletCrashLoopBackOffMax: true}
crashLoopBackOff: {maxContainerRestartPeriod: 10s}
