package command

import "redoubt/internal/cluster/gate"

// shardCommands are the commands with which operators divide the slots among shards.
var shardCommands = []Spec{
	{
		Name:       "SHARD",
		Arity:      -2,
		Version:    gate.Shards,
		Category:   CategoryServer,
		Since:      "0.8.0",
		Origin:     RedoubtOnly,
		Complexity: "as the subcommand",
		Summary:    "Inspects shards and moves slots between them.",
		Help: []string{
			"BALANCE <ON|OFF>",
			"    Lets slots move until all shards are about equally large, or ends that. Both cancel a SHARD MOVE.",
			"CANCEL", "    Ends the move under way, SHARD MOVE and SHARD REMOVE, and turns the balancer off.",
			"HOLD <milliseconds>", "    Keeps moves from beginning for some time, as a backup does. 0 ends that.",
			"LIST [JSON]", "    Returns the shards, the move under way, and what has gone wrong.",
			"MOVE <first> <last> <id>",
			"    Moves a range of slots to a shard, and waits for that. Needs SHARD BALANCE OFF.",
			"REMOVE <id>", "    Begins to move all slots away from a shard, which then leaves the cluster.",
			"REPAIR [<host:port> ...] [LOST <id> ...]",
			"    Brings restored shards into service. Name a port for nodes of each shard that has moved,",
			"    and the shards whose keys are gone for good.",
			"REPAIR ALONE", "    Makes this restored shard a cluster of its own, without sharding.",
			"REPAIR HOME [<host:port> ...] [LOST <id> ...]",
			"    Makes this cluster the home of shards that have lost theirs, and deletes its keys in their slots.",
			"REPAIR REJOIN", "    Makes this removed shard part of its cluster again.",
			"SPLIT-KEYS <ON|OFF>",
			"    Splits calls such as MGET, and unwatched transactions on spread keys. Only each slot is atomic then.",
			"SPREAD <db> [<prefix> ...]",
			"    Divides only these keys among the shards, and keeps all others at the home. Turns sharding on.",
		},
		Sub: []Spec{
			shardAdminSpec("BALANCE", 3, "Turns slot balancing on or off.").withSyntax("(state: ON | OFF)"),
			{
				Name:       "SHARD CANCEL",
				Arity:      2,
				Flags:      Admin | NoScript | NoMulti,
				Version:    gate.BalancedBytes,
				Category:   CategoryServer,
				Since:      "0.9.0",
				Complexity: "O(N), N shards",
				Summary:    "Cancels all slot moves and shard removals, and turns the balancer off.",
			},
			shardAdminSpec("HELP", 2, "Lists the subcommands."),
			shardAdminSpec("HOLD", 3, "Blocks new slot moves for a given time.").withSyntax("milliseconds:integer"),
			shardAdminSpec("LIST", -2, "Lists the shards and any slot move in progress.").withSyntax("[JSON]"),
			shardAdminSpec("MOVE", 5, "Moves a slot range to a shard and waits for completion.").withSyntax(
				"first:integer last:integer id:integer"),
			shardAdminSpec("REMOVE", 3, "Drains a shard, which then leaves the cluster.").withSyntax("id:integer"),
			shardAdminSpec("REPAIR", -2, "Brings restored shards into service.").withSyntax(
				"[ALONE] [REJOIN] [HOME] [address...] [LOST id:integer]"),
			shardAdminSpec("SPLIT-KEYS", 3, "Lets commands and transactions span slots, with per-slot atomicity.").
				withSyntax("(state: ON | OFF)").beginsWith(gate.SplitKeys, "0.10.0"),
			shardAdminSpec("SPREAD", -3, "Selects the keys to spread across shards. Others stay on the home shard.").
				withSyntax("db:integer [prefix...]"),
		},
	},
}

func shardAdminSpec(name string, arity int, summary string) Spec {
	s := Spec{
		Name:       "SHARD " + name,
		Arity:      arity,
		Flags:      clientAdminFlags,
		Version:    gate.Shards,
		Category:   CategoryServer,
		Since:      "0.8.0",
		Complexity: "O(N), N shards",
		Summary:    summary,
	}
	if name == "SPREAD" {
		s.Version = gate.Placement
	}
	if name != "HELP" && name != "LIST" { // a transaction must not wait for other shards
		s.Flags = Admin | NoScript | NoMulti
	}
	return s
}
