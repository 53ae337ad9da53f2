package command

import "redoubt/internal/cluster/gate"

var hotKeysCommand = Spec{
	Name:       "HOTKEYS",
	Arity:      -2,
	Category:   CategoryServer,
	Since:      "8.6.0",
	Version:    gate.HotKeys,
	Complexity: "as the subcommand",
	Summary:    "Finds the keys that account for the most execution time and network traffic.",
	Origin:     LaterRedis,
	Differs:    "Covers [all nodes of a shard](../guides/diagnose-slow-commands.md#hot-keys).",
	Help: []string{
		"START METRICS <count> [CPU] [NET] [COUNT <k>] [DURATION <seconds>] [SAMPLE <ratio>] [SLOTS <count> <slot>...]",
		"    Starts to track the 10 or <k> heaviest keys, in all calls or in one of <ratio>.",
		"GET", "    Returns the results so far.",
		"STOP", "    Stops tracking, and keeps the results.",
		"RESET", "    Deletes the results after tracking has stopped.",
	},
	Sub: []Spec{
		hotKeysSpec("GET", 2, "Returns the hottest keys.",
			"nondeterministic_output", "request_policy:special", "response_policy:special"),
		helpSpec("HOTKEYS", CategoryServer, "8.6.1").unlogged(),
		hotKeysSpec("RESET", 2, "Deletes the results.", "request_policy:special"),
		hotKeysSpec("START", -2, "Starts tracking.", "request_policy:special").withSyntax(
			"METRICS (count [CPU] [NET]) [COUNT k:integer] [DURATION seconds] [SAMPLE ratio:integer] " +
				"[SLOTS (count slot...)]"),
		hotKeysSpec("STOP", 2, "Stops tracking.", "request_policy:special"),
	},
}

func hotKeysSpec(name string, arity int, summary string, tips ...string) Spec {
	return Spec{
		Name:       "HOTKEYS " + name,
		Arity:      arity,
		Flags:      Admin | NoScript,
		Category:   CategoryServer,
		Since:      "8.6.0",
		Version:    gate.HotKeys,
		Complexity: "O(1)",
		Tips:       tips,
		Summary:    summary,
	}.unlogged()
}
