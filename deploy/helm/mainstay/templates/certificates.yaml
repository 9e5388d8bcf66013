{{- if eq .Values.tls.source "certManager" }}
{{- $_ := required "tls.source is certManager, so set tls.issuerRef.name" .Values.tls.issuerRef.name }}
{{- range $role, $names := include "mainstay.certificates" . | fromYaml }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "mainstay.metadata" (list $ (print "-" $role)) | nindent 2 }}
spec:
  {{- toYaml $names | nindent 2 }}
  secretName: {{ include "mainstay.tlsSecret" (list $ $role) }}
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  privateKey: {algorithm: ECDSA, size: 256}
  usages: [digital signature, client auth{{ if ne $role "client" }}, server auth{{ end }}]
{{- end }}
{{- end }}
