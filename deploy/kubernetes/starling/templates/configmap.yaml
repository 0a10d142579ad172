{{- $name := include "starling.name" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "starling.labels" . | nindent 4 }}
data:
  # The next upgrade or rollback reads these two; nodes do not.
  replicas: {{ .Values.replicas | quote }}
  updateGuard: {{ include "starling.hasUpdateGuard" . | default "false" | quote }}
  starling.yaml: |
    {{- include "starling.settings" . | nindent 4 }}
    {{- if not .Values.settings.seeds }}
    # A node without data contacts these seeds. The first seed creates the cluster once a second empty seed answers.
    seeds:
    {{- range until 3 }}
      - {{ $name }}-{{ . }}
    {{- end }}
    founding_seeds: {{ min 2 .Values.replicas }}
    {{- end }}
