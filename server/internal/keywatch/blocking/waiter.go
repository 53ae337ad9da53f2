package blocking

import (
	"bytes"
	"container/list"
	"errors"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/socket/connection"
)

// Waiter is a blocked client, local or remote. The first group of fields is immutable; Queues.mu guards the others.
type Waiter struct {
	queues   *Queues
	client   Client // nil if the client belongs to another node
	router   Router // nil unless the client belongs to another shard
	routerID uint64 // 0 unless attempts need a permission: see offer.go
	parking  *connection.Parking
	node     *remoteNode // nil if the client belongs to this node
	number   uint64      // assigned by the node of the client
	behind   bool        // others were already waiting for the same kind of value

	state    state
	what     command.Waiting
	places   []place
	position position
	call     fsm.Call // a copy, to be attempted again
	answered bool     // an applied entry has served the call, so all nodes know that the client has stopped waiting

	missedTurn bool        // its turn came during the first attempt
	newEntries bool        // a stream that the client reads with XREAD has new entries
	reading    bool        // the client is reading those entries
	claimable  bool        // a pending stream entry may have become claimable: see nextClaim
	claimAt    time.Time   // when the next pending entry becomes claimable, if that is known
	expired    bool        // the wait has ended during an attempt; reply is used if that attempt finds nothing
	over       atomic.Bool // the client has disconnected, or is expired: its call must not be logged any more
	reply      resp.Reply  // the final reply, once state is done
	refused    bool        // the reply says that the client may not make the call any more

	// Only the session uses these.
	sawEmpty    bool // at some moment of the call its keys had nothing for it, so it may time out
	toldWaiting bool // the router knows that the call waits
}

// place is where a waiter stands in one of its queues.
type place struct {
	queue   *queue
	at      *list.Element
	skipped uint64 // queue.skipped when the waiter entered
}

type state uint8

const (
	starting   state = iota // the first attempt is under way
	waiting                 // its call may be attempted
	attempting              // serve attempts its call
	remote                  // another node attempts its call
	done                    // it is in no queue any more
)

// TimedOut is the reply to a client whose wait has timed out.
var TimedOut = resp.NilArray

// Stopped is the reply to a waiter whose node is stopping. The call has consumed nothing.
var Stopped = nodeinfo.ErrorReply(nodeinfo.ErrClosed)

// Start either answers the call or reports that the caller must Await it. If busy is set, the call is expected to find
// an element, so Start skips the preliminary read, and the router (if any) has already permitted one attempt.
func (w *Waiter) Start(call fsm.Call, busy bool) (reply resp.Reply, waits bool) {
	if !call.Read {
		call = command.TryCall(call, w.queues.nodeID, w.number)
	}
	if (!busy || w.behind) && w.looksIdle(call) {
		found, err := w.client.ReadLatest(command.WouldWaitCall(call))
		at, empty := command.ReadEmptiness(found)
		if err == nil && !empty && w.client.HasLeft() { // the read may have waited for an election
			err = nodeinfo.ErrNoLeader
		}
		if err != nil {
			return w.leaveWith(w.queues.errorReply(err)), false
		}
		if empty {
			w.startIdle(call, at)
			return resp.Reply{}, true
		}
	}
	if w.behind && !w.hasSurplus() {
		return w.lineUp(call, busy)
	}
	return w.firstAttempt(call, busy)
}

// leaveWith removes a waiter that has a reply without waiting, and returns that reply.
func (w *Waiter) leaveWith(reply resp.Reply) resp.Reply {
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	w.queues.remove(w)
	return reply
}

// startIdle starts waiting without an attempt, after a linearizable read found the keys empty. If the call times out,
// that read is its linearization point.
func (w *Waiter) startIdle(call fsm.Call, at command.Emptiness) {
	q := w.queues
	q.mu.Lock()
	defer q.mu.Unlock()
	w.sawEmpty = true
	q.announce(w, at)
	w.keep(call)
	w.beginWaiting()
}

// beginWaiting lets serve attempt the call from now on.
func (w *Waiter) beginWaiting() {
	q := w.queues
	w.state = waiting
	for _, p := range w.places {
		p.queue.starting--
		if w.missedTurn || p.skipped != p.queue.skipped {
			q.schedule(p.queue)
		}
	}
	if w.expired {
		q.finish(w, w.reply)
	} else if q.closed {
		q.finish(w, Stopped)
	}
}

