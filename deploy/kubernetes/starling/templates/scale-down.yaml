{{- $name := include "starling.name" . }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $shrinks := gt (int ($running.spec).replicas) (int .Values.replicas) }}
{{- $recorded := ((lookup "v1" "ConfigMap" .Release.Namespace $name).data).replicas }}
{{- /* After `kubectl scale`, the ConfigMap's number of pods is out of date. */}}
{{- $isRecordWrong := and $shrinks (le (int $recorded) (int .Values.replicas)) }}
# Decommissions the nodes whose pods are about to be removed. If that fails, the upgrade or rollback stops before it removes a pod.
# A rollback runs the job that was rendered with its target revision, so every revision has the job.
apiVersion: batch/v1
kind: Job
metadata:
  {{- if include "starling.seesCluster" . }}
  name: {{ $name }}-scale-down
  {{- else }}
  {{- /* `kubectl apply` treats a hook as an ordinary job, and cannot change a job. */}}
  name: {{ $name }}-scale-down-{{ list .Values .Chart.Version | toJson | sha256sum | trunc 8 }}
  {{- end }}
  labels: {{- include "starling.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ if or $shrinks (not $running) }}pre-upgrade,{{ end }}pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        app.kubernetes.io/name: starling-scale-down
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
        {{- with (.Values.scaleDownJob).podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with (.Values.scaleDownJob).podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{- include "starling.podSecurity" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: scale-down
          image: {{ include "starling.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - admin
            - --host={{ $name }}
            - --port={{ (include "starling.ports" . | fromJson).admin_port }}
            - --username={{ .Values.auth.username }}
            - --tls-authority=/etc/starling/tls/ca.crt
            - --tls-name=starling-node
            - scale-down
            - {{ $name }}
            - {{ .Values.replicas | quote }}
          env:
            - name: STARLING_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "starling.authSecret" . }}, key: password, optional: true}}
            {{- if not $isRecordWrong }}
            # The job contacts no node if the installed release's ConfigMap shows that no pod is removed.
            - name: STARLING_RELEASE_DIR
              value: /etc/starling/release
            {{- end }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 64Mi}
          securityContext: {{- include "starling.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: tls, mountPath: /etc/starling/tls, readOnly: true}
            - {name: release, mountPath: /etc/starling/release, readOnly: true}
      # Argo CD also runs the job before the first installation, when the ConfigMap and the secrets may not exist yet.
      volumes:
        - name: release
          configMap: {name: {{ $name }}, optional: true}
        - name: tls
          secret: {secretName: {{ include "starling.tlsSecret" . }}, defaultMode: 0440, optional: true}
{{- /* Helm ends a hook with a line break of its own. */ -}}
