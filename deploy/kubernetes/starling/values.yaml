# All that can be set. The manual explains it: docs/manual/kubernetes.md.

# Number of nodes. Fewer than three cannot lose one. Changing it moves data: `helm upgrade` waits for that.
replicas: 3

image:
  repository: starling
  # Default: the chart's appVersion.
  tag: ""
  # Pins the image, such as `sha256:...`.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Default: the name of the release. It cannot be changed later.
clusterName: ""
# It cannot be changed later.
datacenter: datacenter1

# Settings of docs/manual/settings.md by their names, such as `max_hint_window: 6h`. A change causes a rolling restart.
# Services, probes and the network policy follow the settings for ports.
settings: {}

# Makes a rolling update wait while a pod is down. Needs the right to create ValidatingAdmissionPolicies, which are cluster-wide.
# `true`, `false`, or `auto`: on, unless the release is already installed without it.
updateGuard: auto

# Caches and buffers follow from the memory limit.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

storage:
  size: 20Gi
  # Default: the cluster's default class. Disks of the node's own machine are the fastest; if one is lost, the others have the
  # data.
  className: ""

auth:
  # Name of the first superuser.
  username: cassandra
  # A secret with its password under the key `password`. Default: the chart makes one with a random password.
  existingSecret: ""

tls:
  # Whether clients have to use TLS. They can in any case.
  required: false
  # A secret with the keys `tls.crt`, `tls.key` and `ca.crt`, as cert-manager makes them; the certificate needs the name
  # `starling-node`. Default: the chart makes an authority and a certificate for ten years.
  existingSecret: ""
  certManager:
    enabled: false
    # Such as {name: our-authority, kind: ClusterIssuer}.
    issuerRef: {}

encryption:
  # A secret with the keys for files (docs/manual/security.md#encryption-at-rest) under the key `keys`. Default: files are not encrypted.
  existingSecret: ""

networkPolicy:
  # Lets only the nodes reach each other's `storage_port`.
  enabled: true
  # Who may reach the ports for clients and metrics, as `from` of a NetworkPolicy. Default: everybody.
  clients: []

monitoring:
  # For the Prometheus operator.
  serviceMonitor: false
  prometheusRule: false
  # A config map that Grafana's sidecar finds.
  dashboard: false
  labels: {}

# Whether two nodes may share a machine: `preferred` for only if there is no other one, `required` for never.
antiAffinity: preferred

# Time to end requests and write what is in memory. It usually takes some seconds.
terminationGracePeriodSeconds: 120

serviceAccount:
  # Such as `eks.amazonaws.com/role-arn`, which lets nodes upload backups without stored keys.
  annotations: {}

# For the pod of the job that decommissions nodes before a scale-down.
scaleDownJob:
  podAnnotations: {}
  podLabels: {}

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
# Further variables, such as STARLING_LOG.
extraEnv: []
# Further volumes, their mounts in the node's container, and init containers, each as in a pod's specification.
extraVolumes: []
extraVolumeMounts: []
extraInitContainers: []
