package cli

// examples are printed below each command's help. The key "" is the top-level help.
var examples = map[string]string{
	"": `Start a single node and write a key:
  redoubt --data-dir /var/lib/redoubt
  redis-cli -p 6379 SET greeting hello

Run "redoubt serve --help" to list all node settings, and "redoubt help cluster" to learn
how to set up a cluster.
`,
	"serve": `Start a single node:
  redoubt --listen 127.0.0.1:6379 --data-dir /var/lib/redoubt

Start the first node of a new three-node cluster (same --cluster and secret on the others):
  redoubt --id 1 --listen 10.0.0.1:6379 --data-dir /var/lib/redoubt \
    --cluster-secret-file /etc/redoubt/secret \
    --cluster 1=10.0.0.1:16379,2=10.0.0.2:16379,3=10.0.0.3:16379

Add a node to a running cluster:
  redoubt --listen 10.0.0.4:6379 --data-dir /var/lib/redoubt --join 10.0.0.1:6379 \
    --cluster-secret-file /etc/redoubt/secret

Every setting can also be given as an environment variable (REDOUBT_LOG_LEVEL) or in the
--config file (log-level debug). See "redoubt help settings".
`,
	"check-config": `  redoubt check-config --config /etc/redoubt/redoubt.conf
  redoubt check-config /etc/redis/redis.conf
`,
	"convert-config": `  redoubt convert-config /etc/redis/redis.conf --out /etc/redoubt/redoubt.conf
`,
	"health": `  redoubt health --addr 127.0.0.1:6379 && echo healthy
`,
	"call": `  redoubt call RAFT NODES
  redoubt call --addr 10.0.0.1:6379 CONFIG SET maxmemory 4gb
`,
	"reset-password": `  REDOUBT_REQUIREPASS=... redoubt reset-password --cluster-secret-file /etc/redoubt/secret
`,
	"status": `  redoubt status --addr 10.0.0.1:6379
  redoubt status --json | jq .leader
`,
	"backup make": `  redoubt backup --addr 10.0.0.1:6379 --out /backups/monday
  redoubt backup --out s3://bucket/monday
`,
	"backup verify": `  redoubt backup verify /backups/monday
`,
	"restore": `Make a copy: restore the first node of a new cluster, which others can then join:
  redoubt restore --from /backups/monday --data-dir /var/lib/redoubt
  redoubt restore --from s3://bucket/archive --at "10m ago" --data-dir /var/lib/redoubt
Restore the first node of every shard to the same time, then run SHARD REPAIR:
  redoubt restore --from s3://bucket/archive --shard 2 --at 18:00:05 --data-dir /var/lib/redoubt
To replace the data of an existing cluster, run "redoubt recover --plan" instead.
`,
	"archive list": `  redoubt archive list s3://bucket/archive
`,
	"archive verify": `  redoubt archive verify s3://bucket/archive --identity key.txt
`,
	"archive base": `  redoubt archive base --addr 10.0.0.1:6379
`,
	"archive prune": `  redoubt archive prune --older-than 2d
`,
	"archive find": `Find an accidental command and restore the state just before it:
  redoubt archive find s3://bucket/archive --command FLUSHALL
  redoubt restore --from s3://bucket/archive --before INDEX --data-dir /var/lib/redoubt
`,
	"recover": `Start every node that can start, and run the plan with the settings of one of them:
  redoubt recover --plan --config /etc/redoubt/redoubt.conf
Or plan a return to an earlier state:
  redoubt recover --plan --config /etc/redoubt/redoubt.conf --at "10m ago"
  redoubt recover --plan --config /etc/redoubt/redoubt.conf --from /backups/monday
Pick a row, restart the nodes with its --recovery TOKEN, and check "redoubt status".
See docs/guides/recover-a-cluster.md.
`,
	"import": `  redoubt import --addr 127.0.0.1:6379 /var/lib/redis/dump.rdb
  redoubt import --addr 127.0.0.1:6379 /var/lib/redis/appendonlydir
`,
	"compare": `  redoubt compare --addr 10.0.0.1:6379 --with redis.example:6379
  REDOUBT_WITH_PASSWORD=... redoubt compare --with redis.example:6380 --with-tls
`,
	"export": `  redoubt export --addr 127.0.0.1:6379 | redis-cli -h other --pipe
  redoubt export --addr 127.0.0.1:7101 --match 'cart:*' --into live:6379
  redoubt export --addr 127.0.0.1:6379 --rdb dump.rdb
`,
	"completion": `  source <(redoubt completion bash)
  redoubt completion fish > ~/.config/fish/completions/redoubt.fish
`,
	"man": `  redoubt man | man -l -
`,
	"help": `  redoubt help backup verify
  redoubt help cluster
`,
}

