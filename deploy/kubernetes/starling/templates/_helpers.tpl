{{/* Name of everything: that of the release, with the chart's name if it is not in there. */}}
{{- define "starling.name" -}}
{{- $name := ternary .Release.Name (printf "%s-starling" .Release.Name) (contains "starling" .Release.Name) -}}
{{- $name | trunc 40 | trimSuffix "-" -}}
{{- end }}

{{- define "starling.selector" -}}
app.kubernetes.io/name: starling
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* A label's value has at most 63 characters, and begins and ends with a letter or digit. An image's tag or digest need not. */}}
{{- define "starling.labels" -}}
{{- $image := include "starling.image" . | splitList "@" | first -}}
{{- $tag := regexFind ":[^:/]+$" $image | default .Chart.AppVersion -}}
{{ include "starling.selector" . }}
app.kubernetes.io/version: {{ regexReplaceAll "[^-A-Za-z0-9_.]" $tag "_" | trimAll "-_." | trunc 63 | trimAll "-_." | quote }}
{{- end }}

{{/* The digest may be in `image.digest`, in the tag, or in the repository. */}}
{{- define "starling.image" -}}
{{- $image := .Values.image.repository -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- if regexMatch "^@?sha(256|512):" $tag -}}
{{- $image = printf "%s@%s" $image (trimPrefix "@" $tag) -}}
{{- else if not (regexMatch "@.+:" $image) -}}
{{- $image = printf "%s:%s" $image $tag -}}
{{- end -}}
{{- with .Values.image.digest -}}
{{- $image = printf "%s@%s" (splitList "@" $image | first) . -}}
{{- end -}}
{{- $image -}}
{{- end }}

{{/* The ports that nodes listen on, as JSON by the name of the setting. As in a node, a variable overrides the settings file. */}}
{{- define "starling.ports" -}}
{{- $ports := dict -}}
{{- range $setting, $default := dict "native_transport_port" 9042 "native_transport_port_ssl" 0 "storage_port" 7000 "admin_port" 9180 -}}
{{- $port := get ($.Values.settings | default dict) $setting | default $default -}}
{{- range $.Values.extraEnv -}}
{{- if eq .name (printf "STARLING_%s" (upper $setting)) -}}
{{- $port = int .value | default $port -}}
{{- end -}}
{{- end -}}
{{- $_ := set $ports $setting (int $port) -}}
{{- end -}}
{{- $ports | toJson -}}
{{- end }}

{{/* Not empty if `lookup` reaches the cluster. It does not under `helm template`, which Argo CD uses. Even an empty list has fields. */}}
{{- define "starling.seesCluster" -}}
{{- if lookup "v1" "Secret" .Release.Namespace "" }}true{{ end -}}
{{- end }}

{{/*
Not empty if the update guard is installed. Its objects are cluster-wide, and whoever upgrades a release that was installed without
them may lack the right to create them. So `auto` leaves such a release as it is.
*/}}
{{- define "starling.hasUpdateGuard" -}}
{{- if kindIs "bool" .Values.updateGuard -}}
{{- if .Values.updateGuard }}true{{ end -}}
{{- else -}}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace (include "starling.name" .) -}}
{{- if or (not $installed) (eq (($installed.data).updateGuard | toString) "true") }}true{{ end -}}
{{- end -}}
{{- end }}

{{- define "starling.authSecret" -}}
{{ .Values.auth.existingSecret | default (printf "%s-auth" (include "starling.name" .)) }}
{{- end }}

{{- define "starling.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "starling.name" .)) }}
{{- end }}

{{/* The names that a certificate of the nodes has. */}}
{{- define "starling.certificateNames" -}}
{{- $name := include "starling.name" . -}}
{{- $names := list "starling-node" -}}
{{- range $host := list $name (printf "*.%s-nodes" $name) -}}
{{- $names = concat $names (list $host (printf "%s.%s" $host $.Release.Namespace) (printf "%s.%s.svc" $host $.Release.Namespace) (printf "%s.%s.svc.cluster.local" $host $.Release.Namespace)) -}}
{{- end -}}
{{- $names | toJson -}}
{{- end }}

{{/* The settings that are the same on all nodes, without those that only an empty node heeds. */}}
{{- define "starling.settings" -}}
{{- $files := dict "certificate" "/etc/starling/tls/tls.crt" "private_key" "/etc/starling/tls/tls.key" "authority" "/etc/starling/tls/ca.crt" -}}
{{- $settings := dict
  "cluster_name" (.Values.clusterName | default .Release.Name)
  "datacenter" .Values.datacenter
  "data_file_directories" (list "/var/lib/starling")
  "rpc_address" "0.0.0.0"
  "admin_address" "0.0.0.0"
  "admin_open_probes" true
  "authenticator" "PasswordAuthenticator"
  "auth_superuser_name" .Values.auth.username
  "auth_superuser_password_file" "/etc/starling/auth/password"
  "server_encryption_options" (merge (dict "node_names" (list "starling-node")) $files)
  "client_encryption_options" (merge (dict "enabled" true "optional" (not .Values.tls.required)) $files)
-}}
{{- if .Values.encryption.existingSecret -}}
{{- $_ := set $settings "storage_encryption_options" (dict "keys_file" "/etc/starling/encryption/keys") -}}
{{- end -}}
{{- mergeOverwrite $settings (deepCopy .Values.settings) | toYaml -}}
{{- end }}

{{- define "starling.podSecurity" -}}
runAsNonRoot: true
runAsUser: 10001
runAsGroup: 10001
fsGroup: 10001
fsGroupChangePolicy: OnRootMismatch
seccompProfile:
  type: RuntimeDefault
{{- end }}

{{- define "starling.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end }}
