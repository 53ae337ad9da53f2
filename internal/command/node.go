package command

import "redoubt/internal/cluster/gate"

const savesFiles = "Only as `redis-server` does it write Redis's files."

// serverCommands are commands for the node as a whole.
var serverCommands = []Spec{
	{
		Name:       "CONFIG",
		Arity:      -2,
		Category:   CategoryServer,
		Since:      "2.0.0",
		Complexity: "as the subcommand",
		Summary:    "Reads and changes the configuration.",
		Help: []string{
			"GET <pattern> [<pattern> ...]", "    Returns the parameters that match, with values.",
			"RESETSTAT", "    Sets the counters of INFO to zero.",
			"SET <parameter> <value> [<parameter> <value> ...]", "    Changes parameters.",
		},
		Sub: []Spec{
			{
				Name:       "CONFIG GET",
				Arity:      -3,
				Syntax:     "parameter...",
				Flags:      clientAdminFlags,
				Category:   CategoryServer,
				Since:      "2.0.0",
				Complexity: "O(N), N parameters",
				Summary:    "Returns configuration parameters.",
			},
			helpSpec("CONFIG", CategoryServer, "5.0.0"),
			{
				Name:       "CONFIG RESETSTAT",
				Arity:      2,
				Flags:      clientAdminFlags,
				Category:   CategoryServer,
				Since:      "2.0.0",
				Complexity: "O(1)",
				Tips:       tipsNodes,
				Summary:    "Sets the counters of INFO to zero.",
			},
			{
				Name:       "CONFIG REWRITE",
				Arity:      2,
				Flags:      clientAdminFlags,
				Category:   CategoryServer,
				Since:      "2.8.0",
				Complexity: "O(1)",
				Tips:       tipsNodes,
				Summary:    "Stores changes by CONFIG SET in the settings file.",
				Differs:    "Does not write passwords.",
			},
			{
				Name:       "CONFIG SET",
				Arity:      -4,
				Syntax:     "(data: parameter value)...",
				Flags:      clientAdminFlags,
				Category:   CategoryServer,
				Since:      "2.0.0",
				Complexity: "O(N), N parameters",
				Tips:       tipsNodes,
				Summary:    "Changes configuration parameters.",
				Differs: "Affects this node until it stops, except for `requirepass` and the [cluster-wide " +
					"settings](settings.md#cluster-wide-settings).",
			},
		},
	},
	{
		Name:          "INFO",
		Arity:         -1,
		Syntax:        "[section...]",
		Flags:         Loading | Stale,
		Category:      CategoryServer,
		ACLCategories: ACLDangerous,
		Since:         "1.0.0",
		Complexity:    "O(1)",
		Tips: []string{
			"nondeterministic_output", "request_policy:all_shards",
			"response_policy:special",
		},
		Summary: "Returns the state and the counters of the node.",
		Differs: "Adds a `raft` section, and omits fields about Redis's event loop and replication. " +
			"rdb_changes_since_last_save counts log entries. Inapplicable fields are 0.",
	},
	{
		Name:          "ROLE",
		Arity:         1,
		Flags:         NoScript | Loading | Stale | Fast,
		Category:      CategoryServer,
		ACLCategories: ACLAdmin | ACLDangerous,
		Since:         "2.8.12",
		Complexity:    "O(1)",
		Summary:       "Returns the role of the node in its cluster.",
	},
	{
		Name:       "TIME",
		Arity:      1,
		Flags:      Loading | Stale | Fast,
		Category:   CategoryServer,
		Since:      "2.6.0",
		Complexity: "O(1)",
		Tips:       tipsTime,
		Summary:    "Returns the node's time.",
	},
	{
		Name:          "WAIT",
		Arity:         3,
		Syntax:        "numreplicas timeout:integer",
		Category:      CategoryGeneric,
		ACLCategories: ACLConnection,
		Since:         "3.0.0",
		Complexity:    "O(1)",
		Tips:          []string{"request_policy:all_shards", "response_policy:agg_min"},
		Summary:       "Waits until so many other nodes have the connection's writes.",
		Differs:       "Works on every node. Not needed for safety, as writes are acknowledged by a majority.",
	},
	{
		Name:          "WAITAOF",
		Arity:         4,
		Syntax:        "numlocal numreplicas timeout:integer",
		Flags:         NoScript,
		Category:      CategoryGeneric,
		ACLCategories: ACLConnection,
		Since:         "7.2.0",
		Complexity:    "O(1)",
		Tips:          []string{"request_policy:all_shards", "response_policy:agg_min"},
		Summary:       "Waits until so many nodes have the connection's writes on disk.",
		Differs:       "Works on every node. Only adds safety with `appendfsync everysec`.",
	},
	{
		Name:          "LASTSAVE",
		Arity:         1,
		Flags:         Loading | Stale | Fast,
		Category:      CategoryServer,
		ACLCategories: ACLAdmin | ACLDangerous,
		Since:         "1.0.0",
		Complexity:    "O(1)",
		Tips:          tipsTime,
		Summary:       "Returns the Unix time of the last snapshot, in seconds.",
	},
	{
		Name:       "SAVE",
		Arity:      1,
		Flags:      Admin | NoScript | NoAsyncLoading | NoMulti,
		Category:   CategoryServer,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Takes a snapshot and waits for it.",
		Differs:    "Other calls are served meanwhile. Durability does not depend on snapshots. " + savesFiles,
	},
	{
		Name:       "BGSAVE",
		Arity:      -1,
		Syntax:     "[SCHEDULE]",
		Flags:      Admin | NoScript | NoAsyncLoading,
		Category:   CategoryServer,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Takes a snapshot in the background.",
		Differs:    savesFiles,
	},
	{
		Name:       "BGREWRITEAOF",
		Arity:      1,
		Flags:      Admin | NoScript | NoAsyncLoading,
		Version:    gate.Redis8,
		Category:   CategoryServer,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Takes a snapshot in the background, so that the log may become shorter.",
		Differs:    savesFiles,
	},
	{
		Name:          "LOLWUT",
		Arity:         -1,
		Syntax:        "[VERSION version:integer]",
		Flags:         Fast,
		Version:       gate.Redis8,
		Category:      CategoryServer,
		ACLCategories: ACLRead,
		Since:         "5.0.0",
		Complexity:    "O(1)",
		Summary:       "Draws something, and tells the version of Redis.",
		Differs:       "The picture differs.",
	},
	{
		Name:       "MODULE",
		Arity:      -2,
		Version:    gate.Redis8,
		Category:   CategoryServer,
		Since:      "4.0.0",
		Complexity: "as the subcommand",
		Summary:    "Inspects modules.",
		Differs:    "No module can be loaded.",
		Help:       []string{"LIST", "    Lists the modules of Redis whose commands are built in."},
		Sub: []Spec{
			helpSpec("MODULE", CategoryServer, "5.0.0"),
			{
				Name:       "MODULE LIST",
				Arity:      2,
				Flags:      Admin | NoScript,
				Category:   CategoryServer,
				Since:      "4.0.0",
				Complexity: "O(1)",
				Tips:       []string{"nondeterministic_output_order"},
				Summary:    "Lists the Redis modules whose commands are built in.",
			},
		},
	},
	{
		Name:       "SHUTDOWN",
		Arity:      -1,
		Syntax:     "[save-selector: NOSAVE | SAVE] [NOW] [FORCE] [ABORT]",
		Flags:      Admin | NoScript | Loading | Stale | NoMulti | AllowBusy,
		Category:   CategoryServer,
		Since:      "1.0.0",
		Complexity: "O(1)",
		Summary:    "Stops this node.",
		Differs:    "No acknowledged write is lost. SAVE and NOSAVE matter only as `redis-server`.",
	},
	{
		Name:       "DEBUG",
		Arity:      -2,
		Syntax:     "subcommand [arg...]",
		Flags:      Admin | NoScript | Loading | Stale,
		Category:   CategoryServer,
		Since:      "1.0.0",
		Complexity: "as the subcommand",
		Summary:    "Helps with tests.",
		Differs:    "Supports only a few subcommands.",
	},
	{
		Name:       "RAFT",
		Arity:      -2,
		Category:   CategoryServer,
		Since:      "0.1.0",
		Complexity: "as the subcommand",
		Summary:    "Looks at the cluster and administers it.",
		Origin:     RedoubtOnly,
		Help: []string{
			"ACCEPT-LOSS <id>",
			"    Always fails. To end a halt, run `redoubt recover --plan`.",
			"ADD <id|*> <raft-address> [<client-address>] [LEARNER|VOTER]",
			"    Adds a member, under that id or the next one, and returns the id. Start its node with --join.",
			"    A voter is a learner until it has caught up.",
			"DEMOTE <id>", "    Takes a member's vote.",
			"CHALLENGE <nonce>", "    What a node that joins a cluster with a secret has to answer, within seconds.",
			"JOIN <raft-address> <client-address> <incarnation> <version> [<program>] [<nonce> <challenge> <proof>]",
			"    What a node with --join asks for: makes it a member, and returns all members.",
			"ARCHIVE BASE", "    Has a node add a base to the archive, waits for it, and returns its log index.",
			"ARCHIVE PRUNE [<seconds>]",
			"    Prunes the archive to its retention, or to that age. Returns the objects and bytes deleted.",
			"BACKUP BEGIN", "    Begins a backup of this node's state: returns its handle, size and log index.",
			"BACKUP READ <handle> <offset>", "    Returns the next bytes of a backup, none at its end.",
			"BACKUP END <handle>", "    Ends a backup, as a minute without a READ does.",
			"LOG <start> <end>", "    Returns the entries of this node's log, from index to index.",
			"NODES", "    Returns the members of the cluster, as this node knows them.",
			"PROMOTE <id>", "    Gives a learner that has caught up a vote.",
			"READMIT <raft-address>",
			"    Lets a node with --self-heal return after it was removed or has healed too often.",
			"REMOVE <id>", "    Removes a member for good.",
			"REPLACE <id> <incarnation>",
			"    Lets a node that lost its data take its old place. Such a node prints the command.",
			"SHARD", "    Returns what this node knows of the shards, as JSON whose fields may change.",
			"SNAPSHOT", "    Takes a snapshot of this node and returns its log index.",
			"STATUS", "    Returns the state of this node.",
			"TRANSFER [<id>]", "    Hands leadership to that member, or to the best one.",
			"VERIFY", "    Compares all rows of this node with their sums, and returns the log index of what it read.",
		},
		Sub: []Spec{
			// Logged ACL rules may name this subcommand.
			raftSpec("ACCEPT-LOSS", 3, "Always fails, and points to the recovery plan.").withSyntax("id").
				beginsWith(gate.Epochs, "0.10.0").unlogged(),
			raftSpec("ADD", -4, "Adds a member to the cluster.").withSyntax(
				"id raft-address [client-address] [role: LEARNER | VOTER]"),
			raftSpec("ARCHIVE", -3, "Adds a base snapshot to the archive, or prunes the archive.").
				withSyntax("(operation: BASE | (prune: PRUNE [seconds:integer]))").forHealing().unlogged(),
			raftSpec("DEMOTE", 3, "Takes a member's vote.").withSyntax("id"),
			raftSpec("BACKUP", -3, "Reads a backup of the state in pieces.").
				withSyntax("(operation: BEGIN | (read: READ handle offset) | END handle)"),
			raftSpec("CHALLENGE", 3, "Begins the proof of the cluster secret by a new node.").withSyntax("nonce"),
			raftSpec("HELP", 2, "Lists the subcommands."),
			raftSpec("JOIN", -6, "Lets a new node join the cluster.").
				withSyntax(
					"raft-address client-address incarnation version:string [program] [proof: nonce challenge proof]"),
			raftSpec("LOG", 4, "Returns entries of this node's log.").withSyntax("start:integer end:integer"),
			raftSpec("NODES", 2, "Returns the members of the cluster."),
			raftSpec("PROMOTE", 3, "Gives a learner a vote.").withSyntax("id"),
			raftSpec("READMIT", 3, "Readmits a node that was removed or has healed too often.").withSyntax(
				"raft-address").forHealing(),
			raftSpec("REMOVE", 3, "Removes a member from the cluster.").withSyntax("id"),
			raftSpec("REPLACE", 4, "Lets a node that lost its data take its old place.").withSyntax("id incarnation"),
			raftSpec("SHARD", 2, "Returns this node's view of the shards, for diagnostics.").forShards(),
			raftSpec("SNAPSHOT", 2, "Takes a snapshot."),
			raftSpec("STATUS", 2, "Returns the state of this node."),
			raftSpec("TRANSFER", -2, "Hands leadership to another member.").withSyntax("[id]"),
			raftSpec("VERIFY", 2, "Compares all rows of this node with their sums."),
		},
	},
}

