package blocking

import (
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// isAwaited reports whether any client is waiting for this kind of value. It ignores waiters whose first attempt has
// not been applied yet, since they are concurrent with a new call. Those are always at the tail.
func (k *queue) isAwaited(kind fsm.Kind) bool {
	for at := k.waiters.Front(); at != nil; at = at.Next() {
		w := at.Value.(*Waiter)
		if w.state == starting && w.position.index == 0 {
			return false
		}
		if w.what.Kind == kind && !w.answered {
			return true
		}
	}
	return false
}

// MayTakeAtOnce reports whether a call can bypass Enter without overtaking a waiter. Stream readers always can.
func (q *Queues) MayTakeAtOnce(db int, what command.Waiting) bool {
	if what.Kind == fsm.Stream {
		return true
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, n := range q.cluster.nodes {
		if n.stale && !q.cluster.asked { // Enter has to ask for its waiters
			return false
		}
	}
	return !slices.ContainsFunc(what.Keys, func(key []byte) bool {
		k := q.queues[db][string(key)]
		return k != nil && k.isAwaited(what.Kind)
	})
}

// peekCalls returns a call of PEEK for each place of the waiter, and the demand in each of these queues.
func (w *Waiter) peekCalls() (calls []fsm.Call, demands []int64) {
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	for _, p := range w.places {
		calls = append(calls, command.PeekCall(p.queue.db, p.queue.key, nil))
		demands = append(demands, p.queue.demand)
	}
	return calls, demands
}

// contentOf decodes a successful PEEK reply.
func contentOf(peeked resp.Reply) content {
	return content{kind: fsm.Kind(peeked.Elems[0].Int), count: peeked.Elems[1].Int}
}

// canTake reports whether a reply of PEEK shows elements for the call.
func (w *Waiter) canTake(peeked resp.Reply) bool {
	if peeked.IsError() {
		return false
	}
	c := contentOf(peeked)
	return c.has(w, c.count)
}

// wouldFail reports whether a reply of PEEK shows that the call gets an error: the key has another type, or its slot is
// not served.
func (w *Waiter) wouldFail(peeked resp.Reply) bool {
	if peeked.IsError() {
		return true
	}
	kind := contentOf(peeked).kind
	return kind != 0 && kind != w.what.Kind
}

// hasSurplus reports whether, in the local state, the key that the call would pop holds more than enough elements for
// all its waiters. Without this exception, workers draining a long list would keep lining up behind each other, at a
// cost of two log entries per job.
func (w *Waiter) hasSurplus() bool {
	calls, demands := w.peekCalls()
	peeked, err := w.queues.readLocally(calls...)
	if err != nil {
		return false
	}
	i := slices.IndexFunc(peeked, w.canTake)
	return i >= 0 && contentOf(peeked[i]).count > max(inTurnMax, demands[i])
}

// lineUp logs the waiter's position in place of a first attempt, which could steal an element from an earlier waiter.
// The client may thus block on a non-empty key. Errors such as WRONGTYPE are still reported immediately.
func (w *Waiter) lineUp(call fsm.Call, permitted bool) (reply resp.Reply, waits bool) {
	q := w.queues
	calls, _ := w.peekCalls()
	replies, err := w.client.Execute(slices.Insert(calls, 0,
		command.LineUpCall(command.WaitingCall(call), q.nodeID, w.number))...)
	if err != nil {
		return w.leaveWith(q.errorReply(err)), false
	}
	if replies[0].IsError() {
		return w.leaveWith(replies[0]), false
	}
	peeked := replies[1:]
	filled := slices.IndexFunc(peeked, w.canTake)
	if filled >= 0 {
		peeked = peeked[:filled]
	}
	if slices.ContainsFunc(peeked, w.wouldFail) {
		return w.firstAttempt(call, permitted)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	w.sawEmpty = filled < 0
	w.keep(call)
	w.beginWaiting()
	q.scheduleAll(w)
	return resp.Reply{}, true
}

// overdueDelayMin is the initial backoff between checks of an overdue waiter's keys. It grows to retryDelay.
const overdueDelayMin = 2 * time.Millisecond

// timeOut ends a wait whose deadline has passed, provided that the keys have been empty during the call. Otherwise the
// client keeps its place until it is served or those ahead of it have taken everything, and the result is when to call
// timeOut again.
func (w *Waiter) timeOut(deadline time.Time) (again time.Time) {
	if w.sawEmpty {
		w.Unblock(TimedOut)
		return time.Time{}
	}
	calls, _ := w.peekCalls()
	if calls == nil { // it has just got its reply
		return time.Time{}
	}
	peeked, err := w.client.Execute(calls...)
	failed := slices.IndexFunc(peeked, func(r resp.Reply) bool { return r.IsError() })
	switch {
	case err != nil:
		w.Unblock(w.queues.errorReply(err))
	case failed >= 0:
		w.Unblock(peeked[failed])
	case slices.ContainsFunc(peeked, w.canTake):
		return time.Now().Add(min(max(time.Since(deadline), overdueDelayMin), retryDelay))
	default:
		w.Unblock(TimedOut)
	}
	return time.Time{}
}
