# docs/deployment/kubernetes.md explains how to install, scale, back up and restore.

# Removed pods hand their data over first. 0 stops the cluster and moves nothing.
replicas: 3

image:
  repository: vencejo
  tag: ""  # Default: the chart's appVersion. To pin a digest: TAG@sha256:DIGEST.
  pullPolicy: IfNotPresent
  pullSecrets: []

fullnameOverride: ""
clusterDomain: cluster.local
bindAddress: 0.0.0.0  # "::" if pods have IPv6 addresses.

# cluster.toml, without [[node]] tables and secrets. A change restarts the pods one at a time.
# By default, a client may use only the rooms that its token grants, and Redis channels are plain Pub/Sub.
# The default sets nothing, so that a pod with data of an earlier release can tell that nobody has chosen these.
config: |
  # To grant access by role, and store whatever is published to these rooms:
  # [[namespace]]
  # prefix = "chat:"
  # subscribe_roles = ["member"]
  # publish_roles = ["member"]
# Instead of restarting, the pods reload a changed `config` once Kubernetes has updated their file. Settings that need a
# restart then wait for `kubectl rollout restart`. A change that loses data or drops a restriction waits for
# `vencejo reload`.
reloadConfig: false

# More variables, such as VENCEJO_CLUSTER_ID. A map is used as `valueFrom`, and null removes a variable.
env: {}

# A Secret with the variables in templates/secret.yaml. Empty: generate them at installation.
# Required with `helm template` and Argo CD, which would generate new ones every time.
existingSecret: ""

tls:
  secretName: ""  # tls.crt and tls.key for clients, who must then use TLS.
  admin: false  # Also require it on the admin port. Needs ca.crt, and the headless Service's full name.
  meshSecretName: ""  # tls.crt, tls.key and ca.crt for mTLS between nodes. Change only with replicas: 0.

bootstrap:
  enabled: true  # Found the cluster at installation, if all volumes are empty.

service:
  type: ClusterIP
  port: 80
  sessionAffinity: None
  externalTrafficPolicy: Local  # For NodePort and LoadBalancer. Local preserves clients' addresses.
  annotations: {}

redis:
  enabled: true  # Accept Redis clients, through a Service of their own.

# Kubernetes rejects changes to these after installation. To enlarge a volume, edit its claim.
persistence:
  size: 10Gi
  storageClass: ""  # Empty: the default class. "-": none, for volumes that you provision.

# A node sizes its shards and queues by its limits. Without a CPU limit, it runs a shard on every core.
resources:
  requests: {cpu: 1, memory: 2Gi}
  limits: {cpu: 2, memory: 2Gi}
jobResources:
  requests: {cpu: 100m, memory: 256Mi}

drainSeconds: 30  # Time for clients to move to other pods.
handOverSeconds: 3600  # The most that a stopping pod may take to move its data, or wait for missing replicas.
minReadySeconds: 35  # Pause between the steps of a rolling update. Longer than DNS caches a pod's old address.
upgradeDespite: []  # Pods that may be down when `helm upgrade` begins to restart the others.

antiAffinity: preferred  # required: never put two pods on one machine.
zoneSpread: ScheduleAnyway  # DoNotSchedule: insist on an even spread across zones.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
extraVolumes: []
extraVolumeMounts: []

backup:
  enabled: false
  schedule: "17 * * * *"
  args: [--since, last, --keep, "24", --keep-daily, "7"]
  to: ""  # s3://bucket/prefix. Empty: a claim.
  existingSecret: ""  # A Secret with AWS_ variables, for the backup and restore Jobs only.
  serviceAccountName: ""  # An account of yours for those Jobs, which gives them a web identity.
  existingClaim: ""  # Empty: create a claim, which outlives the release.
  size: 50Gi
  storageClass: ""

restore:
  # Files on the backup volume, and options of `vencejo restore`: --as-replacement or --as-copy is required if `config`
  # names an outbox, a webhook or a hook. No node runs while this is set.
  args: []

# A PodMonitor and alert rules for the Prometheus Operator.
monitoring:
  enabled: false
  labels: {}  # What your Prometheus selects them by.
  extraRules: false  # Adds the alerts of rules-extra.yml to those that need a person.

# Needs a custom metrics API that serves the pods' metrics. `replicas` is the minimum.
autoscaling:
  enabled: false
  maxReplicas: 9
  targets:  # Averages per pod.
    active_connections: 30000
  behavior:  # Every step moves data, and a step down also moves clients.
    scaleUp:
      stabilizationWindowSeconds: 60
      policies: [{type: Pods, value: 2, periodSeconds: 120}]
    scaleDown:
      stabilizationWindowSeconds: 1800
      policies: [{type: Pods, value: 1, periodSeconds: 900}]
