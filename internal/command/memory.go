package command

import (
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

var (
	tipsMemory = []string{"nondeterministic_output", "request_policy:all_shards", "response_policy:special"}
	// OutOfMemory is the error for a write that was rejected because the data set is above maxmemory and no key can be
	// evicted.
	OutOfMemory = resp.NewFailure(resp.CauseMaxMemory, "OOM command not allowed when used memory > 'maxmemory'.")
)

var memoryCommands = []Spec{
	{
		Name:       "MEMORY",
		Arity:      -2,
		Category:   CategoryServer,
		Since:      "4.0.0",
		Complexity: "as the subcommand",
		Summary:    "Looks at the use of memory.",
		Help: []string{
			"DOCTOR", "    Returns advice about memory.",
			"MALLOC-STATS", "    Returns the figures of the allocator.",
			"PURGE", "    Gives memory that is not used back to the system.",
			"STATS", "    Returns the use of memory of this node.",
			"USAGE <key> [SAMPLES <count>]", "    Returns how many bytes of the data set are those of a key.",
		},
		Sub: []Spec{
			{
				Name:       "MEMORY DOCTOR",
				Arity:      2,
				Category:   CategoryServer,
				Since:      "4.0.0",
				Complexity: "O(1)",
				Tips:       tipsMemory,
				Summary:    "Returns advice about memory.",
				Differs:    "The text differs.",
			},
			helpSpec("MEMORY", CategoryServer, "4.0.0"),
			{
				Name:       "MEMORY MALLOC-STATS",
				Arity:      2,
				Category:   CategoryServer,
				Since:      "4.0.0",
				Complexity: "O(1)",
				Tips:       tipsMemory,
				Summary:    "Returns the figures of the allocator.",
				Differs:    "Describes the Go allocator.",
			},
			{
				Name:       "MEMORY PURGE",
				Arity:      2,
				Category:   CategoryServer,
				Since:      "4.0.0",
				Complexity: "O(N), N bytes",
				Tips:       []string{"request_policy:all_shards", "response_policy:all_succeeded"},
				Summary:    "Gives memory that is not used back to the system.",
			},
			{
				Name:       "MEMORY STATS",
				Arity:      2,
				Category:   CategoryServer,
				Since:      "4.0.0",
				Complexity: "O(1)",
				Tips:       tipsMemory,
				Summary:    "Returns the use of memory of this node.",
				Differs: "dataset.bytes includes data on disk, as maxmemory does. Allocator fields describe Go's " +
					"allocator.",
			},
			{
				Name:       "MEMORY USAGE",
				Arity:      -3,
				Syntax:     "key [SAMPLES count]",
				Flags:      ReadOnly | NoKeyMisses,
				Category:   CategoryServer,
				Since:      "4.0.0",
				Complexity: "O(1)",
				Keys:       objectKey,
				Summary:    "Returns how many bytes of the data set are those of a key.",
				Run:        cmdMemoryUsage,
				Differs: "Returns exactly what the key adds to the size of the data set, as for maxmemory. " +
					"SAMPLES has no effect.",
			},
		},
	},
	{
		Name:       "SETCONFIG",
		Arity:      -2,
		Flags:      Write | Internal | WhileFollowing,
		Category:   CategoryServer,
		Since:      "0.1.0",
		Complexity: "O(1)",
		Summary:    "Sets parameters of the whole cluster, ALWAYS, or ONCE if the limit of the data set never was.",
		Run:        cmdSetConfig,
	},
	{
		Name:       "EVICT",
		Arity:      -1,
		Flags:      Write | Internal,
		Category:   CategoryServer,
		Since:      "0.1.0",
		Complexity: "O(N), N keys",
		Keys:       allKeys(KeyRW|KeyDelete, 2),
		Summary: "Deletes keys, each followed by its version, while the data set is above its limit; " +
			"the leader proposes it.",
		Run:         cmdEvict,
		passesFence: true,
	},
}

func cmdMemoryUsage(tx *fsm.Txn, args [][]byte) resp.Reply {
	for i := 3; i < len(args); i += 2 {
		if !isOption(args[i], "SAMPLES") || i+1 == len(args) {
			return errSyntax
		}
		n, ok := parseInt(args[i+1])
		if !ok {
			return errNotInteger
		}
		if n < 0 {
			return errSyntax
		}
	}
	row := tx.Peek(args[2])
	if row == nil {
		return resp.Nil
	}
	return resp.NewInt(tx.DataSize(args[2], row))
}

// ServedMemory returns m without the rows hidden by a slot move. Client writes are checked against this value: hidden
// rows cannot be evicted, so counting them would make a cache look full.
func ServedMemory(m fsm.Memory) fsm.Memory {
	m.DataBytes -= m.HiddenBytes
	m.HiddenBytes = 0
	return m
}

// IsOutOfMemory reports whether the served data exceeds its limit and nothing can be evicted to admit client writes.
func IsOutOfMemory(m fsm.Memory) bool { return ServedMemory(m).Over() && !m.Evictable }

// EvictCalls returns the calls that evict keys, one for each database.
func EvictCalls(keys []fsm.EvictionCandidate) (calls []fsm.Call) {
	byDB := [fsm.Databases]int{} // index of the call for each database, plus 1
	for i := range keys {
		k := &keys[i]
		if byDB[k.DB] == 0 {
			calls = append(calls, fsm.Call{DB: k.DB, Args: [][]byte{[]byte("EVICT")}})
			byDB[k.DB] = len(calls)
		}
		c := &calls[byDB[k.DB]-1]
		c.Args = append(c.Args, k.Key, strconv.AppendUint(nil, k.Version, 10))
	}
	return calls
}

func cmdEvict(tx *fsm.Txn, args [][]byte) resp.Reply {
	for i := 1; i+1 < len(args); i += 2 {
		version, ok := parseInt(args[i+1])
		if !ok {
			return errNotInteger
		}
		if !tx.Evict(args[i], uint64(version)) {
			break
		}
	}
	return resp.OK
}
