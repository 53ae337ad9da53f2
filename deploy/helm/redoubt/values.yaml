# The settings of the chart, which values.schema.json checks. docs/guides/deploy-on-kubernetes.md has the steps of each task.

# A parent chart may also set "enabled" for its condition, and global.imageRegistry, global.imagePullSecrets and
# global.storageClass: see docs/reference/helm-chart.md.

# The objects are named RELEASE-redoubt, also under an alias. The name selects the volumes, so never change it later.
nameOverride: "" # replaces "redoubt"; a second alias of this chart needs it
fullnameOverride: "" # replaces the whole name
commonLabels: {} # for all objects and pods; claims take storage.labels
commonAnnotations: {} # for all objects; pods take podAnnotations, and claims storage.annotations

# No registry has the image: build it with "make image", and push it to yours.
image:
  repository: registry.example/redoubt
  tag: v1.2.0
  digest: "" # such as sha256:...; while it is set, the tag has no effect
  pullPolicy: IfNotPresent
  pullSecrets: [] # such as [{name: registry}]

# While this is the cluster version of the previous image, "helm rollback" can return to that image. 0 lets the version rise.
maxClusterVersion: 0

replicas: 3
# The first pods bootstrap the cluster once all replicas have met, and further pods join it. With 0, no pod bootstraps or restores a
# cluster. Do not change this number while any volume has data.
founders: 3

# The most pods of one shard that a machine may run. Further pods stay Pending. A trial on one machine needs 3.
podsPerMachine: 0 # default: 1, or as many as share a machine in the running release

# How long a deleted pod keeps serving before it begins to stop; at least 5. This is the pause between two pods of an
# update. It outlasts the DNS cache, on which Sentinel and Cluster clients depend.
minReadySeconds: 30
# How long the pod then waits until it is safe to stop. Its grace period is 25 s more than both together.
stopWaitSeconds: 270

# The name that tells this cluster from others in its archive. Set it to restore the archive of another namespace or release.
# An upgrade that changes it in a running release is refused, and prints the token that confirms the new name.
installation: "" # default: NAMESPACE/RELEASE, followed by /NAME if the name is overridden

# A token from "redoubt recover --plan": see docs/guides/recover-a-cluster.md. The upgrade that sets it restarts the
# shards that it names. It may stay set.
recovery: ""

# Each shard is a StatefulSet with this many replicas and founders: see docs/concepts/sharding.md. A second shard turns sharding on.
# To divide only a cache, name its database and prefixes first, as in extraArgs: ["--spread=0,cache:"].
shards: 1

# The password of the default user, and the secret that the nodes prove to each other. By default both come from a Secret
# that you create, with the keys "password" and "cluster-secret". Each install, upgrade and rollback gives the cluster
# the password in that Secret. The chart generates none, because a generated one may change whenever the chart is rendered.
auth:
  enabled: true # false runs without a password; the cluster secret is independent of it
  existingSecret: "" # default: the name of the StatefulSet
  existingClusterSecret: "" # a separate Secret for the cluster secret
  passwordKey: password
  clusterSecretKey: cluster-secret # "" opts out: only the network policy and tls.peers then protect Raft
  password: "" # if this and clusterSecret are set, the chart creates the Secret, and adds a key "url"; quote a number that starts with 0
  clusterSecret: "" # such as the output of "openssl rand -hex 32"

storage:
  enabled: true # false uses an emptyDir, which is lost with its pod; fixed after the install
  size: 20Gi # Kubernetes refuses a change: see docs/guides/change-a-helm-release.md
  className: "" # default: that of the running release, or global.storageClass, or the default storage class
  labels: {} # for the claims; as with size, Kubernetes refuses a change
  annotations: {} # likewise
  retentionPolicy: {} # such as {whenDeleted: Delete, whenScaled: Retain}; default: keep all claims

# The Service for clients. Admit clients from outside the cluster in networkPolicy.from, too.
service:
  type: ClusterIP
  annotations: {}
  loadBalancerSourceRanges: []

