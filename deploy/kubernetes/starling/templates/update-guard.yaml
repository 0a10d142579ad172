{{- if include "starling.hasUpdateGuard" . }}
{{- $name := include "starling.name" . }}
{{- /*
With `podManagementPolicy: Parallel`, the StatefulSet controller restarts a pod for an update although a pod with a lower number is
down. `OrderedReady` is no way out: the field is immutable, and after a power failure the first pod would wait for the others forever.
So the API server refuses the controller's deletion, and the controller retries.

A policy reads one object. The StatefulSet's status honours minReadySeconds but counts a terminating pod as available, and the
disruption budget's status does the opposite, so there is a policy for each.
*/}}
{{- $available := dict "suffix" "available" "apiVersion" "apps/v1" "kind" "StatefulSet"
  "wanted" "params.spec.replicas" "up" "params.status.?availableReplicas.orValue(0)" }}
{{- $healthy := dict "suffix" "healthy" "apiVersion" "policy/v1" "kind" "PodDisruptionBudget"
  "wanted" "params.status.?expectedPods.orValue(0)" "up" "params.status.?currentHealthy.orValue(0)" }}
{{- range list $available $healthy }}
{{- $policy := printf "%s.%s.pods-%s" $name $.Release.Namespace .suffix }}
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
  paramKind: {apiVersion: {{ .apiVersion }}, kind: {{ .kind }}}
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
        {{- if eq .kind "StatefulSet" }}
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
    - name: isScaledAway
      expression: int(oldObject.metadata.labels['apps.kubernetes.io/pod-index']) >= {{ .wanted }}
  validations:
    - expression: >-
        !variables.isForUpdate || !variables.isServing || variables.isScaledAway
        || {{ .up }} >= {{ .wanted }}
      message: The update waits until all other Starling pods are ready, so that requests at QUORUM keep working.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  labels: {{- include "starling.labels" $ | nindent 4 }}
spec:
  policyName: {{ $policy }}
  paramRef: {name: {{ $name }}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
{{- end }}
{{- end }}
