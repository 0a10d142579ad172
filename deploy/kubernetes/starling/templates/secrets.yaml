{{- $name := include "starling.name" . }}
{{- $seesCluster := include "starling.seesCluster" . }}
{{- if not .Values.auth.existingSecret }}
{{- $there := lookup "v1" "Secret" .Release.Namespace (printf "%s-auth" $name) }}
# The first superuser's password. An upgrade keeps it.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-auth
  labels: {{- include "starling.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
{{- if not $seesCluster }}
# `helm template` generates another password each time, which must not replace the first. Prefer auth.existingSecret.
immutable: true
{{- end }}
data:
  password: {{ ($there.data).password | default (randAlphaNum 24 | b64enc) }}
---
{{- end }}
{{- if not (or .Values.tls.existingSecret .Values.tls.certManager.enabled) }}
{{- $there := lookup "v1" "Secret" .Release.Namespace (printf "%s-tls" $name) }}
# The nodes' certificate. Its certificate authority (CA) signs nothing else, because the CA's key is discarded.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-tls
  labels: {{- include "starling.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
{{- if not $seesCluster }}
# `helm template` generates another CA each time, which must not replace the first. Prefer tls.existingSecret or cert-manager.
immutable: true
{{- end }}
data:
{{- if $there.data }}
  {{- $there.data | toYaml | nindent 2 }}
{{- else }}
  {{- $authority := genCA (printf "%s authority" $name) 3650 }}
  {{- $made := genSignedCert $name nil (include "starling.certificateNames" . | fromJsonArray) 3650 $authority }}
  ca.crt: {{ $authority.Cert | b64enc }}
  tls.crt: {{ $made.Cert | b64enc }}
  tls.key: {{ $made.Key | b64enc }}
{{- end }}
{{- end }}
{{- if .Values.tls.certManager.enabled }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "starling.labels" . | nindent 4 }}
spec:
  secretName: {{ include "starling.tlsSecret" . }}
  issuerRef: {{- toYaml .Values.tls.certManager.issuerRef | nindent 4 }}
  commonName: {{ $name }}
  dnsNames: {{- include "starling.certificateNames" . | fromJsonArray | toYaml | nindent 4 }}
  usages: [server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
{{- end }}
