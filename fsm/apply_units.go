package fsm

import (
	"slices"

	"redoubt/fsm/internal/payload"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/unit"
)

// A batch is a sequence of units. The proposing node runs it from the client's request, and the other nodes from the
// payload, which lacks the reads. Both must stop at the same write and roll back the same writes, so only logged data
// may open a savepoint or end the batch. In particular, a transaction without writes runs as single reads: it is not
// bound to its slot, and does not notice that the entry is full.
//
// The executed units are always a prefix of the request, and the proposer submits the rest again.

// runRequest runs a request on the node that has proposed it. If together is set, the request is one unit.
func (a *applier) runRequest(req *Request, together bool) error {
	tx := a.tx
	req.Replies = req.Replies[:0]
	req.Refusal = resp.Reply{}
	req.Held = false
	req.Postponed = a.entryIsFull()
	if req.Postponed {
		return nil
	}
	tx.setRequest(req)
	tx.request.allowance = req.Allowance
	tx.request.awaited = req.Awaited
	tx.changes.SetClient(req.Client)
	tx.replies.ofReads, tx.cost.ofReads = 0, 0
	defer func() {
		req.Denied = tx.result.denied
		req.NeedsLog = tx.result.needsLog
		req.Timed += tx.result.timed
		tx.setRequest(nil)
		tx.changes.SetClient(0)
	}()
	req.Outdated = !tx.usersAreCurrent(req.Users)
	if req.Outdated {
		return nil
	}
	req.Stale = tx.anyChanged(req.Watched)
	if req.Stale || tx.failed() {
		return nil
	}
	req.Absence.Traps = tx.trapUnlessAbsent(req.Watched, req.Absence)
	if req.Absence.Traps != 0 {
		req.Doubts++
		req.Postponed = true
		return nil
	}
	req.Replies = slices.Grow(req.Replies, len(req.Calls))
	r := requestRun{applier: a, req: req, lastWrite: lastWrite(req.Calls)}
	if together {
		req.Refusal = r.runTransaction(len(req.Calls), req.Slot, req.HasSlot)
		return r.err
	}
	for r.hasMore() {
		r.runUnit()
	}
	return r.err
}

// requestRun is the progress of runRequest. The next call is the first one without a reply.
type requestRun struct {
	*applier
	req       *Request
	lastWrite int
	preloaded int // the index of the first call whose keys have not been preloaded
	err       error
}

func (r *requestRun) hasMore() bool {
	return len(r.req.Replies) < len(r.req.Calls) && !r.req.Postponed && r.err == nil && !r.tx.failed()
}

// runUnit runs the next call, or the transaction that it begins.
func (r *requestRun) runUnit() {
	req := r.req
	c, end := &req.Calls[len(req.Replies)], len(req.Replies)+1
	mark, writes := c.Unit, !c.Read
	isTransaction := mark.BeginsTransaction() && !req.Atomic
	if isTransaction {
		for ; end < len(req.Calls) && req.Calls[end].Unit == unit.Continues; end++ {
			writes = writes || !req.Calls[end].Read
		}
		r.tx.cost.resetReads() // its reads must not fail because of its neighbours', while its writes are executed
	}
	switch {
	case writes && r.entryIsFull(), r.tx.result.redirected:
		req.postponeRest(r.tx.ks.Users)
		if req.Allowance > 0 { // the rest gets only what is left, but 0 would mean no limit
			req.Allowance = max(req.Allowance-r.tx.result.written, 1)
		}
	case writes && isTransaction:
		slot, hasSlot := mark.Slot()
		refusal := r.runTransaction(end, slot, hasSlot)
		for refusal.IsError() && len(req.Replies) < end {
			req.Replies = append(req.Replies, mark.Refusal(refusal))
		}
	default:
		r.runCall()
	}
}

// runTransaction runs the calls before index end as one unit. If the unit is rolled back, they get no replies, and the
// request is either postponed or the reason is returned.
func (r *requestRun) runTransaction(end int, slot uint16, hasSlot bool) (refusal resp.Reply) {
	req := r.req
	first, users := len(req.Replies), r.tx.ks.Users
	r.executor().transact(slot, hasSlot, &refusal, func() {
		for len(req.Replies) < end && r.hasMore() && !r.tx.mustWait() {
			r.runCall()
		}
	})
	if refusal.IsError() {
		req.discardFrom(first)
	}
	if r.tx.mustWait() {
		req.postponeRest(users)
		r.tx.explainWait(req)
		return resp.Reply{}
	}
	return refusal
}

