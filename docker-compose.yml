# Three nodes with named volumes. Clients on this machine connect to 127.0.0.1:6379, :6380 and :6381, those of Redis
# Sentinel to 127.0.0.1:26379, :26380 and :26381. If you set NODE1_PORT and the like, make SENTINEL1_PORT larger by 20000.
# REDOUBT_HOST publishes and announces them on another address of this machine: set REDOUBT_REQUIREPASS, too.
#
# A node whose volume is lost or damaged returns by itself. The nodes archive their log in the volume "archive", from which
# REDOUBT_RESTORE_TO returns to any moment: see docs/RECOVERY.md. "docker compose down -v" DELETES THE ARCHIVE, TOO. To survive
# the loss of this machine, set REDOUBT_ARCHIVE=s3://bucket/prefix and the credentials below. REDOUBT_ARCHIVE= turns it off.
#
# The nodes have a network of their own. If other containers use it, too, give the nodes a secret: put the output of
# "openssl rand -hex 32" into a file .env next to this one, as REDOUBT_CLUSTER_SECRET=...
# docs/SECURITY.md explains this, and TLS.
x-node: &node
  image: redoubt
  build: .
  pull_policy: build # never pull an image of this name
  restart: unless-stopped
  stop_grace_period: 30s
  environment: # an older image ignores variables that it does not know, whereas it would refuse such flags
    REDOUBT_SELF_HEAL: "true"
    REDOUBT_INSTALLATION: "${COMPOSE_PROJECT_NAME:-redoubt}" # Compose 1 does not set this variable by itself
    REDOUBT_REQUIREPASS: "${REDOUBT_REQUIREPASS:-}"
    REDOUBT_JOIN_PASSWORD: "${REDOUBT_REQUIREPASS:-}" # of nodes that join or heal, and of the second shard
    REDOUBT_CLUSTER_SECRET: "${REDOUBT_CLUSTER_SECRET:-}"
    REDOUBT_ARCHIVE: "${REDOUBT_ARCHIVE-/archive}"
    # These are passed on only if they are set.
    REDOUBT_ARCHIVE_KEEP:
    REDOUBT_ARCHIVE_RECIPIENT:
    REDOUBT_ARCHIVE_NEW_LINE:
    REDOUBT_RESTORE_TO:
    REDOUBT_RESTORE_IDENTITY:
    REDOUBT_MAX_CLUSTER_VERSION:
    REDOUBT_S3_ENDPOINT:
    REDOUBT_S3_REGION:
    AWS_ACCESS_KEY_ID:
    AWS_SECRET_ACCESS_KEY:

# The private key of an encrypted archive has the same absolute path in the containers as on this machine.
x-identity: &identity "${REDOUBT_RESTORE_IDENTITY:-/dev/null}:${REDOUBT_RESTORE_IDENTITY:-/no-identity}:ro"

services:
  node1:
    <<: *node
    command:
      - --id=1
      - --cluster=1=node1:16379,2=node2:16379,3=node3:16379
      - --raft-advertise=node1:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${NODE1_PORT:-6379}
    ports: ["${REDOUBT_HOST:-127.0.0.1}:${NODE1_PORT:-6379}:6379", "${REDOUBT_HOST:-127.0.0.1}:${SENTINEL1_PORT:-26379}:26379"]
    volumes: ["node1:/data", "archive:/archive", *identity]
  node2:
    <<: *node
    command:
      - --id=2
      - --cluster=1=node1:16379,2=node2:16379,3=node3:16379
      - --raft-advertise=node2:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${NODE2_PORT:-6380}
    ports: ["${REDOUBT_HOST:-127.0.0.1}:${NODE2_PORT:-6380}:6379", "${REDOUBT_HOST:-127.0.0.1}:${SENTINEL2_PORT:-26380}:26379"]
    volumes: ["node2:/data", "archive:/archive", *identity]
  node3:
    <<: *node
    command:
      - --id=3
      - --cluster=1=node1:16379,2=node2:16379,3=node3:16379
      - --raft-advertise=node3:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${NODE3_PORT:-6381}
    ports: ["${REDOUBT_HOST:-127.0.0.1}:${NODE3_PORT:-6381}:6379", "${REDOUBT_HOST:-127.0.0.1}:${SENTINEL3_PORT:-26381}:26379"]
    volumes: ["node3:/data", "archive:/archive", *identity]
  # A fourth node that joins the others: docker compose --profile join up. To remove it for good, send RAFT REMOVE 4 to
  # any node. Node 4 then stops, and its container and volume can be deleted.
  node4:
    <<: *node
    profiles: [join]
    restart: "no" # a removed node must not start again
    command:
      - --join=node1:6379,node2:6379,node3:6379
      - --raft-advertise=node4:16379
      - --advertise=${REDOUBT_HOST:-127.0.0.1}:${NODE4_PORT:-6382}
    ports: ["${REDOUBT_HOST:-127.0.0.1}:${NODE4_PORT:-6382}:6379", "${REDOUBT_HOST:-127.0.0.1}:${SENTINEL4_PORT:-26382}:26379"]
    volumes: ["node4:/data", "archive:/archive", *identity]
  # A second shard, which takes half of the slots: docker compose --profile shards up. It turns sharding on, with the
  # restrictions in docs/SHARDING.md. Before you delete its containers and volumes, send SHARD REMOVE 2 and wait for the end.
  shard2-node1:
    <<: *node
    profiles: [shards]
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
    volumes: ["shard2-node1:/data", "archive:/archive", *identity]
  shard2-node2:
    <<: *node
    profiles: [shards]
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
    volumes: ["shard2-node2:/data", "archive:/archive", *identity]
  shard2-node3:
    <<: *node
    profiles: [shards]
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
    volumes: ["shard2-node3:/data", "archive:/archive", *identity]

volumes:
  archive:
  node1:
  node2:
  node3:
  node4:
  shard2-node1:
  shard2-node2:
  shard2-node3:
