package main

import (
	"fmt"

	"github.com/alecthomas/kong"
)

// flagGroups are the headings of the help for the settings of a node. The tag of a flag has the key of its
// group.
var flagGroups = []kong.Group{
	{Key: "start", Title: "To begin with:"},
	{Key: "network", Title: "Network:"},
	{Key: "security", Title: "Security:"},
	{Key: "clients", Title: "Clients:"},
	{Key: "storage", Title: "Storage:"},
	{Key: "memory", Title: "Memory:"},
	{Key: "processors", Title: "Processors:"},
	{Key: "cluster", Title: "Cluster:"},
	{Key: "logging", Title: "Log:"},
}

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

// topicNames are the topics in the order of reading.
var topicNames = []string{"cluster", "settings", "damage", "corrupt", "exit"}

// topics are what "redoubt help" explains besides the commands.
var topics = map[string]string{
	"cluster": `Several nodes as one cluster

The first nodes all get the same --cluster: the number of each node, and its address for
the others. --id says which of them a node is. Of three nodes one may fail, of five two.
After the first start, the cluster's own list of members counts. The addresses in --cluster
then only say where to look for them.

  redoubt --id 1 --listen 10.0.0.1:6379 --data-dir /var/lib/redoubt \
    --cluster 1=10.0.0.1:16379,2=10.0.0.2:16379,3=10.0.0.3:16379

Later nodes start with --join and the client address of any node. A new node votes once it
has caught up. To remove a node, send RAFT REMOVE to any node:

  redoubt --listen 10.0.0.4:6379 --data-dir /var/lib/redoubt --join 10.0.0.1:6379
  redis-cli -h 10.0.0.1 RAFT REMOVE 4

RAFT REPLACE lets a node that lost its disk join again. "redoubt status" shows all nodes.
`,
	"settings": `Settings of a node

A setting is a flag, an environment variable or a line of a file. Flags win over the
environment, and the environment over the file.

  --log-level debug            flag
  REDOUBT_LOG_LEVEL=debug      environment
  log-level debug              line of the file that --config or REDOUBT_CONFIG names

The file has the syntax of redis.conf, and may have all that CONFIG SET knows. Flags without
a value are written "cluster-face yes". Sizes look like 67108864, 64mb and 1gb, times like
500ms, 10s and 2m.
"redoubt check-config" checks the settings, "redoubt serve --help" lists them all.
`,
	"damage": `When a node refuses to start because of damaged files

The node has changed nothing. Check the disk and the system log first.

A node of several: the others go on. Move its data directory away, and start it on an empty
one with its --cluster, or with --join and the address of another node. It prints a RAFT
REPLACE or RAFT REMOVE command: send that to another node. After RAFT REPLACE start this
one again. It gets all data from the leader.

Without --cluster and --join it would begin a new, empty cluster. Never start it with an
older copy of its directory.

A single node: restore a backup ("redoubt help restore"). Or keep a copy of the directory
and start the node once with --accept-loss. It then has all writes in its log up to the
damage; later ones are gone for good.
`,
	"corrupt": `When nodes are corrupt

A corrupt node has another state than the majority, or damaged rows, and answers CORRUPT.
Replace it ("redoubt help damage"): the others have everything.

If all nodes are corrupt, they differ and no majority can tell which one is right. Stop them
all, choose the node whose state is to count, and make a new cluster of it:

  redoubt recover --data-dir /var/lib/redoubt --trust-state

Start that node without --cluster, and the others with --join and empty directories.
docs/RECOVERY.md says how to compare the states first.
`,
	"exit": `Exit codes

  0   success, or a node was stopped (SIGTERM, SIGINT, SHUTDOWN)
  1   failure; the last line on standard error says why, and often what to do
  2   compare has found no difference, but some keys kept changing
  3   do not start the node again on this directory: it was removed from its cluster, or
      the directory is a copy of one that is in use
`,
}

// printHelp prints the help of the chosen command, without the settings that it ignores.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	name := nameOf(ctx.Selected())
	for _, flag := range ctx.Model.Flags {
		first := flag.Group == nil || flag.Group.Key == "start" // all settings would hide the commands
		if flag.Group != nil && !usesSetting(name, flag) || name == "" && !first {
			flag.Hidden = true
		}
	}
	if err := kong.DefaultHelpPrinter(options, ctx); err != nil {
		return err
	}
	if examples[name] != "" {
		fmt.Fprintf(ctx.Stdout, "\nExamples:\n%s", examples[name])
	}
	return nil
}

// withoutEnv returns the help of a flag without its environment variable, which every flag has.
func withoutEnv(value *kong.Value) string { return value.Help }

// helpCmd explains a command or a topic.
type helpCmd struct {
	About []string `arg:"" optional:"" help:"A command, or one of the topics cluster, settings, damage, corrupt and exit."`
}

// Run is called by kong.
func (h *helpCmd) Run(ctx *kong.Context) error {
	if len(h.About) == 1 && topics[h.About[0]] != "" {
		fmt.Fprint(ctx.Stdout, topics[h.About[0]])
		return nil
	}
	_, err := ctx.Kong.Parse(append(h.About, "--help")) // exits
	if err != nil {
		err = fmt.Errorf("%w (see redoubt --help)", err)
	}
	return err
}
