{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "starling.name" . }}
  labels: {{- include "starling.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "starling.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "starling.selector" . | nindent 14 }}
    - ports:
        - {port: cql, protocol: TCP}
        {{- if (include "starling.ports" . | fromJson).native_transport_port_ssl }}
        - {port: cql-tls, protocol: TCP}
        {{- end }}
        - {port: admin, protocol: TCP}
      {{- with .Values.networkPolicy.clients }}
      from:
        # The job that lets members leave.
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: starling-scale-down
              app.kubernetes.io/instance: {{ $.Release.Name | quote }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
