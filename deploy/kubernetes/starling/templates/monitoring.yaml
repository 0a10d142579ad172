{{- $name := include "starling.name" . }}
{{- with .Values.monitoring }}
{{- if .serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
    {{- with .labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "starling.selector" $ | nindent 6 }}
      starling/metrics: "true"
  endpoints:
    - port: admin
---
{{- end }}
{{- if .prometheusRule }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
    {{- with .labels }}{{ toYaml . | nindent 4 }}{{ end }}
{{- $alerts := $.Files.Get "files/alerts.yaml" | fromYaml }}
{{- /* The chart knows its scrape job's name, so its alert keeps firing however long the pods are gone. */}}
{{- if .serviceMonitor }}
{{- range (first $alerts.groups).rules }}
{{- if eq .alert "StarlingClusterDown" }}
{{- $_ := set . "expr" (printf "%sor absent(starling_ready{namespace=%q, job=\"%s-nodes\"})\n" .expr $.Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- end }}
spec: {{- toYaml $alerts | nindent 2 }}
---
{{- end }}
{{- if .dashboard }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    {{- include "starling.labels" $ | nindent 4 }}
    grafana_dashboard: "1"
    {{- with .labels }}{{ toYaml . | nindent 4 }}{{ end }}
data:
  starling.json: {{ $.Files.Get "files/dashboard.json" | quote }}
{{- end }}
{{- end }}
