package fsm

import (
	"fmt"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/absentkeys"
	"redoubt/internal/redis/resp"
)

// An executor runs calls on a Txn. It handles everything that surrounds a command: setting limits, beginning and ending
// units, recovering from panics, and charging replies to the request's quota.
type executor struct {
	tx     *Txn
	start  *savepoint // of the current unit; nil if the executor only reads
	writes bool       // the current call of a read is a tentative write
}

// begin prepares the transaction for a call in a mode.
func (x executor) begin(c *Call, m mode) error {
	tx := x.tx
	if c.DB < 0 || c.DB >= Databases || len(c.Args) == 0 {
		return fmt.Errorf("call of %d arguments on database %d", len(c.Args), c.DB)
	}
	tx.stopWatch() // that of an earlier call of the unit
	tx.watch.args = c.Args
	x.enter(m)
	tx.db = c.DB
	tx.request.marked = c.Unit.InTransaction()
	tx.request.pop = c.Pop
	tx.random = randomSource{}
	tx.announce(0)
	tx.rows.TakeCold() // that of an earlier call
	if m.writes() {
		tx.entry.writes++
	}
	tx.lookups.beginCall(c.Aside)
	tx.replies.beginCommand()
	tx.replies.usesDisk = false
	tx.cost.beginCall(x.costLimit(c))
	return nil
}

// costLimit returns the cost at which Txn.AddCost interrupts the call that is about to start, or 0 for no limit.
func (x executor) costLimit(c *Call) int64 {
	tx := x.tx
	switch tx.mode {
	case modeApply:
		if tx.isUnbounded() {
			return 0
		}
		return max(1, tx.env.scaled(unitCostMax)-tx.cost.ofUnit)
	case modeBetween:
		return max(1, tx.env.scaled(unitCostMax)-tx.cost.ofReads)
	case modeDraft:
		return attachedCostMax
	case modeRead:
		switch {
		case tx.rows.Detached():
			return attachedCostMax
		case !tx.rows.NonBlocking:
			return max(1, attachedCostMax-tx.cost.ofReads)
		case c.Script || !c.Read:
			return max(1, nonBlockingCostMax-tx.cost.ofReads)
		}
		return max(1, min(nonBlockingCostMax, nonBlockingReadsMax-tx.cost.ofReads))
	}
	return 0
}

// execute runs a call that begin has prepared, and fills in reply, which must be zero. Returning a reply would copy it,
// and so does Reply.IsError.
func (x executor) execute(args [][]byte, reply *resp.Reply) {
	tx := x.tx
	if !tx.mode.writes() {
		*reply = x.readWithinQuota(args)
		return
	}
	if !tx.unit.together {
		x.beginUnit(false)
		defer x.endUnit(reply)
	}
	if id := tx.request.pop; id != nil {
		*reply = tx.executePop(id, args)
	} else {
		*reply = tx.env.exec(tx, args)
	}
	if tx.Version() >= gate.BoundedCalls && reply.Kind != resp.Error {
		tx.replies.listReply(reply)
		tx.BoundReply(0)
		tx.replies.endWrite()
	}
	tx.cost.endWrite()
}

// beginUnit begins a unit, which is a transaction if together is set and a single call otherwise.
func (x executor) beginUnit(together bool) {
	tx := x.tx
	u := &tx.unit
	tx.changes.ResetCharged()
	tx.replies.beginUnit()
	tx.beginReplicating()
	tx.save(x.start)
	tx.lookups.report(&tx.env.counters) // so that endUnit can discard those of this unit alone
	u.firstDenied = len(tx.result.denied)
	u.together = together
	u.maintenance = false
	u.bytesMax = tx.UnitBytes()
	u.failure = resp.Reply{}
}

// transact runs calls as one unit, which is bound to a slot if hasSlot is set: see Request.Slot. If the unit is rolled
// back, refusal is set to the reason.
func (x executor) transact(slot uint16, hasSlot bool, refusal *resp.Reply, calls func()) {
	tx := x.tx
	x.beginUnit(true)
	defer x.endUnit(refusal)
	if hasSlot && tx.Ownership() != nil {
		x.enter(modeApply)
		tx.db = 0
		tx.replies.inScript = false
		tx.CheckSlot(slot, true)
	}
	calls()
}

// endUnit is deferred after beginUnit. It recovers from a panic, and undoes a unit that has failed.
func (x executor) endUnit(reply *resp.Reply) {
	tx := x.tx
	u := &tx.unit
	if cause := recover(); cause != nil {
		tx.NotePanic(cause)
	}
	tx.stopWatch()
	tx.entry.work.Cost += tx.cost.endUnit()
	tx.entry.work.ChangedBytes += tx.changes.Charged()
	tx.entry.bytes += tx.changes.Charged()
	if tx.Version() >= gate.BoundedCalls {
		tx.entry.bytes += tx.replies.ofUnit
	}
	if u.failure.Kind != resp.Error {
		tx.spendAllowance()
	}
	failed := u.failure.Kind == resp.Error
	if failed {
		tx.rollback(x.start)
		reply.Drop()
		*reply = u.failure
	} else {
		tx.keep(x.start)
	}
	if IsMoved(&u.failure) && tx.Version() >= gate.OrderedMessages {
		tx.result.redirected = true
	}
	if failed && tx.mustWait() { // the unit counts as not executed
		tx.lookups.discard()
		tx.result.denied = tx.result.denied[:u.firstDenied]
	}
	u.expired.report(&tx.env.counters)
	if tx.replicator.active {
		tx.endReplicating(failed)
	}
	u.views.end(failed || tx.mode == modeDraft && tx.draft.isAbandoned())
	u.together = false
	u.bytesMax = 0
	u.messageBytes = 0
	u.texts = recentTexts{}
}

