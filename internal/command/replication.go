package command

import "redoubt/internal/cluster/gate"

// replicationCommands are the commands with which operators and Sentinels configure replication in Redis.
var replicationCommands = []Spec{
	{
		Name:       "REPLICAOF",
		Arity:      3,
		Syntax:     "(args: (host-port: host port) | (no-one: NO ONE))",
		Flags:      replicaOfFlags,
		Category:   CategoryServer,
		Since:      "5.0.0",
		Version:    gate.Following,
		Complexity: "O(1)",
		Summary:    "Makes the cluster follow a Redis or Valkey server. NO ONE stops following.",
		Differs: "Applies to the whole cluster, and fails if the server does not respond. NO ONE waits for the " +
			"server's last writes and reports the position reached; without FORCE, it fails rather than lose any. If " +
			"the cluster is not following, NO ONE makes this node the leader. Naming the leader's address has no " +
			"effect.",
	},
	{
		Name:            "SLAVEOF",
		Arity:           3,
		Syntax:          "(args: (host-port: host port) | (no-one: NO ONE))",
		Flags:           replicaOfFlags,
		Category:        CategoryServer,
		Since:           "1.0.0",
		Version:         gate.Following,
		Complexity:      "O(1)",
		DeprecatedSince: "5.0.0",
		ReplacedBy:      "`REPLICAOF`",
		Summary:         "An alias for REPLICAOF.",
	},
	{
		Name:       "FAILOVER",
		Arity:      -1,
		Syntax:     "[TO (target: host port [FORCE])] [ABORT] [TIMEOUT milliseconds]",
		Flags:      Admin | NoScript | Stale,
		Category:   CategoryServer,
		Since:      "6.2.0",
		Version:    gate.Following,
		Complexity: "O(1)",
		Summary:    "Hands leadership to another node.",
		Differs:    "Replies once the other node is leader. FORCE and TIMEOUT have no effect, as no write is lost.",
	},
}

const replicaOfFlags = Admin | NoScript | Stale | NoAsyncLoading
