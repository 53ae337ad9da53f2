package command

import (
	"redoubt/fsm"
	"redoubt/internal/redis/absentkeys"
	"redoubt/internal/redis/resp"
)

const multiFlags = NoScript | Loading | Stale | Fast | AllowBusy

// transactionCommands are executed by the server, which passes a transaction to the engine as one request.
var transactionCommands = []Spec{
	{
		Name:       "MULTI",
		Arity:      1,
		Flags:      multiFlags,
		Category:   CategoryTransactions,
		Since:      "1.2.0",
		Complexity: "O(1)",
		Summary:    "Begins a transaction: the calls after it are queued until EXEC.",
	},
	{
		Name:       "EXEC",
		Arity:      1,
		Flags:      NoScript | Loading | Stale | SkipSlowlog,
		Category:   CategoryTransactions,
		Since:      "1.2.0",
		Complexity: "that of the queued calls",
		Summary:    "Executes the queued calls, at one place of the log and with nothing in between.",
		Differs: "Commands without keys, such as SUBSCRIBE and CONFIG, are executed after all others. MIGRATE " +
			"can't be queued. The size of a transaction is limited to that of one request " +
			"(proto-max-bulk-len plus 1 MB).",
	},
	{
		Name:       "DISCARD",
		Arity:      1,
		Flags:      multiFlags,
		Category:   CategoryTransactions,
		Since:      "2.0.0",
		Complexity: "O(N), N queued calls",
		Summary:    "Forgets the queued calls and the watched keys.",
	},
	{
		Name:       "WATCH",
		Arity:      -2,
		Syntax:     "key...",
		Flags:      multiFlags,
		Keys:       Keys{{Flags: KeyRO, First: 1, Last: -1, Step: 1}},
		Category:   CategoryTransactions,
		Since:      "2.2.0",
		Complexity: "O(N), N keys",
		Summary:    "Has the next EXEC do nothing if one of the keys has changed by then.",
		Differs:    "Modifying a consumer group counts as modifying its stream.",
	},
	{
		Name:       "UNWATCH",
		Arity:      1,
		Flags:      multiFlags,
		Category:   CategoryTransactions,
		Since:      "2.2.0",
		Complexity: "O(1)",
		Summary:    "Forgets the watched keys.",
	},
	{
		Name:       "WATCHED",
		Arity:      -2,
		Flags:      ReadOnly | Internal,
		Category:   CategoryTransactions,
		Since:      "0.4.0",
		Complexity: "O(N), N keys",
		Summary:    "Returns space and version of each key, for WATCH.",
		Run:        cmdWatched,
	},
}

// WatchCall returns the read that WATCH makes. It must be the only call of its request.
func WatchCall(db int, keys [][]byte) fsm.Call {
	return fsm.Call{DB: db, Read: true, Args: append([][]byte{[]byte("WATCHED")}, keys...)}
}

// WatchedKeys decodes the reply to a WatchCall.
func WatchedKeys(call *fsm.Call, reply *resp.Reply) []fsm.Watched {
	watched := make([]fsm.Watched, 0, len(call.Args)-1)
	for i := 0; i+1 < len(reply.Elems); i += 2 {
		watched = append(watched, fsm.Watched{
			DB:      call.DB,
			Key:     call.Args[1+i/2],
			Space:   uint32(reply.Elems[i].Int),
			Version: uint64(reply.Elems[i+1].Int),
		})
	}
	return watched
}

// KeepMissing reduces the watch of a WatchCall to the keys that it found missing, and appends it to watches unless
// there are none.
func KeepMissing(watches []*absentkeys.Watch, w *absentkeys.Watch, found []fsm.Watched) []*absentkeys.Watch {
	missing := map[string]bool{}
	for _, key := range found {
		if key.Version == 0 {
			missing[string(key.Key)] = true
		}
	}
	if w.Remove(func(k absentkeys.Key) bool { return !missing[k.Name] }) == 0 {
		return watches
	}
	return append(watches, w)
}

func cmdWatched(tx *fsm.Txn, args [][]byte) resp.Reply {
	elems := make([]resp.Reply, 0, 2*(len(args)-1))
	for _, key := range args[1:] {
		w := tx.Watch(key)
		elems = append(elems, resp.NewInt(int64(w.Space)), resp.NewInt(int64(w.Version)))
	}
	return resp.NewArray(elems)
}
