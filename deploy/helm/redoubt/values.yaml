# The settings of the chart, which values.schema.json checks. docs/CLUSTER.md explains how to install and scale it.

# No registry has the image: build it with "make image", and push it to yours.
image:
  repository: registry.example/redoubt
  tag: v1.2.0
  pullPolicy: IfNotPresent
  pullSecrets: [] # such as [{name: registry}]

replicas: 3
# The first pods found the cluster once all replicas have met, and further pods join it. With 0, no pod founds or restores a
# cluster. Do not change this number while any volume has data.
founders: 3

# The name that tells this cluster from others in its archive. Set it to restore the archive of another namespace or release.
installation: "" # default: NAMESPACE/RELEASE

# Each shard is a StatefulSet with this many replicas and founders: see docs/SHARDING.md. A second shard turns sharding on.
# Before you lower this number, send SHARD REMOVE for the last shards, and wait until they have no slots.
shards: 1

# The password of the default user, and the secret that the nodes prove to each other. By default both come from a Secret
# that you create, with the keys "password" and "cluster-secret". The chart generates none, because the cluster keeps its
# first password while a generated one may change whenever the chart is rendered.
auth:
  existingSecret: "" # default: the name of the StatefulSet
  password: "" # if this and clusterSecret are set, the chart creates the Secret
  clusterSecret: "" # such as the output of "openssl rand -hex 32"

storage:
  size: 20Gi
  className: "" # default: the default storage class

# The continuous archive, from which "redoubt restore" returns to any moment. Set either url or existingClaim.
archive:
  url: "" # s3://bucket/prefix
  endpoint: "" # default: Amazon S3
  region: ""
  existingSecret: "" # with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; default: the role of serviceAccountName
  existingClaim: "" # a ReadWriteMany volume that all pods share
  keep: "" # as --archive-keep, such as 30d; default: 7d
  recipient: "" # the public age key that encrypts the archive
  restoreTo: "" # a moment such as 2026-12-24T18:00:00Z, which the pods restore if all their volumes are empty; it may stay set
  identitySecret: "" # for restoreTo from an encrypted archive: a Secret whose key "identity" has the private age key

# Each Secret has the keys tls.crt, tls.key and ca.crt, as cert-manager writes them. Nodes reload renewed certificates.
tls:
  clients: # with a Secret, all ports for clients and HTTP accept only TLS
    existingSecret: ""
    serverName: "" # a name in the certificate, which joining pods, subcommands and Prometheus check; default: the Service
    authClients: "no" # whether clients must present a certificate: "yes", "no" or "optional"
  peers: # with a Secret, nodes require TLS from each other; its CA must sign nothing else
    existingSecret: ""

# Needs the Prometheus Operator. Create a user first: ACL SETUSER prometheus on >secret -@all +info
serviceMonitor:
  enabled: false
  existingSecret: "" # with the keys "username" and "password" of that user
  interval: 15s
  labels: {}

# Takes effect only with a network plugin that enforces network policies.
networkPolicy:
  enabled: true
  from: # the peers that may reach the ports for clients and HTTP, including Prometheus
    - podSelector: {} # all pods in this namespace

extraArgs: [] # further flags, such as [--maxmemory=10gb]: see docs/SETTINGS.md
extraEnv: []

resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 2Gi}

serviceAccountName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
affinity: {} # default: prefer a different machine for each pod
