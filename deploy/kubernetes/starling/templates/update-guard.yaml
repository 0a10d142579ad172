{{- if include "starling.hasUpdateGuard" . }}
{{- $name := include "starling.name" . }}
{{- /*
With `podManagementPolicy: Parallel`, the StatefulSet controller restarts a pod for an update although a pod with a lower number is
down. `OrderedReady` is no way out: the field is immutable, and after a power failure the first pod would wait for the others forever.
So the API server refuses the controller's deletion, and the controller retries.

A policy reads one object at a time. The first policy reads the StatefulSet, whose status honours minReadySeconds but counts a
terminating pod as available. So the second policy reads each pod. The disruption budget cannot stand in for the pods: its status does
not follow a change of `replicas` until a pod changes, so it would block scaling down.
*/}}
{{- range $suffix, $param := dict "available" (list "apps/v1" "StatefulSet") "terminating" (list "v1" "Pod") }}
{{- $policy := printf "%s.%s.pods-%s" $name $.Release.Namespace $suffix }}
{{- $readsSet := eq $suffix "available" }}
---
# A rolling update waits while another pod is down.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  labels: {{- include "starling.labels" $ | nindent 4 }}
spec:
  # An error in this policy must never make pods undeletable.
  failurePolicy: Ignore
  paramKind: {apiVersion: {{ first $param }}, kind: {{ last $param }}}
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods]}
    objectSelector:
      matchLabels: {{- include "starling.selector" $ | nindent 8 }}
    {{- /* Manifests that are rendered without a namespace may be applied in any namespace. */}}
    {{- if ne $.Release.Namespace "default" }}
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ $.Release.Namespace | quote }}
    {{- end }}
  variables:
    - name: isForUpdate
      expression: >-
        request.userInfo.username in
        ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
        {{- if $readsSet }}
        {{- /*
        A controller with another user name is recognised by what it does: it deletes an outdated pod, and unlike kubectl, the
        garbage collector and the namespace controller it sends no propagation policy.
        */}}
        || !has(request.options.propagationPolicy)
        && (params.status.?observedGeneration.orValue(0) < params.metadata.generation
        || oldObject.metadata.labels['controller-revision-hash'] != params.status.updateRevision)
        {{- end }}
    - name: isServing
      expression: >-
        !has(oldObject.metadata.deletionTimestamp)
        && oldObject.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
    - name: number
      expression: int(oldObject.metadata.labels['apps.kubernetes.io/pod-index'])
    - name: mustWait
      expression: >-
        {{- if $readsSet }}
        variables.number < params.spec.replicas
        && params.status.?availableReplicas.orValue(0) < params.spec.replicas
        {{- else }}
        {{- /* The controller itself waits for pods with higher numbers. Scaling down removes those first. */}}
        has(params.metadata.deletionTimestamp)
        && params.status.?conditions.orValue([]).exists(c, c.type == 'Ready' && c.status == 'True')
        && int(params.metadata.labels['apps.kubernetes.io/pod-index']) < variables.number
        {{- end }}
  validations:
    - expression: "!variables.isForUpdate || !variables.isServing || !variables.mustWait"
      message: The update waits until all other Starling pods are ready, so that requests at QUORUM keep working.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  labels: {{- include "starling.labels" $ | nindent 4 }}
spec:
  policyName: {{ $policy }}
  paramRef:
    {{- if $readsSet }}
    name: {{ $name }}
    {{- else }}
    selector:
      matchLabels: {{- include "starling.selector" $ | nindent 8 }}
    {{- end }}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
{{- end }}