// runReads answers the calls of a request that only reads, until the transaction is aborted.
func (x executor) runReads(req *Request) error {
	tx := x.tx
	req.Stale = len(req.Watched) > 0 && x.compareInRead(req.Watched)
	if len(req.Watched) > 0 && !req.Stale {
		req.Stale, _ = absentkeys.Check(req.Absent)
	}
	tx.ahead.calls = req.Calls
	for i, preloaded := 0, 0; i < len(req.Calls) && !req.Stale && !tx.Aborted(); i++ {
		if i == preloaded && !tx.rows.Detached() { // without the lock, the writer may change cached rows
			preloaded += tx.preloadReads(req.Calls[i:])
		}
		c := &req.Calls[i]
		tx.request.call = i
		if !c.Read && req.Tentative == TryNothing {
			return errWriteInRead
		}
		if err := x.begin(c, modeRead); err != nil {
			return err
		}
		x.writes = !c.Read && !c.Script
		req.Replies = append(req.Replies, x.readThrottled(c))
	}
	marked := func(c Call) bool { return c.Unit.InTransaction() }
	if req.Tentative != TryNothing && tx.request.quota.lacked != 0 &&
		(req.Atomic || slices.ContainsFunc(req.Calls, marked)) {
		tx.NeedLog() // the writes of a transaction cannot be left unanswered
	}
	return nil
}

// compareInRead is Txn.anyChanged outside the log. Loading a large watched key may acquire a seat for large reads,
// just as a call would.
func (x executor) compareInRead(watched []Watched) (stale bool) {
	tx := x.tx
	x.enter(modeCompare)
	defer func() {
		tx.releaseLargeRead()
		cause := recover()
		if cause != nil && cause != (cutOff{}) { // after a cutOff the read runs again
			panic(cause)
		}
	}()
	return tx.anyChanged(watched)
}

// readThrottled is readWithinQuota outside the log. If the call aborts because a seat for large reads is taken, it
// waits for the seat and reruns the call on the same state. That happens at most once for each seat.
func (x executor) readThrottled(c *Call) resp.Reply {
	tx := x.tx
	lookups, misses := tx.lookups, tx.events.keyMisses
	reply := x.readWithinQuota(c.Args)
	seat := tx.replies.awaitedSeat
	if seat == nil {
		return reply
	}
	reply.Drop() // a script or a custom command may have caught the panic
	tx.lookups = lookups
	tx.events.keyMisses = misses
	tx.replies.awaitedSeat = nil
	if !tx.waitForSeat(seat) {
		return errSearchTimeout
	}
	deadline := tx.cost.search.deadline
	tx.Fail(x.begin(c, modeRead))
	tx.cost.search.deadline = deadline
	return x.readThrottled(c)
}

// readWithinQuota is executeRead within the request's quota. If the reply exceeds the quota and cannot be deferred,
// this read and all later reads of the request are rejected.
func (x executor) readWithinQuota(args [][]byte) resp.Reply {
	tx := x.tx
	q := &tx.request.quota
	if q.ask == nil {
		return x.executeRead(args)
	}
	if q.lacked != 0 || !tx.InLog() && !q.allows(0) {
		return q.refuse(0)
	}
	tx.replies.seen = readSet{rows: tx.replies.seen.rows[:0]}
	reply := x.executeRead(args)
	size := reply.Memory()
	if q.take(size) {
		return reply
	}
	if tx.InLog() {
		if later, ok := x.deferRead(args, reply); ok {
			return later
		}
	}
	reply.Drop()
	return q.refuse(size)
}

// executeRead runs a call that reads, on this node only. There is nothing to undo after a panic.
func (x executor) executeRead(args [][]byte) (reply resp.Reply) {
	tx := x.tx
	defer func() {
		cause := recover()
		if _, again := cause.(cutOff); cause != nil && !again && !tx.willRerun() {
			reply = tx.env.reportPanic(cause)
		}
		tx.releaseLargeRead()
		tx.replies.views.end(cause != nil || tx.result.needsLog && !tx.InLog())
		if refusal := &tx.replies.refusal; refusal.IsError() { // a script may have caught the panic
			reply.Drop()
			reply = *refusal
			*refusal = resp.Reply{}
			tx.replies.inScript = false
		}
		tx.stopWatch()
		tx.entry.work.ReadCost += tx.cost.endRead()
	}()
	if x.writes {
		return x.tryWrite(args)
	}
	return tx.env.exec(tx, args)
}
