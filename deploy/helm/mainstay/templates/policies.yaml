{{- if .Values.podDisruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "mainstay.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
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
  - ports: [{port: 2379}, {port: 2381}]
  - ports: [{port: 2380}]
    from:
    - podSelector:
        matchLabels: {{ include "mainstay.selector" . }}
{{- end }}
