package fsm

import (
	"bytes"
	"slices"

	"redoubt/fsm/internal/store"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// A write that changes nothing, such as a pop from an empty list, needs no log entry. Machine.Read can therefore run
// the writes of a request tentatively. It abandons the request at the first change, before that change is made, and
// sets Request.NeedsLog. Commands never modify a stored value in place, so there is nothing to undo.

// Tentative indicates which writes Machine.Read tries.
type Tentative uint8

// The values of Tentative.
const (
	TryNothing Tentative = iota // all calls must be reads
	TryScripts                  // a script runs until it calls a command that writes
	TryWrites                   // commands that write run too, until they change something
)

// MayChangeNothing reports whether all writes of a request are scripts, or calls that may find nothing to take.
func (r *Request) MayChangeNothing() bool {
	for i := range r.Calls {
		if c := &r.Calls[i]; !c.Read && !c.Script && !c.Takes {
			return false
		}
	}
	return true
}

// hasKey reports whether a key exists, and counts neither as a hit nor as a miss.
func (tx *Txn) hasKey(key []byte) bool {
	defer tx.lookups.resume(tx.lookups.suspend())
	return tx.Peek(key) != nil
}

// HasKey reports whether a key exists, without affecting any statistics.
func (tx *Txn) HasKey(key []byte) bool { return tx.hasKey(key) }

// NeedLog records that the request has an effect that must go through the log. This aborts a read.
func (tx *Txn) NeedLog() { tx.result.needsLog = true }

// TriesWrites reports whether a read may call TryWrite. A write that would be rejected is left to the log, which
// rejects it. So is a Redis Cluster client's write before gate.ClusterRules, because a read would enforce restrictions
// that the log does not.
func (tx *Txn) TriesWrites() bool {
	return tx.request.tries == TryWrites && !tx.RefusesWrites() &&
		(!tx.Clustered() || tx.Version() >= gate.ClusterRules)
}

// TryWrite tentatively runs a write command within a read. It aborts the read if the command attempts a change, exceeds
// a limit or panics; the reply then comes from the logged execution.
func (tx *Txn) TryWrite(command func() resp.Reply) (reply resp.Reply) {
	tx.entry.padding = 0
	defer func() {
		if recover() != nil {
			tx.NeedLog()
		}
	}()
	tx.runAs(modeTry, func() { reply = command() })
	return reply
}

// MayBlock must precede slow work other than lookups, such as compiling a script. If it returns false, the read is
// aborted, and will run again where it may block: see Machine.TryRead.
func (tx *Txn) MayBlock() bool {
	if !tx.rows.NonBlocking {
		return true
	}
	tx.detach() // asks for a retry
	return false
}

// tryWrite is Exec for a call that writes, in a tentative request. A script tries each of its commands itself.
func (x executor) tryWrite(args [][]byte) resp.Reply {
	tx := x.tx
	if !tx.TriesWrites() {
		tx.NeedLog()
		return resp.Reply{}
	}
	return tx.TryWrite(func() resp.Reply { return tx.env.exec(tx, args) })
}

// A read that is pipelined between writes runs in the log, where it blocks all other clients, and once the later writes
// are committed it cannot be moved elsewhere. Before proposing a request, a node therefore measures such reads in a
// short dry run on its current state, discarding the replies. This only decides where a call runs, so a stale state
// cannot produce a wrong reply.

// dryRunCostMax limits the total cost of a proposal's reads to a few milliseconds, roughly the price of another round
// trip through the log.
const dryRunCostMax = 50_000

// FirstCostly returns the index of the first call that should be kept out of the log, or -1. That is a read, or a
// script that makes no change, which is slow, needs a lot of memory or iterates over keys. Unless mayBlock is set, it
// includes calls whose cost cannot be determined without disk I/O.
func (m *Machine) FirstCostly(req *Request, calls []Call, mayBlock bool) int {
	first := -1
	options := store.ReadOptions{Attached: true, NonBlocking: !mayBlock}
	_ = m.readers.with(options, func(tx *Txn) error { // the execution meets the same error
		tx.setRequest(&Request{Users: req.Users, Caller: req.Caller, Clustered: req.Clustered, Tentative: TryWrites})
		tx.rows.NoTouch = true
		if tx.usersAreCurrent(req.Users) {
			t := dryRun{tx: tx}
			first = slices.IndexFunc(calls, t.isCostly)
		}
		tx.events.takeKeyMisses()
		return nil
	})
	return first
}

// A dryRun measures the calls of one proposal, in order.
type dryRun struct {
	tx     *Txn
	writer []byte // the last script that has turned out to write
}

func (t *dryRun) isCostly(c Call) bool {
	tx, x := t.tx, executor{tx: t.tx}
	if !c.Slow || c.Script && bytes.Equal(c.Args[1], t.writer) || x.begin(&c, modeRead) != nil {
		return false
	}
	before := tx.cost.ofReads
	tx.cost.setLimit(max(1, dryRunCostMax-before))
	reply := x.executeRead(c.Args)
	tx.cost.ofReads += reply.Memory() / copiedBytesPerUnit
	reply.Drop()
	if tx.result.needsLog && c.Script {
		t.writer = c.Args[1]
		tx.cost.ofReads = before
		tx.result.needsLog = false
	}
	return tx.willRerun() || tx.cost.ofReads > dryRunCostMax
}

// limitTrailingRead limits the cost of the current call if it is a slow read after a pipeline's last write, and reports
// whether it is. The writes may have made it expensive since its dry run, for example by renaming a large key. Other
// nodes know nothing of trailing reads, so they can still be postponed.
func (tx *Txn) limitTrailingRead(req *Request, lastWrite int) bool {
	i := tx.request.call
	if i <= lastWrite || !req.Calls[i].Slow || req.Atomic || tx.request.marked || tx.unit.together {
		return false
	}
	tx.cost.setLimit(max(1, 2*dryRunCostMax-tx.cost.ofReads))
	return true
}

// lastWrite returns the index of the last call that writes, or of the last call if none does.
func lastWrite(calls []Call) int {
	for i := len(calls) - 1; i >= 0; i-- {
		if !calls[i].Read {
			return i
		}
	}
	return len(calls) - 1
}