// firstAttempt executes the call in the session's goroutine.
func (w *Waiter) firstAttempt(call fsm.Call, permitted bool) (reply resp.Reply, waits bool) {
	if w.routerID != 0 && !call.Read && !permitted && !w.router.Offer() {
		return w.leaveWith(resp.Reply{}), false
	}
	q, calls := w.queues, []fsm.Call{call}
	fromLast := call.Read && command.AsksForLast(call.Args)
	if fromLast {
		calls = []fsm.Call{command.XReadFrom(call), call}
	}
	replies, err := w.client.Execute(calls...)
	if err != nil {
		return w.leaveWith(q.errorReply(err)), false
	}
	if last := replies[len(replies)-1]; !last.IsNull() {
		return w.leaveWith(last), false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	w.sawEmpty = true
	w.keep(call)
	if fromLast {
		w.keepIDs(replies[0].Elems)
	}
	w.beginWaiting()
	return resp.Reply{}, true
}

// keep copies the call, because its buffer is reused if the client disconnects while serve attempts the call.
func (w *Waiter) keep(call fsm.Call) {
	args := make([][]byte, len(call.Args))
	for i, arg := range call.Args {
		args[i] = bytes.Clone(arg)
	}
	call.Args = args
	w.call = call
	w.what.Keys = nil
	w.what.Consumer = nil
	w.what.Group = bytes.Clone(w.what.Group)
	w.what.Target = bytes.Clone(w.what.Target)
}

// keepIDs replaces the last arguments of an XREAD, such as $, by the ids that they stood for when it was
// called.
func (w *Waiter) keepIDs(ids []resp.Reply) {
	args := w.call.Args[len(w.call.Args)-len(ids):]
	for i := range ids {
		args[i] = append([]byte(ids[i].Text), ids[i].Bytes...)
	}
}

// Args returns the arguments with which a call that waits is attempted again.
func (w *Waiter) Args() [][]byte {
	w.queues.mu.Lock()
	defer w.queues.mu.Unlock()
	if w.call.Read {
		return w.call.Args
	}
	return command.WaitingCall(w.call).Args
}

// Await waits for a reply until a deadline; the zero time means no deadline. gone reports that the client has
// disconnected.
func (w *Waiter) Await(deadline time.Time) (reply resp.Reply, gone bool) {
	q, until := w.queues, deadline
	var retry time.Time
	for {
		if !w.updateRouter() {
			gone = true
			w.abandon()
		}
		q.mu.Lock()
		if w.state == done {
			q.mu.Unlock()
			return w.reply, gone
		}
		read := w.newEntries && retry.IsZero()
		w.newEntries = w.newEntries && !read
		w.reading = read
		q.mu.Unlock()
		if read && !w.readAgain() {
			retry = time.Now().Add(retryDelay)
		}
		if read {
			continue
		}
		if w.what.Claims {
			retry = w.nextClaim()
		}
		reason := w.parking.Park(sooner(until, retry))
		switch {
		case reason == connection.ClientGone:
			gone = true
			w.abandon()
		case reason == connection.TimedOut && !retry.IsZero() && (until.IsZero() || retry.Before(until)):
			retry = time.Time{}
		case reason == connection.TimedOut:
			until = w.timeOut(deadline)
		}
	}
}

// sooner returns the earlier of two times, where the zero time is none.
func sooner(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// readAgain repeats an XREAD on the session's goroutine. It returns false after a retryable error.
func (w *Waiter) readAgain() bool {
	replies, err := w.client.Execute(w.call)
	q := w.queues
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case w.state == done: // another reply came first
		for i := range replies {
			replies[i].Drop()
		}
	case err != nil && isTemporary(err):
		w.newEntries = true
		return false
	case err != nil:
		q.finish(w, q.errorReply(err))
	case !replies[0].IsNull():
		q.finish(w, replies[0])
	}
	return true
}

// Unblock ends the wait with a reply. If an attempt is in flight, the reply is used only if that attempt finds no
// element. The result is false when the wait has ended already, or is about to.
func (w *Waiter) Unblock(reply resp.Reply) bool {
	q := w.queues
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case w.state == done || w.expired:
		return false
	case w.state == attempting:
		w.expired = true
		w.reply = reply
		w.over.Store(true)
	default:
		q.finish(w, reply)
	}
	return true
}

// abandon ends the wait of a client that has gone.
func (w *Waiter) abandon() {
	q := w.queues
	q.mu.Lock()
	defer q.mu.Unlock()
	w.over.Store(true)
	if w.state != done {
		q.remove(w)
		w.reply = resp.Reply{}
	}
}

// Refused reports whether the wait ended because the user lost permission for the call.
func (w *Waiter) Refused() bool { return w.refused }

// retryDelay is the backoff after an attempt that could not be executed.
const retryDelay = 50 * time.Millisecond

// isTemporary reports whether an error means that nothing was executed and that a retry may succeed.
func isTemporary(err error) bool {
	return errors.Is(err, nodeinfo.ErrLocked) || errors.Is(err, nodeinfo.ErrUsersChanged) ||
		errors.Is(err, nodeinfo.ErrNoLeader) || errors.Is(err, nodeinfo.ErrStale)
}

// claimDelay is the minimum interval between two calls of nextClaim. Entries that are delivered or deleted in the
// meantime may change its answer.
const claimDelay = 10 * time.Millisecond

// nextClaim schedules an attempt of an XREADGROUP with CLAIM if an entry of its groups has been pending for long
// enough. It returns when to check again, since the passing of time causes no entry in the log.
func (w *Waiter) nextClaim() time.Time {
	if !w.claimAt.IsZero() && !time.Now().Before(w.claimAt) {
		return w.claim()
	}
	q := w.queues
	q.mu.Lock()
	var calls []fsm.Call
	for _, p := range w.places {
		calls = append(calls, command.ClaimableInCall(p.queue.db, p.queue.key, w.what.Group, w.what.MinIdle))
	}
	q.mu.Unlock()
	replies, err := w.client.Execute(calls...)
	if err != nil {
		return time.Now().Add(retryDelay)
	}
	next := min(w.what.MinIdle, int64(time.Hour/time.Millisecond))
	found := false
	for i := range replies {
		if replies[i].IsError() { // the claim brings the error to the client
			return w.claim()
		}
		if in := replies[i].Int; in != command.NothingPending {
			next, found = min(next, in), true
		}
	}
	if found && next == 0 {
		return w.claim()
	}
	at := time.Now().Add(max(claimDelay, time.Duration(next)*time.Millisecond))
	if found {
		w.claimAt = at
	}
	return at
}

// claim schedules an attempt, and returns when to check again.
func (w *Waiter) claim() time.Time {
	q := w.queues
	q.mu.Lock()
	defer q.mu.Unlock()
	w.claimAt = time.Time{}
	if w.state == waiting {
		w.claimable = true
		q.scheduleAll(w)
	}
	return time.Now().Add(retryDelay)
}
