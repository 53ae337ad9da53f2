package command

import (
	"math"

	"redoubt/fsm"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/resp"
)

var objectCommands = []Spec{
	{
		Name:       "OBJECT",
		Arity:      -2,
		Category:   CategoryGeneric,
		Since:      "2.2.3",
		Complexity: "as the subcommand",
		Summary:    "Looks at how a value is stored.",
		Help: []string{
			"ENCODING <key>", "    Names the representation that Redis gives to such a value.",
			"FREQ <key>", "    Returns how often the key is used; needs an LFU maxmemory policy.",
			"IDLETIME <key>", "    Returns the seconds since the key was last used.",
			"REFCOUNT <key>", "    Returns the number of references to the value.",
		},
		Sub: []Spec{
			{
				Name:          "OBJECT ENCODING",
				Arity:         3,
				Syntax:        "key",
				Flags:         ReadOnly | NoKeyMisses,
				Keys:          objectKey,
				Category:      CategoryGeneric,
				ACLCategories: ACLKeyspace,
				Since:         "2.2.3",
				Complexity:    "O(1)",
				Tips:          tipsTime,
				Summary:       "Names the representation that Redis gives to such a value.",
				Run:           cmdObjectEncoding,
				Differs: "Depends only on the current value: a string is encoded as if by SET, and a list that " +
					"shrinks becomes a listpack again.",
			},
			{
				Name:          "OBJECT FREQ",
				Arity:         3,
				Syntax:        "key",
				Flags:         ReadOnly | NoKeyMisses,
				Keys:          objectKey,
				Category:      CategoryGeneric,
				ACLCategories: ACLKeyspace,
				Since:         "4.0.0",
				Complexity:    "O(1)",
				Tips:          tipsTime,
				Summary:       "Returns how often a key is used.",
				Run:           cmdObjectFreq,
				Differs: "Counts all writes, but only this node's reads; 0 for a key without access history. Not " +
					"available to scripts or commands that write.",
			},
			{
				Name:          "OBJECT IDLETIME",
				Arity:         3,
				Syntax:        "key",
				Flags:         ReadOnly | NoKeyMisses,
				Keys:          objectKey,
				Category:      CategoryGeneric,
				ACLCategories: ACLKeyspace,
				Since:         "2.2.3",
				Complexity:    "O(1)",
				Tips:          tipsTime,
				Summary:       "Returns the seconds since a key was last used.",
				Run:           cmdObjectIdleTime,
				Differs: "Time since the last write or this node's last read; the uptime for a key without access " +
					"history. Not available to scripts or commands that write.",
			},
			{
				Name:          "OBJECT REFCOUNT",
				Arity:         3,
				Syntax:        "key",
				Flags:         ReadOnly | NoKeyMisses,
				Keys:          objectKey,
				Category:      CategoryGeneric,
				ACLCategories: ACLKeyspace,
				Since:         "2.2.3",
				Complexity:    "O(1)",
				Tips:          tipsTime,
				Summary:       "Returns the number of references to a value.",
				Run:           cmdObjectRefCount,
				Differs:       "Always the number that Redis returns for such a value after SET.",
			},
			{
				Name:          "OBJECT HELP",
				Arity:         2,
				Flags:         Loading | Stale,
				Category:      CategoryGeneric,
				ACLCategories: ACLKeyspace,
				Since:         "6.2.0",
				Complexity:    "O(1)",
				Summary:       "Lists the subcommands.",
			},
		},
	},
}

// objectKey indicates that the key follows the name of the subcommand.
var objectKey = Keys{{Flags: KeyRO, First: 2, Step: 1}}

const (
	sharedInts      = 10000 // Redis shares the objects of integers below this one
	sharedRefCount  = math.MaxInt32
	privateRefCount = 1
	idlePerSecond   = 10 // fsm.Usage idle time units per second
)

// inspect returns the reply of f for the row of a key, or null if there is no such key.
func inspect(tx *fsm.Txn, key []byte, f func(row *fsm.Row) resp.Reply) resp.Reply {
	row := tx.Peek(key)
	if row == nil {
		return resp.Nil
	}
	return f(row)
}

func cmdObjectEncoding(tx *fsm.Txn, args [][]byte) resp.Reply {
	return inspect(tx, args[2], func(row *fsm.Row) resp.Reply {
		return resp.NewBulkString(registry.Of(row.Kind).Encoding(fsm.StoreOf(tx), args[2], row))
	})
}

func cmdObjectFreq(tx *fsm.Txn, args [][]byte) resp.Reply {
	return inspect(tx, args[2], func(*fsm.Row) resp.Reply {
		if !tx.Policy().LFU() {
			return errNotLFU
		}
		node := tx.Node()
		if node == nil {
			return errOnlyHere
		}
		return resp.NewInt(int64(node.Usage(args[2]).Frequency))
	})
}

func cmdObjectIdleTime(tx *fsm.Txn, args [][]byte) resp.Reply {
	return inspect(tx, args[2], func(*fsm.Row) resp.Reply {
		if tx.Policy().LFU() {
			return errLFU
		}
		node := tx.Node()
		if node == nil {
			return errOnlyHere
		}
		return resp.NewInt(node.Usage(args[2]).Idle / idlePerSecond)
	})
}

func cmdObjectRefCount(tx *fsm.Txn, args [][]byte) resp.Reply {
	return inspect(tx, args[2], func(row *fsm.Row) resp.Reply {
		if n, ok := parseInt(row.Value); row.Kind == fsm.String && ok && n >= 0 && n < sharedInts {
			return resp.NewInt(sharedRefCount)
		}
		return resp.NewInt(privateRefCount)
	})
}
