{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
{{- include "mainstay.generatedSecret" (list . "-root" (dict .Values.auth.passwordKey (randAlphaNum 32 | b64enc))) }}
{{- end }}
{{- if and .Values.auth.enabled (not .Values.tls.clients) (not .Values.auth.podsSecret) }}
{{- include "mainstay.generatedSecret" (list . "-pods" (dict "password" (randAlphaNum 32 | b64enc))) }}
{{- end }}

{{- $certificates := include "mainstay.certificates" . | fromYaml }}
{{- if and $certificates (eq .Values.tls.source "generated") }}
{{- $name := include "mainstay.fullname" . }}
{{- $days := 3650 }}
{{- $ca := dict }}
{{- with (lookup "v1" "Secret" .Release.Namespace (print $name "-ca")).data }}
{{- $ca = buildCustomCert (get . "tls.crt") (get . "tls.key") }}
{{- else }}
{{- $ca = genCAWithKey (print $name " CA") 36500 (genPrivateKey "ecdsa") }}
{{- end }}
{{- include "mainstay.generatedSecret" (list . "-ca" (dict "tls.crt" (b64enc $ca.Cert) "tls.key" (b64enc $ca.Key))) }}
{{- range $role, $names := $certificates }}
{{- $new := genSignedCertWithKey ($names.commonName | default "") nil $names.dnsNames $days $ca (genPrivateKey "ecdsa") }}
{{- $data := dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" (b64enc $ca.Cert) }}
{{- include "mainstay.generatedSecret" (list $ (printf "-%s-tls%s" $role (include "mainstay.renewalSuffix" $)) $data) }}
{{- end }}
{{- end }}
