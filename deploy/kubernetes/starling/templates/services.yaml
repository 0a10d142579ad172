{{- $name := include "starling.name" . }}
{{- $ports := include "starling.ports" . | fromJson }}
# For clients, which learn of all nodes from the one that they reach.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "starling.labels" . | nindent 4 }}
spec:
  selector: {{- include "starling.selector" . | nindent 4 }}
  ports:
    - {name: cql, port: {{ $ports.native_transport_port }}, targetPort: cql}
    {{- with $ports.native_transport_port_ssl }}
    - {name: cql-tls, port: {{ . }}, targetPort: cql-tls}
    {{- end }}
    - {name: admin, port: {{ $ports.admin_port }}, targetPort: admin}
---
# Names of the pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels:
    {{- include "starling.labels" . | nindent 4 }}
    starling/metrics: "true"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "starling.selector" . | nindent 4 }}
  ports:
    - {name: cql, port: {{ $ports.native_transport_port }}, targetPort: cql}
    {{- with $ports.native_transport_port_ssl }}
    - {name: cql-tls, port: {{ . }}, targetPort: cql-tls}
    {{- end }}
    - {name: internode, port: {{ $ports.storage_port }}, targetPort: internode, protocol: UDP}
    - {name: admin, port: {{ $ports.admin_port }}, targetPort: admin}
{{- range until 3 }}
---
# A seed, whose name is known before its pod is there.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ . }}
  labels: {{- include "starling.labels" $ | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector:
    {{- include "starling.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ . }}
  ports:
    - {name: internode, port: {{ $ports.storage_port }}, targetPort: internode, protocol: UDP}
{{- end }}