# The Jobs that run around each change, and the pod of "helm test".
hooks:
  enabled: true # set false for "helm template | kubectl apply": see docs/guides/deploy-with-gitops.md
  annotations: {}
  podAnnotations: {} # such as {sidecar.istio.io/inject: "false"}
  resources: {} # default: requests of 10m and 64Mi; limits of 256Mi, and of 200m if the nodes have a CPU limit
  serviceAccountName: "" # for all but a restore; default: that of the nodes, which "prepare" uses only if Helm finds it
  keepTestPod: true # "helm test --logs" needs the pod; false deletes it on success, so that an uninstall leaves none

podDisruptionBudget:
  enabled: true
  unhealthyPodEvictionPolicy: "" # default: AlwaysAllow, or IfHealthyBudget without storage.enabled

# The continuous archive, from which "redoubt restore" returns to any point in time. Set either url or existingClaim.
archive:
  url: "" # s3://bucket/prefix
  endpoint: "" # default: Amazon S3
  region: ""
  existingSecret: "" # with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; default: the role of serviceAccountName
  existingClaim: "" # a ReadWriteMany volume that all pods share, and to which user 65532 may write
  keep: "" # as --archive-keep, such as 30d; default: 7d
  maxBytes: "" # as --archive-max-bytes, such as 500gb; default: no limit
  recipient: "" # the public age key that encrypts the archive
  identitySecret: "" # to plan and restore from encrypted data: a Secret whose key "identity" has the private age key

# Each Secret has the keys tls.crt, tls.key and ca.crt, as cert-manager writes them. Nodes reload renewed certificates.
tls:
  clients: # with a Secret, all ports for clients and HTTP accept only TLS, unless keepPlain is set
    existingSecret: ""
    port: 6379 # Sentinel clients add 20000
    keepPlain: false # keeps port 6379 and HTTP without TLS, while clients move to another port such as 6380
    serverName: "" # a name in the certificate, which joining pods, subcommands and Prometheus check; default: the Service
    authClients: "no" # whether clients must present a certificate: "yes", "no" or "optional"
  peers: # with a Secret, nodes require TLS from each other as soon as all have it; its CA must sign nothing else
    existingSecret: ""

# Needs the Prometheus Operator. Create a user first: ACL SETUSER prometheus on >secret -@all +info
serviceMonitor:
  enabled: false
  existingSecret: "" # with the keys "username" and "password" of that user
  interval: 15s
  labels: {}

# The alerts of docs/guides/set-up-alerts.md for this cluster. Needs serviceMonitor.
prometheusRule:
  enabled: false
  labels: {}

# Takes effect only with a network plugin that enforces network policies.
networkPolicy:
  enabled: true
  from: # the peers that may reach the ports for clients and HTTP, including Prometheus
    - podSelector: {} # all pods in this namespace

# Cluster-wide settings such as --maxmemory change when the last pod has restarted, and persist if the flag is removed.
extraArgs: [] # further flags, such as [--log-format=json]: see docs/reference/settings.md
extraEnv: [] # further variables, which take the place of the chart's variables with the same names
extraVolumes: [] # such as a Secret for --aclfile, or a ConfigMap for --config
extraVolumeMounts: []
initContainers: []
sidecars: []

# Each field that you set here replaces the same field of the chart's default, which deploy/kubernetes.yaml shows.
startupProbe: {}
readinessProbe: {} # such as {timeoutSeconds: 10}
livenessProbe: {}
podSecurityContext: {} # also for the hooks
securityContext: {} # also for the hooks; such as {readOnlyRootFilesystem: true}
fixedUser: true # false omits runAsUser and fsGroup, which OpenShift assigns itself

resources:
  requests: {cpu: "1", memory: 1Gi}
  limits: {memory: 2Gi} # below 512Mi, one large command can crash all pods

serviceAccountName: ""
priorityClassName: ""
supplementalGroups: [] # such as the group that may write to archive.existingClaim
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
affinity: {} # default: prefer a different machine for each pod
