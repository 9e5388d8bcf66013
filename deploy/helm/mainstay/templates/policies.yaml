{{- if .Values.podDisruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "mainstay.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: {{ eq (int .Values.replicas) 2 | ternary 0 1 }}
  selector:
    matchLabels: {{ include "mainstay.selector" . }}
{{- end }}
{{- if .Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "mainstay.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ include "mainstay.selector" . }}
  policyTypes: [Ingress]
  ingress:
  {{- /* A rule with an empty `from` would admit everyone. */}}
  {{- with .Values.allowFrom.clients }}
  - ports: [{port: 2379}]
    from: {{ toJson . }}
  {{- end }}
  {{- with .Values.allowFrom.metrics }}
  - ports: [{port: 2381}]
    from: {{ toJson . }}
  {{- end }}
  - ports: [{port: 2379}, {port: 2380}]
    from:
    - podSelector:
        matchLabels: {{ include "mainstay.selector" . }}
{{- end }}