// topicNames lists the topics in the order of the manual page.
var topicNames = []string{"cluster", "settings", "damage", "corrupt", "exit"}

// topics holds the texts for "redoubt help TOPIC". The first line of each is its title.
var topics = map[string]string{
	"cluster": `Running a cluster

Start the initial nodes with the same --cluster, which lists the id and the Raft address of
every node. --id selects a node's own entry. A cluster of three nodes tolerates one failed
node, and a cluster of five tolerates two. After the first start, the cluster's own member
list is authoritative, and the addresses in --cluster only help a node find the others.
All nodes need the same secret, such as the output of "openssl rand -hex 32".

  redoubt --id 1 --listen 10.0.0.1:6379 --data-dir /var/lib/redoubt \
    --cluster-secret-file /etc/redoubt/secret \
    --cluster 1=10.0.0.1:16379,2=10.0.0.2:16379,3=10.0.0.3:16379

To add a node, start it with --join and any member's client address. It becomes a voter
once it has caught up. To remove a node, send RAFT REMOVE to any member:

  redoubt --listen 10.0.0.4:6379 --data-dir /var/lib/redoubt --join 10.0.0.1:6379 \
    --cluster-secret-file /etc/redoubt/secret
  redis-cli -h 10.0.0.1 RAFT REMOVE 4

With --self-heal, a node that loses its disk rejoins automatically. "redoubt status" shows
every node, or what a starting node is waiting for.
`,
	"settings": `Configuring a node

Each setting can be given as a flag, as an environment variable or in a settings file.
Flags override the environment, which overrides the file.

  --log-level debug            flag
  REDOUBT_LOG_LEVEL=debug      environment
  log-level debug              file named by --config or REDOUBT_CONFIG

The file uses redis.conf syntax and accepts every CONFIG SET parameter.
Booleans are written as --cluster-face, --cluster-face yes or --cluster-face=no, and as
"cluster-face yes" in the file.
Sizes are written as 67108864, 64mb or 1gb, and durations as 500ms, 10s or 2m.
"redoubt check-config" validates the settings, and "redoubt serve --help" lists them all.
`,
	"damage": `When a node refuses to start because of damaged files

The node has not repaired or deleted any data. Check the disk and the system log first.

In a cluster, the other nodes keep serving. Start the damaged node with --self-heal. Once
the others admit it, it moves its files to set-aside/ in its data directory and receives
a full copy of the data from the leader.

Below cluster version 4, move the directory aside and start the node on an empty one with
its usual --cluster or --join. It prints a RAFT REPLACE or RAFT REMOVE command; send that
to another node. After RAFT REPLACE, start the node again.

Without --cluster and --join, the node would create a new, empty cluster. Never start a
node on an older copy of its directory.

If this is the only node, or a majority is damaged, run "redoubt recover --plan" to compare
all copies and choose one. For a single node without an archive or a backup, copy the
directory and start the node once with --accept-loss. It keeps the writes that precede the
damage in its log; later writes are lost permanently.
`,
	"corrupt": `When nodes are corrupt

A node is corrupt if its state differs from the majority's or contains damaged rows. It
rejects commands with CORRUPT, while the other nodes still hold all the data. With
--self-heal, it replaces its state as soon as they form a healthy majority. See also
"redoubt help damage".

If all nodes are corrupt, their states differ and no majority can decide which is right.
Keep all data directories, and list the states that you can choose from:

  redoubt recover --plan

Pick the row of the node whose state you trust, and restart all nodes with its token.
docs/reference/recovery.md#read-a-directory explains how to compare the states first.
`,
	"exit": `Exit codes

  0   success, or a node was stopped (SIGTERM, SIGINT, SHUTDOWN)
  1   failure; the last line on standard error says why, and often what to do
  2   compare found no differences, but some keys kept changing
  3   do not restart the node on this directory: it was removed from its cluster, or
      the directory was replaced or is a copy of one that is in use
`,
}
