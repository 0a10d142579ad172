{{- $name := include "starling.name" . }}
{{- $ports := include "starling.ports" . | fromJson }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "starling.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # All pods start at once, because after a power failure no node becomes ready without the others.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # Without this, a pod that is deleted while an update waits for it would come back with the old specification.
    rollingUpdate: {partition: 0}
  # Some drivers need ten seconds to learn a restarted pod's new address. The next pod restarts after that.
  minReadySeconds: 15
  # Data outlives its pods, also when there are fewer of them.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {{- include "starling.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "starling.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/settings: {{ include "starling.settings" . | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      # Variables such as STARLING_PORT, for services, would be taken for settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext: {{- include "starling.podSecurity" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "starling.selector" . | nindent 14 }}
      affinity:
        podAntiAffinity:
        {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "starling.selector" . | nindent 18 }}
        {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "starling.selector" . | nindent 20 }}
        {{- end }}
      {{- with .Values.extraInitContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: starling
          image: {{ include "starling.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [node, --config, /etc/starling/starling.yaml]
          env:
            # An empty node takes the place of the one that had its name.
            - name: STARLING_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: STARLING_LISTEN_ADDRESS
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Kubernetes copies this label from the machine, by default from 1.35 on; before that it is empty.
            - name: STARLING_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- if (.Values.resources.limits).memory }}
            - name: MEMORY_LIMIT_MIB
              valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}
            - name: STARLING_MEMORY_LIMIT
              value: $(MEMORY_LIMIT_MIB)MiB
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: cql, containerPort: {{ $ports.native_transport_port }}}
            {{- with $ports.native_transport_port_ssl }}
            - {name: cql-tls, containerPort: {{ . }}}
            {{- end }}
            - {name: internode, containerPort: {{ $ports.storage_port }}, protocol: UDP}
            - {name: admin, containerPort: {{ $ports.admin_port }}}
          # It answers as soon as the commit log has been read, which may take minutes.
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
          # SIGTERM ends all requests in order. Before, no new client must be sent here any more.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          # `kubectl describe pod` shows why a node cannot go on.
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "starling.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/starling}
            - {name: settings, mountPath: /etc/starling/starling.yaml, subPath: starling.yaml, readOnly: true}
            - {name: auth, mountPath: /etc/starling/auth, readOnly: true}
            - {name: tls, mountPath: /etc/starling/tls, readOnly: true}
            {{- if .Values.encryption.existingSecret }}
            - {name: encryption, mountPath: /etc/starling/encryption, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: settings
          configMap: {name: {{ $name }}}
        - name: auth
          secret: {secretName: {{ include "starling.authSecret" . }}, defaultMode: 0440}
        - name: tls
          secret: {secretName: {{ include "starling.tlsSecret" . }}, defaultMode: 0440}
        {{- with .Values.encryption.existingSecret }}
        - name: encryption
          secret: {secretName: {{ . }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