// runCall appends the reply to the next call, unless it postpones the request.
func (r *requestRun) runCall() {
	tx, req := r.tx, r.req
	i := len(req.Replies)
	if i >= r.preloaded {
		r.preloaded = i + r.preloader.preload(tx, req.Calls[i:])
	}
	c := &req.Calls[i]
	r.err = r.begin(c, i)
	if r.err != nil {
		return
	}
	limited := tx.limitTrailingRead(req, r.lastWrite)
	var reply resp.Reply
	r.execute(c, &reply)
	switch {
	case limited && reply.Cause == resp.CauseCost:
		req.postponeRest(tx.ks.Users)
	case !c.Read && !tx.InTransaction() && tx.mustWait() && !tx.failed():
		req.postponeRest(tx.ks.Users)
		tx.explainWait(req)
	default:
		req.Replies = append(req.Replies, reply)
	}
}

// runPayload runs the writes of a request that another node answers.
func (a *applier) runPayload(data []byte) error {
	tx, d := a.tx, &a.decoder
	if err := d.Reset(data); err != nil {
		return err
	}
	users, caller, clustered := d.Header()
	if a.entryIsFull() || !tx.usersAreCurrent(users) {
		return nil
	}
	tx.result = requestResult{}
	tx.request = requestInput{
		caller:    caller,
		checked:   users,
		clustered: clustered,
		census:    d.Census(),
		allowance: d.Allowance(),
		awaited:   d.Awaited(),
	}
	var watched []Watched
	for d.HasWatched() {
		w, err := d.NextWatched()
		if err != nil || tx.hasChanged(w) || tx.failed() {
			return err
		}
		watched = append(watched, w)
	}
	if tx.trapUnlessAbsent(watched, d.Absence()) != 0 {
		return nil
	}
	r := payloadRun{applier: a}
	if payload.IsUnit(data, tx.Version()) {
		slot, hasSlot := d.Slot()
		r.runTransaction(slot, hasSlot, unit.Single)
		return r.err
	}
	for c := r.peek(); c != nil && !a.entryIsFull(); c = r.peek() {
		switch mark := c.Unit; {
		case mark == unit.Single:
			r.runCall()
		case mark == unit.Continues: // its transaction was rolled back
			r.next++
		default:
			slot, hasSlot := mark.Slot()
			c.Unit = unit.Continues
			r.runTransaction(slot, hasSlot, unit.Continues)
		}
		if tx.mustWait() || tx.result.redirected {
			break
		}
	}
	return r.err
}

// payloadRun is the progress of runPayload.
type payloadRun struct {
	*applier
	calls           []Call // the decoder's current batch
	next, preloaded int    // indexes into calls
	err             error
}

// peek returns the next call, or nil at the end and after an error.
func (r *payloadRun) peek() *Call {
	if r.next == len(r.calls) && r.err == nil {
		r.calls, r.err = r.decoder.NextBatch()
		r.next, r.preloaded = 0, 0
	}
	if r.next == len(r.calls) || r.err != nil || r.tx.failed() {
		return nil
	}
	return &r.calls[r.next]
}

// runTransaction runs the next calls that have the given mark as one unit.
func (r *payloadRun) runTransaction(slot uint16, hasSlot bool, mark unit.Mark) {
	r.executor().transact(slot, hasSlot, new(resp.Reply), func() {
		for c := r.peek(); c != nil && c.Unit == mark && !r.tx.mustWait(); c = r.peek() {
			r.runCall()
		}
	})
}

// runCall runs the call that peek has returned.
func (r *payloadRun) runCall() {
	if r.next >= r.preloaded {
		r.preloaded = r.next + r.preloader.preload(r.tx, r.calls[r.next:])
	}
	c := &r.calls[r.next]
	r.next++
	r.err = r.begin(c, 0)
	if r.err == nil {
		var reply resp.Reply
		r.executor().execute(c.Args, &reply)
		reply.Drop()
	}
}