// beginsWith sets the cluster version and the release that introduced a subcommand.
func (s Spec) beginsWith(version uint32, release string) Spec {
	s.Version = version
	s.Since = release
	return s
}

func (s Spec) forShards() Spec  { return s.beginsWith(gate.Shards, "0.8.0") }
func (s Spec) forHealing() Spec { return s.beginsWith(gate.Healing, "0.9.0") }

// unlogged marks a subcommand as logging nothing, so that it works at any cluster version.
func (s Spec) unlogged() Spec {
	s.logsNothing = true
	return s
}

// joinWords is the minimum argument count of a RAFT JOIN that includes a proof.
const joinWords = 9

// ProvesSecret reports whether a call is part of the proof of the cluster secret, with which a new node authenticates
// instead of with a password. A node without a secret rejects it.
func ProvesSecret(spec *Spec, args [][]byte) bool {
	return spec.Name == "RAFT CHALLENGE" || spec.Name == "RAFT JOIN" && len(args) >= joinWords
}

func raftSpec(name string, arity int, summary string) Spec {
	return Spec{
		Name:       "RAFT " + name,
		Arity:      arity,
		Flags:      clientAdminFlags,
		Category:   CategoryServer,
		Since:      "0.1.0",
		Complexity: "O(1)",
		Summary:    summary,
	}
}
