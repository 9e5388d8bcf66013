{{- $labels := .Values.monitoring.labels }}
{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "mainstay.metadata" (list . "" $labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{ include "mainstay.selector" . }}
  podMetricsEndpoints:
  - port: metrics
    relabelings:
    # The alerts tell clusters apart by the job, and etcd's own rules need "etcd" in its name.
    - {targetLabel: job, replacement: etcd/{{ .Release.Namespace }}/{{ include "mainstay.fullname" . }}}
    - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "mainstay.metadata" (list . "" $labels) | nindent 2 }}
spec: {{- .Files.Get "files/rules.yaml" | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "mainstay.metadata" (list . "-dashboard" $labels (dict "grafana_dashboard" "1")) | nindent 2 }}
data:
  mainstay.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
