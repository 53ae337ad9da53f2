package command

import (
	"math"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// A blocking call that would find nothing does not need a log entry. The node detects this case with a read and parks
// the client directly. See docs/internals/design/clients.md#blocking-commands.

const wouldWaitName = "NODE|WOULDWAIT"

// idleCommands returns the internal commands for clients that block without a log entry.
func idleCommands(t *versionTable) []Spec {
	return []Spec{
		{
			Name:      wouldWaitName,
			Arity:     -queueArgs - 1,
			Flags:     ReadOnly | Internal,
			Version:   gate.UnloggedWaits,
			Category:  CategoryGeneric,
			Since:     "0.7.0",
			Summary:   "Says whether a blocking call would find nothing.",
			Run:       t.wouldWait,
			Wrapped:   t.blockingCall,
			wrappedAt: queueArgs,
		},
		{
			Name:     "NODE|SEEN",
			Arity:    5,
			Flags:    Write | Internal,
			Version:  gate.UnloggedWaits,
			Keys:     oneKey(KeyRW),
			Category: CategoryStream,
			Since:    "0.7.0",
			Summary:  "Raises the seen-time of a consumer, if it still exists.",
			Run:      cmdSeen,
		},
	}
}

// WouldWaitCall returns a read that checks a call that TryCall has returned. ReadEmptiness decodes the reply.
func WouldWaitCall(try fsm.Call) fsm.Call {
	return fsm.Call{DB: try.DB, Args: append([][]byte{[]byte(wouldWaitName)}, try.Args[1:]...), Read: true, Aside: true}
}

// StandsForWrite reports whether a call is a read that has to be rejected whenever the write that it checks would be.
func StandsForWrite(c *fsm.Call) bool { return c.Aside && string(c.Args[0]) == wouldWaitName }

// Emptiness describes a state in which a blocking call finds nothing.
type Emptiness struct {
	Index uint64 // of the last entry that was applied
	Time  int64  // of the log, in milliseconds
}

// ReadEmptiness decodes the reply to WouldWaitCall. The result is false if the blocking call has to be logged.
func ReadEmptiness(reply resp.Reply) (Emptiness, bool) {
	if len(reply.Elems) != 2 {
		return Emptiness{}, false
	}
	return Emptiness{uint64(reply.Elems[0].Int), reply.Elems[1].Int}, true
}

// wouldWait executes WouldWaitCall. On any error it replies with null, so that the logged call reports the error.
func (t *versionTable) wouldWait(tx *fsm.Txn, args [][]byte) resp.Reply {
	spec, bad := t.blockingCall(args)
	if bad.IsError() || tx.InLog() || tx.Version() < gate.UnloggedWaits || tx.RefusesWrites() {
		return resp.Nil
	}
	index := tx.Node().Applied()
	w, waits := spec.Wait(args[queueArgs:])
	switch {
	case !waits || w.Timeout > math.MaxInt64-tx.Now():
		return resp.Nil
	case w.Group != nil && !groupsWait(tx, args[queueArgs:]):
		return resp.Nil
	case w.Group == nil && slices.ContainsFunc(w.Keys, func(key []byte) bool { return answers(tx, key, w.Needs) }):
		return resp.Nil
	}
	return resp.ArrayOf(resp.NewInt(int64(index)), resp.NewInt(tx.Now()))
}

// answers reports whether a blocking call on key would return immediately, with elements or an error. needs is the
// minimum list length.
func answers(tx *fsm.Txn, key []byte, needs int64) bool {
	row := tx.Peek(key)
	return row != nil && (needs <= 1 || row.Kind != fsm.List || tx.List(key, row).Len() >= needs)
}

// groupsWait reports whether an XREADGROUP call would return nothing, and change only the seen-time of its consumer.
func groupsWait(tx *fsm.Txn, args [][]byte) bool {
	o, bad := parseXRead(tx.Now(), tx.Version(), args, true)
	if bad.IsError() {
		return false
	}
	bad = o.resolve(tx)
	if bad.IsError() {
		return false
	}
	for i, key := range o.keys {
		s, g, _ := lookupGroup(tx, key, o.group)
		if g == nil || o.ids[i] != newEntries || s.Last().Compare(g.LastID) > 0 || g.Consumer(o.consumer) == nil ||
			o.claims && claimableIn(tx, g, o.minIdle) == 0 {
			return false
		}
	}
	return true
}

// Consumer names a consumer of a stream.
type Consumer struct {
	DB               int
	Key, Group, Name string
}

// SeenCall returns the call that records that a consumer has called XREADGROUP at a log time.
func SeenCall(c Consumer, at int64) fsm.Call {
	return fsm.Call{
		DB: c.DB,
		Args: [][]byte{
			[]byte("NODE|SEEN"), []byte(c.Key), []byte(c.Group), []byte(c.Name), resp.Decimal(at),
		},
	}
}

func cmdSeen(tx *fsm.Txn, args [][]byte) resp.Reply {
	at, _ := parseInt(args[4])
	at = min(at, tx.Now()) // a follower only estimates the log time
	if s, g, _ := lookupGroup(tx, args[1], args[2]); g != nil {
		if c := g.Consumer(args[3]); c != nil && c.Seen < at {
			c.Seen = at
			c.Save()
			s.Save()
		}
	}
	return resp.OK
}
