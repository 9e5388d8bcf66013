{{- define "mainstay.name" -}}
{{ .Values.nameOverride | default .Chart.Name }}
{{- end }}

{{/* The name of the StatefulSet, with which the names of all other objects begin. */}}
{{- define "mainstay.fullname" -}}
{{- $name := include "mainstay.name" . }}
{{- $default := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- .Values.fullnameOverride | default $default | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* The labels that select the pods, as JSON. */}}
{{- define "mainstay.selector" -}}
{{- $own := dict "app.kubernetes.io/name" (include "mainstay.name" .) "app.kubernetes.io/instance" .Release.Name }}
{{- merge $own .Values.extraSelectorLabels | toJson }}
{{- end }}

{{/* The name, namespace and labels of an object. Takes a list of the context, a suffix for the name, and further labels. */}}
{{- define "mainstay.metadata" -}}
{{- $top := first . }}
{{- $labels := include "mainstay.selector" $top | fromJson }}
{{- $_ := set $labels "app.kubernetes.io/managed-by" $top.Release.Service }}
{{- range slice . 2 }}{{ $labels = merge $labels . }}{{ end -}}
name: {{ include "mainstay.fullname" $top }}{{ index . 1 }}
namespace: {{ $top.Release.Namespace | quote }}
labels: {{- toYaml $labels | nindent 2 }}
{{- end }}

{{/* The DNS domain in which each pod has its name. */}}
{{- define "mainstay.podDomain" -}}
{{ include "mainstay.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The release's name among all releases of the Kubernetes cluster. */}}
{{- define "mainstay.qualifiedName" -}}
{{ include "mainstay.fullname" . }}.{{ .Release.Namespace }}
{{- end }}

{{- define "mainstay.peerCommonName" -}}
{{ .Values.tls.peerCommonName | default (print "peer." (include "mainstay.qualifiedName" .) | trunc 64) }}
{{- end }}

{{/* The DNS name that marks a client certificate as one of this release. No host has it. */}}
{{- define "mainstay.clientName" -}}
client.{{ include "mainstay.qualifiedName" . }}.invalid
{{- end }}

{{/*
The certificates to issue, by role. A common name gives access to the peer port or acts as a user, so the certificates
of the server and the applications have none. The pods manage the cluster with the role "admin".
*/}}
{{- define "mainstay.certificates" -}}
{{- $name := include "mainstay.fullname" . }}
{{- if .Values.tls.peers }}
peer:
  commonName: {{ include "mainstay.peerCommonName" . | quote }}
  dnsNames: ["*.{{ include "mainstay.podDomain" . }}"]
{{- end }}
{{- if .Values.tls.clients }}
server:
  dnsNames:
  - "*.{{ include "mainstay.podDomain" . }}"
  - {{ $name }}
  - {{ $name }}.{{ .Release.Namespace }}
  - {{ $name }}.{{ .Release.Namespace }}.svc
  - {{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
  - localhost
  {{- range .Values.tls.extraDnsNames }}
  - {{ quote . }}
  {{- end }}
client:
  dnsNames: [{{ include "mainstay.clientName" . }}]
{{- if .Values.auth.enabled }}
admin:
  commonName: root
  dnsNames: [{{ include "mainstay.clientName" . }}]
{{- end }}
{{- end }}
{{- end }}

{{/* Each renewal has its own Secrets, so the pods restart one at a time, and a rollback finds the earlier ones. */}}
{{- define "mainstay.renewalSuffix" -}}
{{- if and (eq .Values.tls.source "generated") .Values.tls.renewal }}-{{ int .Values.tls.renewal }}{{ end }}
{{- end }}

{{/* The name of a certificate's Secret. Takes a list of the context and the role. */}}
{{- define "mainstay.tlsSecret" -}}
{{- $top := first . }}
{{- if eq $top.Values.tls.source "secret" }}
{{- $key := printf "%sSecret" (last .) }}
{{- get $top.Values.tls $key | required (printf "tls.source is secret, so set tls.%s" $key) }}
{{- else }}
{{- include "mainstay.fullname" $top }}-{{ last . }}-tls{{ include "mainstay.renewalSuffix" $top }}
{{- end }}
{{- end }}

{{/*
A Secret with generated data. Takes a list of the context, a suffix for the name, and the data to use if the Secret does
not exist. With a cluster, `lookup` returns a list even if that list has no items.
*/}}
{{- define "mainstay.generatedSecret" -}}
{{- $top := first . }}
{{- if not (lookup "v1" "Secret" $top.Release.Namespace "") }}
{{- fail (print "this tool cannot read the cluster, so each run would generate other secrets; set auth.existingSecret, and "
  "tls.source to certManager or secret; with tls.clients=false, also set auth.podsSecret") }}
{{- end }}
{{- $existing := lookup "v1" "Secret" $top.Release.Namespace (print (include "mainstay.fullname" $top) (index . 1)) }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "mainstay.metadata" (initial .) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
immutable: true
data: {{- $existing.data | default (last .) | toYaml | nindent 2 }}
{{- end }}
