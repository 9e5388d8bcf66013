{{- $name := include "mainstay.fullname" . -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "mainstay.metadata" (list . "") | nindent 2 }}
  annotations: {{ toJson .Values.serviceAccount.annotations }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "mainstay.metadata" (list . "") | nindent 2 }}
rules:
- apiGroups: [apps]
  resources: [statefulsets/scale]
  resourceNames: [{{ $name }}]
  verbs: [get]
# The pods create the cluster record themselves, so that no upgrade or rollback can reset it.
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [{{ $name }}-cluster]
  verbs: [get, create, patch]
- apiGroups: [""]
  resources: [events]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "mainstay.metadata" (list . "") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
- {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
