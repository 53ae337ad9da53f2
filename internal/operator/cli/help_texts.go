package cli

// examples are shown below the help of a command; "" is the program.
var examples = map[string]string{
	"": `A single node on this machine, and a client:
  redoubt --data-dir /var/lib/redoubt
  redis-cli -p 6379 SET greeting hello

"redoubt serve --help" lists all settings of a node, "redoubt help cluster" explains how
several nodes form a cluster.
`,
	"serve": `One node:
  redoubt --listen 127.0.0.1:6379 --data-dir /var/lib/redoubt

The first of three nodes of a new cluster; the others have the same --cluster:
  redoubt --id 1 --listen 10.0.0.1:6379 --data-dir /var/lib/redoubt \
    --cluster 1=10.0.0.1:16379,2=10.0.0.2:16379,3=10.0.0.3:16379

Another node for a running cluster:
  redoubt --listen 10.0.0.4:6379 --data-dir /var/lib/redoubt --join 10.0.0.1:6379

Every setting is also an environment variable (REDOUBT_LOG_LEVEL) and a line of
the file that --config names (log-level debug): "redoubt help settings".
`,
	"check-config": `  redoubt check-config --config /etc/redoubt/redoubt.conf
  redoubt check-config /etc/redis/redis.conf
`,
	"convert-config": `  redoubt convert-config /etc/redis/redis.conf --out /etc/redoubt/redoubt.conf
`,
	"health": `  redoubt health --addr 127.0.0.1:6379 && echo "it serves"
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
	"restore": `The first node of a new cluster; others join it later:
  redoubt restore --from /backups/monday --data-dir /var/lib/redoubt
  redoubt restore --from s3://bucket/archive --at "10m ago" --data-dir /var/lib/redoubt
The first node of each shard, with the same time for all; then send SHARD REPAIR:
  redoubt restore --from s3://bucket/archive --shard 2 --at 18:00:05 --data-dir /var/lib/redoubt
`,
	"archive list": `  redoubt archive list s3://bucket/archive
`,
	"archive verify": `  redoubt archive verify s3://bucket/archive --identity key.txt
`,
	"archive base": `  redoubt archive base --addr 10.0.0.1:6379
`,
	"archive prune": `  redoubt archive prune --older-than 2d
`,
	"archive find": `Find a mistake, and restore the state before it:
  redoubt archive find s3://bucket/archive --command FLUSHALL
  redoubt restore --from s3://bucket/archive --before INDEX --data-dir /var/lib/redoubt
`,
	"recover": `  redoubt recover --data-dir /var/lib/redoubt
`,
	"import": `  redoubt import --addr 127.0.0.1:6379 /var/lib/redis/dump.rdb
  redoubt import --addr 127.0.0.1:6379 /var/lib/redis/appendonlydir
`,
	"compare": `  redoubt compare --addr 10.0.0.1:6379 --with redis.example:6379
  REDOUBT_WITH_PASSWORD=... redoubt compare --with redis.example:6380 --with-tls
`,
	"export": `  redoubt export --addr 127.0.0.1:6379 | redis-cli -h other --pipe
  redoubt export --addr 127.0.0.1:7101 --match 'cart:*' | redis-cli -h live --pipe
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

// topics are what "redoubt help" explains besides the commands.
var topics = map[string]string{
	"cluster": `Several nodes as one cluster

Start the initial nodes with the same --cluster, which lists the id and the Raft address of
every node. --id selects a node's own entry. A cluster of three nodes tolerates one failed
node, and a cluster of five tolerates two. After the first start, the cluster's own member
list is authoritative, and the addresses in --cluster only help a node find the others.

  redoubt --id 1 --listen 10.0.0.1:6379 --data-dir /var/lib/redoubt \
    --cluster 1=10.0.0.1:16379,2=10.0.0.2:16379,3=10.0.0.3:16379

Later nodes start with --join and the client address of any node. A new node votes once it
has caught up. To remove a node, send RAFT REMOVE to any node:

  redoubt --listen 10.0.0.4:6379 --data-dir /var/lib/redoubt --join 10.0.0.1:6379
  redis-cli -h 10.0.0.1 RAFT REMOVE 4

With --self-heal, a node that lost its disk returns by itself. "redoubt status" shows all
nodes, or what a starting node waits for.
`,
	"settings": `Settings of a node

A setting is a flag, an environment variable or a line of a file. Flags take
precedence over the environment, and the environment takes precedence over the file.

  --log-level debug            flag
  REDOUBT_LOG_LEVEL=debug      environment
  log-level debug              line of the file that --config or REDOUBT_CONFIG names

The file has the syntax of redis.conf, and may contain every parameter of CONFIG SET.
A switch is --cluster-face, --cluster-face yes or --cluster-face=no, and in the file
"cluster-face yes".
Sizes are written as 67108864, 64mb or 1gb, and durations as 500ms, 10s or 2m.
"redoubt check-config" checks the settings, "redoubt serve --help" lists them all.
`,
	"damage": `When a node refuses to start because of damaged files

The node has changed nothing. Check the disk and the system log first.

A node of a cluster: the other nodes keep serving. Start the node with --self-heal. Once
they have admitted it, it moves its files to set-aside/ in its data directory, and receives
all data from the leader.

Below cluster version 4, move the directory away, and start the node on an empty one with
its --cluster or --join. Send the RAFT REPLACE or RAFT REMOVE command that it prints to
another node. After RAFT REPLACE, start the node again.

Without --cluster and --join, the node would create a new, empty cluster. Never start a
node on an older copy of its directory.

A single node: restore a backup ("redoubt help restore"). Or keep a copy of the directory
and start the node once with --accept-loss. The node then keeps the writes that precede
the damage in its log. Later writes are lost permanently.
`,
	"corrupt": `When nodes are corrupt

A node is corrupt if its state differs from that of the majority or has damaged rows. It
replies with CORRUPT. The others have all data. With --self-heal the node replaces its state
as soon as they are a healthy majority; see also "redoubt help damage".

If all nodes are corrupt, their states differ and no majority can decide which is right.
Stop all nodes, choose the one whose state you trust, and make a new cluster from it:

  redoubt recover --data-dir /var/lib/redoubt --trust-state

Start that node with its usual arguments, and the others with theirs on empty directories.
docs/RECOVERY.md says how to compare the states first.
`,
	"exit": `Exit codes

  0   success, or a node was stopped (SIGTERM, SIGINT, SHUTDOWN)
  1   failure; the last line on standard error says why, and often what to do
  2   compare has found no difference, but some keys kept changing
  3   do not start the node again on this directory: it was removed from its cluster, or
      the directory was replaced or is a copy of one that is in use
`,
}
