# Three nodes with named volumes and an archive. Clients on this machine connect to 127.0.0.1:6379, :6380 and :6381.
# To change anything, set a variable in the shell or in a file .env next to this one, and run "docker compose up --detach".
# docs/reference/compose.md lists the variables and the tasks.
#
# "docker compose down -v" DELETES THE DATA AND THE ARCHIVE.
x-node: &node
  image: "${REDOUBT_IMAGE:-redoubt}"
  pull_policy: never # "build" would overwrite the image of an earlier version
  restart: unless-stopped
  stop_grace_period: "${STOP_GRACE_PERIOD:-30s}"
  environment: # an older image ignores variables that it does not know, whereas it would refuse such flags
    REDOUBT_ARCHIVE: "${REDOUBT_ARCHIVE-/archive}"
    REDOUBT_AUTO_SECRET_FILE: /secret/cluster-secret
    REDOUBT_INSTALLATION: "${COMPOSE_PROJECT_NAME:-redoubt}" # Compose 1 does not set this variable by itself
    REDOUBT_SECRET_ROLLOVER: "${REDOUBT_SECRET_ROLLOVER:-true}"
    REDOUBT_SELF_HEAL: "${REDOUBT_SELF_HEAL:-true}"
    # These repeat the defaults of the image, which a variable without a value would erase.
    REDOUBT_LISTEN: "${REDOUBT_LISTEN-0.0.0.0:6379}"
    REDOUBT_PROTECTED_MODE: "${REDOUBT_PROTECTED_MODE:-no}"
    # These are passed on only if they are set.
    AWS_ACCESS_KEY_ID:
    AWS_ENDPOINT_URL:
    AWS_ENDPOINT_URL_S3:
    AWS_REGION:
    AWS_SECRET_ACCESS_KEY:
    AWS_SESSION_TOKEN:
    GOGC:
    GOMAXPROCS:
    GOMEMLIMIT:
    REDOUBT_CLUSTER_SECRET:
    TZ:
    # So are these, which "make generate" lists.
    REDOUBT_ACCEPT_LOSS:
    REDOUBT_ACLFILE:
    REDOUBT_APPENDFSYNC:
    REDOUBT_ARCHIVE_KEEP:
    REDOUBT_ARCHIVE_LOG_BYTES:
    REDOUBT_ARCHIVE_MAX_BYTES:
    REDOUBT_ARCHIVE_NEW_LINE:
    REDOUBT_ARCHIVE_RECIPIENT:
    REDOUBT_CACERT:
    REDOUBT_CACHE_BYTES:
    REDOUBT_CERT:
    REDOUBT_CLUSTER_FACE:
    REDOUBT_CLUSTER_SECRET_FILE:
    REDOUBT_CONFIG:
    REDOUBT_DB0_MAXMEMORY:
    REDOUBT_DB0_MAXMEMORY_POLICY:
    REDOUBT_DB10_MAXMEMORY:
    REDOUBT_DB10_MAXMEMORY_POLICY:
    REDOUBT_DB11_MAXMEMORY:
    REDOUBT_DB11_MAXMEMORY_POLICY:
    REDOUBT_DB12_MAXMEMORY:
    REDOUBT_DB12_MAXMEMORY_POLICY:
    REDOUBT_DB13_MAXMEMORY:
    REDOUBT_DB13_MAXMEMORY_POLICY:
    REDOUBT_DB14_MAXMEMORY:
    REDOUBT_DB14_MAXMEMORY_POLICY:
    REDOUBT_DB15_MAXMEMORY:
    REDOUBT_DB15_MAXMEMORY_POLICY:
    REDOUBT_DB1_MAXMEMORY:
    REDOUBT_DB1_MAXMEMORY_POLICY:
    REDOUBT_DB2_MAXMEMORY:
    REDOUBT_DB2_MAXMEMORY_POLICY:
    REDOUBT_DB3_MAXMEMORY:
    REDOUBT_DB3_MAXMEMORY_POLICY:
    REDOUBT_DB4_MAXMEMORY:
    REDOUBT_DB4_MAXMEMORY_POLICY:
    REDOUBT_DB5_MAXMEMORY:
    REDOUBT_DB5_MAXMEMORY_POLICY:
    REDOUBT_DB6_MAXMEMORY:
    REDOUBT_DB6_MAXMEMORY_POLICY:
    REDOUBT_DB7_MAXMEMORY:
    REDOUBT_DB7_MAXMEMORY_POLICY:
    REDOUBT_DB8_MAXMEMORY:
    REDOUBT_DB8_MAXMEMORY_POLICY:
    REDOUBT_DB9_MAXMEMORY:
    REDOUBT_DB9_MAXMEMORY_POLICY:
    REDOUBT_ELECTION_TIMEOUT:
    REDOUBT_HEARTBEAT_INTERVAL:
    REDOUBT_HTTP_HOSTS:
    REDOUBT_HTTP_LISTEN:
    REDOUBT_HTTP_TLS:
    REDOUBT_INSECURE:
    REDOUBT_JOIN_PASSWORD:
    REDOUBT_JOIN_PASSWORD_FILE:
    REDOUBT_JOIN_USER:
    REDOUBT_KEY:
    REDOUBT_LFU_DECAY_TIME:
    REDOUBT_LFU_LOG_FACTOR:
    REDOUBT_LISTEN_ALSO:
    REDOUBT_LOG_FORMAT:
    REDOUBT_LOG_LEVEL:
    REDOUBT_MACHINE:
    REDOUBT_MASTERAUTH:
    REDOUBT_MASTERUSER:
    REDOUBT_MASTER_FACE:
    REDOUBT_MAXCLIENTS:
    REDOUBT_MAXMEMORY:
    REDOUBT_MAXMEMORY_CLIENTS:
    REDOUBT_MAXMEMORY_POLICY:
    REDOUBT_MAXMEMORY_SAMPLES:
    REDOUBT_MAX_CLUSTER_VERSION:
    REDOUBT_MAX_STALENESS:
    REDOUBT_MIN_FREE_DISK:
    REDOUBT_OVERWRITE_TO:
    REDOUBT_PEER_TLS:
    REDOUBT_PEER_TLS_CA_CERT_FILE:
    REDOUBT_PEER_TLS_CERT_FILE:
    REDOUBT_PEER_TLS_KEY_FILE:
    REDOUBT_PLAIN_LISTEN:
    REDOUBT_PROTO_MAX_BULK_LEN:
    REDOUBT_READS:
    REDOUBT_RECOVERY:
    REDOUBT_REPLICA_READ_ONLY:
    REDOUBT_REQUEST_TIMEOUT:
    REDOUBT_REQUIREPASS:
    REDOUBT_RESET_PASSWORD:
    REDOUBT_RESTORE_IDENTITY:
    REDOUBT_RESTORE_OVER:
    REDOUBT_RESTORE_TO:
    REDOUBT_RESTORE_WITHOUT:
    REDOUBT_S3_ENDPOINT:
    REDOUBT_S3_REGION:
    REDOUBT_SCHEDULING:
    REDOUBT_SENTINEL_FACE:
    REDOUBT_SENTINEL_MASTER:
    REDOUBT_SENTINEL_PORT:
    REDOUBT_SHARDING:
    REDOUBT_SNAPSHOT_LOG_BYTES:
    REDOUBT_SNI:
    REDOUBT_SPLIT_KEYS:
    REDOUBT_SPREAD:
    REDOUBT_STOP_WAIT:
    REDOUBT_TLS:
    REDOUBT_TLS_AUTH_CLIENTS:
    REDOUBT_TLS_AUTH_CLIENTS_USER:
    REDOUBT_TLS_CA_CERT_FILE:
    REDOUBT_TLS_CERT_FILE:
    REDOUBT_TLS_CLUSTER:
    REDOUBT_TLS_KEY_FILE:
    REDOUBT_TLS_LISTEN:
    REDOUBT_TLS_REPLICATION:
    REDOUBT_TLS_SENTINEL_PORT:
    REDOUBT_UNIXSOCKET:
    REDOUBT_UNIXSOCKETPERM:
    REDOUBT_VOLUME_SIZE:

# The first node to start generates the cluster secret here, unless REDOUBT_CLUSTER_SECRET is set.
x-secret: &secret "secret:/secret"
# A directory of this machine with certificates, an ACL file or a settings file. The default is an empty volume.
x-files: &files "${REDOUBT_FILES:-no-files}:/etc/redoubt:ro"
# The private key of an encrypted archive has the same absolute path in the containers as on this machine.
x-identity: &identity "${REDOUBT_RESTORE_IDENTITY:-/dev/null}:${REDOUBT_RESTORE_IDENTITY:-/no-identity}:ro"

# A profile such as 2x5 is a size: two shards of five replicas. The profiles "join" and "shards" only add nodes.
services:
  node1:
    <<: *node
    build: . # for all services
    command:
      - --id=1
      - --cluster=1=node1:16379,2=node2:16379,3=node3:16379
      - --raft-advertise=node1:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${NODE1_PORT:-6379}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${NODE1_PORT:-6379}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SENTINEL1_PORT:-26379}:26379"
    volumes: ["node1:/data", "archive:/archive", *secret, *files, *identity]
  node2:
    <<: *node
    command:
      - --id=2
      - --cluster=1=node1:16379,2=node2:16379,3=node3:16379
      - --raft-advertise=node2:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${NODE2_PORT:-6380}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${NODE2_PORT:-6380}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SENTINEL2_PORT:-26380}:26379"
    volumes: ["node2:/data", "archive:/archive", *secret, *files, *identity]
  node3:
    <<: *node
    command:
      - --id=3
      - --cluster=1=node1:16379,2=node2:16379,3=node3:16379
      - --raft-advertise=node3:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${NODE3_PORT:-6381}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${NODE3_PORT:-6381}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SENTINEL3_PORT:-26381}:26379"
    volumes: ["node3:/data", "archive:/archive", *secret, *files, *identity]
  node4:
    <<: *node
    profiles: [1x4, 1x5, 2x4, 2x5, 3x4, 3x5, join]
    command:
      - --join=node1:6379,node2:6379,node3:6379
      - --raft-advertise=node4:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${NODE4_PORT:-6382}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${NODE4_PORT:-6382}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SENTINEL4_PORT:-26382}:26379"
    volumes: ["node4:/data", "archive:/archive", *secret, *files, *identity]
  node5:
    <<: *node
    profiles: [1x5, 2x5, 3x5]
    command:
      - --join=node1:6379,node2:6379,node3:6379
      - --raft-advertise=node5:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${NODE5_PORT:-6386}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${NODE5_PORT:-6386}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SENTINEL5_PORT:-26386}:26379"
    volumes: ["node5:/data", "archive:/archive", *secret, *files, *identity]
  shard2-node1:
    <<: *node
    profiles: [2x3, 2x4, 2x5, 3x3, 3x4, 3x5, shards]
    command:
      - --id=1
      - --cluster=1=shard2-node1:16379,2=shard2-node2:16379,3=shard2-node3:16379
      - --sharding
      - --shard-of=node1:6379,node2:6379,node3:6379
      - --raft-advertise=shard2-node1:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${SHARD2_NODE1_PORT:-6383}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD2_NODE1_PORT:-6383}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD2_SENTINEL1_PORT:-26383}:26379"
    volumes: ["shard2-node1:/data", "archive:/archive", *secret, *files, *identity]
  shard2-node2:
    <<: *node
    profiles: [2x3, 2x4, 2x5, 3x3, 3x4, 3x5, shards]
    command:
      - --id=2
      - --cluster=1=shard2-node1:16379,2=shard2-node2:16379,3=shard2-node3:16379
      - --sharding
      - --shard-of=node1:6379,node2:6379,node3:6379
      - --raft-advertise=shard2-node2:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${SHARD2_NODE2_PORT:-6384}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD2_NODE2_PORT:-6384}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD2_SENTINEL2_PORT:-26384}:26379"
    volumes: ["shard2-node2:/data", "archive:/archive", *secret, *files, *identity]
  shard2-node3:
    <<: *node
    profiles: [2x3, 2x4, 2x5, 3x3, 3x4, 3x5, shards]
    command:
      - --id=3
      - --cluster=1=shard2-node1:16379,2=shard2-node2:16379,3=shard2-node3:16379
      - --sharding
      - --shard-of=node1:6379,node2:6379,node3:6379
      - --raft-advertise=shard2-node3:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${SHARD2_NODE3_PORT:-6385}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD2_NODE3_PORT:-6385}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD2_SENTINEL3_PORT:-26385}:26379"
    volumes: ["shard2-node3:/data", "archive:/archive", *secret, *files, *identity]
  shard2-node4:
    <<: *node
    profiles: [2x4, 2x5, 3x4, 3x5]
    command:
      - --join=shard2-node1:6379,shard2-node2:6379,shard2-node3:6379
      - --sharding
      - --shard-of=node1:6379,node2:6379,node3:6379
      - --raft-advertise=shard2-node4:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${SHARD2_NODE4_PORT:-6387}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD2_NODE4_PORT:-6387}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD2_SENTINEL4_PORT:-26387}:26379"
    volumes: ["shard2-node4:/data", "archive:/archive", *secret, *files, *identity]
  shard2-node5:
    <<: *node
    profiles: [2x5, 3x5]
    command:
      - --join=shard2-node1:6379,shard2-node2:6379,shard2-node3:6379
      - --sharding
      - --shard-of=node1:6379,node2:6379,node3:6379
      - --raft-advertise=shard2-node5:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${SHARD2_NODE5_PORT:-6388}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD2_NODE5_PORT:-6388}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD2_SENTINEL5_PORT:-26388}:26379"
    volumes: ["shard2-node5:/data", "archive:/archive", *secret, *files, *identity]
  shard3-node1:
    <<: *node
    profiles: [3x3, 3x4, 3x5]
    command:
      - --id=1
      - --cluster=1=shard3-node1:16379,2=shard3-node2:16379,3=shard3-node3:16379
      - --sharding
      - --shard-of=node1:6379,node2:6379,node3:6379
      - --raft-advertise=shard3-node1:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${SHARD3_NODE1_PORT:-6389}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD3_NODE1_PORT:-6389}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD3_SENTINEL1_PORT:-26389}:26379"
    volumes: ["shard3-node1:/data", "archive:/archive", *secret, *files, *identity]
  shard3-node2:
    <<: *node
    profiles: [3x3, 3x4, 3x5]
    command:
      - --id=2
      - --cluster=1=shard3-node1:16379,2=shard3-node2:16379,3=shard3-node3:16379
      - --sharding
      - --shard-of=node1:6379,node2:6379,node3:6379
      - --raft-advertise=shard3-node2:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${SHARD3_NODE2_PORT:-6390}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD3_NODE2_PORT:-6390}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD3_SENTINEL2_PORT:-26390}:26379"
    volumes: ["shard3-node2:/data", "archive:/archive", *secret, *files, *identity]
  shard3-node3:
    <<: *node
    profiles: [3x3, 3x4, 3x5]
    command:
      - --id=3
      - --cluster=1=shard3-node1:16379,2=shard3-node2:16379,3=shard3-node3:16379
      - --sharding
      - --shard-of=node1:6379,node2:6379,node3:6379
      - --raft-advertise=shard3-node3:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${SHARD3_NODE3_PORT:-6391}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD3_NODE3_PORT:-6391}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD3_SENTINEL3_PORT:-26391}:26379"
    volumes: ["shard3-node3:/data", "archive:/archive", *secret, *files, *identity]
  shard3-node4:
    <<: *node
    profiles: [3x4, 3x5]
    command:
      - --join=shard3-node1:6379,shard3-node2:6379,shard3-node3:6379
      - --sharding
      - --shard-of=node1:6379,node2:6379,node3:6379
      - --raft-advertise=shard3-node4:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${SHARD3_NODE4_PORT:-6392}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD3_NODE4_PORT:-6392}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD3_SENTINEL4_PORT:-26392}:26379"
    volumes: ["shard3-node4:/data", "archive:/archive", *secret, *files, *identity]
  shard3-node5:
    <<: *node
    profiles: [3x5]
    command:
      - --join=shard3-node1:6379,shard3-node2:6379,shard3-node3:6379
      - --sharding
      - --shard-of=node1:6379,node2:6379,node3:6379
      - --raft-advertise=shard3-node5:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${SHARD3_NODE5_PORT:-6393}
    ports:
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD3_NODE5_PORT:-6393}:6379"
      - "${REDOUBT_HOST:-127.0.0.1}:${SHARD3_SENTINEL5_PORT:-26393}:26379"
    volumes: ["shard3-node5:/data", "archive:/archive", *secret, *files, *identity]

  # Takes the cluster to the size in COMPOSE_PROFILES, and exits. Without a size it does not run, so nothing is removed.
  rollout:
    <<: *node
    profiles: [1x1, 1x2, 1x3, 1x4, 1x5, 2x3, 2x4, 2x5, 3x3, 3x4, 3x5]
    depends_on: [node1, node2, node3]
    restart: "no"
    healthcheck: {disable: true}
    command: [rollout, apply, --compose, "--profiles=${COMPOSE_PROFILES:-}"]
    volumes: [*secret, *files]
  # A single node outside the cluster, which serves a restored state: see docs/guides/make-a-copy.md.
  copy:
    <<: *node
    profiles: [copy]
    restart: "no"
    command: [--archive=, --archive-new-line=false, --raft-advertise=copy:16379]
    volumes: ["copy:/data", "archive:/archive:ro", *secret, *files, *identity]

volumes:
  archive:
  copy:
  no-files:
  node1:
  node2:
  node3:
  node4:
  node5:
  secret:
  shard2-node1:
  shard2-node2:
  shard2-node3:
  shard2-node4:
  shard2-node5:
  shard3-node1:
  shard3-node2:
  shard3-node3:
  shard3-node4:
  shard3-node5:
