package command

import "redoubt/internal/cluster/gate"

var (
	tipsNodesSum = []string{"request_policy:all_nodes", "response_policy:agg_sum"}
	tipsLatency  = []string{"nondeterministic_output", "request_policy:all_nodes", "response_policy:special"}
)

const (
	slowLogFlags = Admin | Loading | Stale
	latencyFlags = slowLogFlags | NoScript

	differsTime = "Latencies include consensus and the log sync."
)

// inspectCommands are the monitoring and diagnostic commands.
var inspectCommands = []Spec{
	{
		Name:       "SLOWLOG",
		Arity:      -2,
		Category:   CategoryServer,
		Since:      "2.2.12",
		Complexity: "as the subcommand",
		Summary:    "Looks at the calls that took long.",
		Help: []string{
			"GET [<count>]",
			"    Returns the newest entries, 10 or <count>, -1 for all of them: id, Unix time, microseconds,",
			"    the call's words, address and name of the client.",
			"LEN", "    Returns how many entries there are.",
			"RESET", "    Deletes all entries.",
		},
		Sub: []Spec{
			{
				Name:       "SLOWLOG GET",
				Arity:      -2,
				Syntax:     "[count]",
				Flags:      slowLogFlags,
				Category:   CategoryServer,
				Since:      "2.2.12",
				Complexity: "O(N), N entries",
				Tips:       []string{"request_policy:all_nodes", "nondeterministic_output"},
				Summary:    "Returns the calls that took long.",
				Differs:    "For a slow pipeline, only one of its calls is listed.",
			},
			helpSpec("SLOWLOG", CategoryServer, "6.2.0"),
			{
				Name:       "SLOWLOG LEN",
				Arity:      2,
				Flags:      slowLogFlags,
				Category:   CategoryServer,
				Since:      "2.2.12",
				Complexity: "O(1)",
				Tips:       append(tipsNodesSum[:2:2], "nondeterministic_output"),
				Summary:    "Returns how many entries there are.",
			},
			{
				Name:       "SLOWLOG RESET",
				Arity:      2,
				Flags:      slowLogFlags,
				Category:   CategoryServer,
				Since:      "2.2.12",
				Complexity: "O(N), N entries",
				Tips:       tipsNodes,
				Summary:    "Deletes all entries.",
			},
		},
	},
	{
		Name:       "COMMANDLOG",
		Arity:      -2,
		Category:   CategoryServer,
		Since:      "8.1.0",
		Version:    gate.Redis810,
		Complexity: "as the subcommand",
		Summary:    "Inspects the logs of slow commands, large requests and large replies.",
		Origin:     OtherServer,
		Differs:    "From Valkey 8.1. The `slow` log is SLOWLOG; `slow-wait` is specific to Redoubt.",
		Help: []string{
			"GET <count> <type>",
			"    Returns the newest entries of the log slow, slow-wait, large-request or large-reply, -1 for all:",
			"    id, Unix time, microseconds or bytes, the call's words, address and name of the client.",
			"    An entry of slow-wait ends with what the call has waited for longest.",
			"LEN <type>", "    Returns how many entries a log has.",
			"RESET <type>", "    Deletes all entries of a log.",
		},
		Sub: []Spec{
			commandLogSpec("GET", 4, "count ", "O(N), N entries", "Returns the entries of a log.",
				"request_policy:all_nodes", "nondeterministic_output"),
			helpSpec("COMMANDLOG", CategoryServer, "8.1.0"),
			commandLogSpec("LEN", 3, "", "O(1)", "Returns the number of entries in a log.",
				append(tipsNodesSum[:2:2], "nondeterministic_output")...),
			commandLogSpec("RESET", 3, "", "O(N), N entries", "Deletes all entries of a log.", tipsNodes...),
		},
	},
	{
		Name:       "LATENCY",
		Arity:      -2,
		Category:   CategoryServer,
		Since:      "2.8.13",
		Complexity: "as the subcommand",
		Summary:    "Looks at what took long.",
		Help: []string{
			"DOCTOR", "    Returns what took long, and advice.",
			"GRAPH <event>", "    Returns the samples of an event as a drawing.",
			"HISTOGRAM [<command> ...]", "    Returns how long the calls of these commands took, or of all.",
			"HISTORY <event>", "    Returns the samples of an event: Unix time and milliseconds.",
			"LATEST", "    Returns of each event its newest sample, and the longest time.",
			"RESET [<event> ...]", "    Forgets the samples of these events, or of all.",
		},
		Sub: []Spec{
			latencySpec("DOCTOR", 2, "2.8.13", tipsLatency, "Returns what took long, and advice.",
				"The text and the events differ: see [monitoring](monitoring.md)."),
			latencySpec("GRAPH", 3, "2.8.13", tipsLatency, "Returns the samples of an event as a drawing.",
				"").withSyntax("event"),
			helpSpec("LATENCY", CategoryServer, "2.8.13"),
			latencySpec("HISTOGRAM", -2, "7.0.0", tipsLatency, "Returns how long the calls of commands took.",
				differsTime).
				withSyntax("[command...]"),
			latencySpec("HISTORY", 3, "2.8.13", tipsLatency, "Returns the samples of an event.", "").withSyntax(
				"event"),
			latencySpec("LATEST", 2, "2.8.13", tipsLatency, "Returns the newest samples of all events.", ""),
			latencySpec("RESET", -2, "2.8.13", tipsNodesSum, "Forgets the samples of events.", "").withSyntax(
				"[event...]"),
		},
	},
	hotKeysCommand,
	{
		Name:       "MONITOR",
		Arity:      1,
		Flags:      Admin | NoScript | Loading | Stale,
		Category:   CategoryServer,
		Since:      "1.0.0",
		Complexity: "O(N), N clients that monitor, for each call",
		Summary:    "Shows all calls that clients make, as they are executed.",
		Differs: "Shows commands after execution, and concurrent ones in any order. Unreachable nodes are omitted. " +
			"Slow readers are disconnected.",
	},
}

// commandLogSpec builds a subcommand whose last argument names a log. before is the syntax of the preceding arguments.
func commandLogSpec(name string, arity int, before, complexity, summary string, tips ...string) Spec {
	return Spec{
		Name:       "COMMANDLOG " + name,
		Arity:      arity,
		Syntax:     before + "(type: SLOW | SLOW-WAIT | LARGE-REQUEST | LARGE-REPLY)",
		Flags:      slowLogFlags,
		Category:   CategoryServer,
		Since:      "8.1.0",
		Version:    gate.Redis810,
		Complexity: complexity,
		Tips:       tips,
		Summary:    summary,
	}
}

func latencySpec(name string, arity int, since string, tips []string, summary, differs string) Spec {
	complexity := "O(1)"
	if name == "HISTOGRAM" {
		complexity = "O(N), N commands"
	}
	return Spec{
		Name:       "LATENCY " + name,
		Arity:      arity,
		Flags:      latencyFlags,
		Category:   CategoryServer,
		Since:      since,
		Complexity: complexity,
		Tips:       tips,
		Summary:    summary,
		Differs:    differs,
	}
}
