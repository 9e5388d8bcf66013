{{- $labels := "{app.kubernetes.io/name: etcd, app.kubernetes.io/instance: old, app.kubernetes.io/component: etcd}" }}
{{- $domain := "old-etcd-headless.default.svc.cluster.local" -}}
apiVersion: v1
kind: Secret
metadata: {name: old-etcd}
stringData: {etcd-root-password: old-secret}
{{- range list "old-etcd" "old-etcd-headless" }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ . }}}
spec:
  {{- if hasSuffix "headless" . }}
  clusterIP: None
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{ $labels }}
  ports: [{name: client, port: 2379, targetPort: client}, {name: peer, port: 2380, targetPort: peer}]
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: old-etcd}
spec:
  replicas: 3
  serviceName: old-etcd-headless
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      securityContext: {fsGroup: 1001}
      containers:
      - name: etcd
        image: registry.example.com/etcd:3.5
        securityContext:
          runAsUser: 1001
          runAsGroup: 1001
          runAsNonRoot: true
          allowPrivilegeEscalation: false
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
        env:
        - {name: ETCD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: ETCD_DATA_DIR, value: /bitnami/etcd/data}
        - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
        - {name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}
        - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://$(ETCD_NAME).{{ $domain }}:2379,http://old-etcd.default.svc.cluster.local:2379"}
        - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://$(ETCD_NAME).{{ $domain }}:2380"}
        - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: etcd-cluster-k8s}
        - name: ETCD_INITIAL_CLUSTER
          value: "{{ range until 3 }}{{ if . }},{{ end }}old-etcd-{{ . }}=http://old-etcd-{{ . }}.{{ $domain }}:2380{{ end }}"
        ports: [{name: client, containerPort: 2379}, {name: peer, containerPort: 2380}]
        readinessProbe: {httpGet: {path: /health, port: client}, timeoutSeconds: 10}
        volumeMounts: [{name: data, mountPath: /bitnami/etcd}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}
