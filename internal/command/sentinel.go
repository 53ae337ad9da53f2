package command

var sentinelCommands = []Spec{
	{
		Name:       "SENTINEL",
		Arity:      -2,
		Flags:      Admin,
		Category:   CategorySentinel,
		Since:      "2.8.4",
		Complexity: "as the subcommand",
		Origin:     OtherServer,
		Differs:    "From redis-sentinel.",
		Summary:    "Shows the nodes to clients of Redis Sentinel: the leader as the master, every node as a Sentinel.",
		Help: []string{
			"CKQUORUM <master-name>", "    Says whether enough nodes are there to elect a leader.",
			"FAILOVER <master-name>", "    Hands leadership to another node.",
			"FLUSHCONFIG", "    Does nothing.",
			"GET-MASTER-ADDR-BY-NAME <master-name>", "    Returns host and port of the leader.",
			"IS-MASTER-DOWN-BY-ADDR <ip> <port> <current-epoch> <runid>",
			"    Says whether the node with this address is down.",
			"MASTER <master-name>", "    Describes the leader.",
			"MASTERS", "    Describes the leader, as the only element of a list.",
			"MYID", "    Returns the id of this node.",
			"PENDING-SCRIPTS", "    Returns an empty list.",
			"REPLICAS <master-name>", "    Describes the followers.",
			"RESET <pattern>", "    Returns whether the name matches, and does nothing.",
			"SENTINELS <master-name>", "    Describes the other nodes.",
		},
		Sub: []Spec{
			sentinelSpec("CKQUORUM", 3, "Says whether enough nodes are there to elect a leader.").withSyntax(
				"master-name"),
			sentinelSpec("FAILOVER", 3, "Hands leadership to another node.").withSyntax("master-name"),
			sentinelSpec("FLUSHCONFIG", 2, "Does nothing: what the cluster agreed on is always on disk."),
			sentinelSpec("GET-MASTER-ADDR-BY-NAME", 3, "Returns host and port of the leader.").withSyntax(
				"master-name"),
			sentinelSpec("HELP", 2, "Lists the subcommands."),
			sentinelSpec("IS-MASTER-DOWN-BY-ADDR", 6, "Says whether a node is down.").withSyntax(
				"ip port current-epoch:integer runid"),
			sentinelSpec("MASTER", 3, "Describes the leader.").withSyntax("master-name"),
			sentinelSpec("MASTERS", 2, "Describes the leader, as the only element of a list."),
			sentinelSpec("MONITOR", 6, "Refused: a cluster is one master.").withSyntax("name ip port quorum:integer"),
			sentinelSpec("MYID", 2, "Returns the id of the node."),
			sentinelSpec("PENDING-SCRIPTS", 2, "Returns an empty list."),
			sentinelSpec("REMOVE", 3, "Refused: a cluster is one master.").withSyntax("master-name"),
			sentinelSpec("REPLICAS", 3, "Describes the followers.").withSyntax("master-name"),
			sentinelSpec("RESET", 3, "Does nothing, and returns whether the name matches.").withSyntax("pattern"),
			sentinelSpec("SENTINELS", 3, "Describes the other nodes.").withSyntax("master-name"),
			sentinelSpec("SET", -5, "Refused: flags and CONFIG SET configure the nodes.").withSyntax(
				"master-name (data: option value)..."),
			sentinelSpec("SLAVES", 3, "Describes the followers.").withSyntax("master-name"),
		},
	},
}

func sentinelSpec(name string, arity int, summary string) Spec {
	return Spec{
		Name:       "SENTINEL " + name,
		Arity:      arity,
		Flags:      Admin,
		Category:   CategorySentinel,
		Since:      "2.8.4",
		Complexity: "O(N), N nodes",
		Summary:    summary,
	}
}
