package blocking

import (
	"bytes"
	"container/list"
	"errors"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/resp"
	"redoubt/server/internal/connection"
)

// Waiter is a client that waits, of this node or of another one. The first group of fields never changes; the
// lock of Queues guards the others.
type Waiter struct {
	queues  *Queues
	client  Client // nil if the client belongs to another node
	parking *connection.Parking
	node    *remoteNode // nil if the client belongs to this node
	number  uint64      // assigned by the node of the client
	behind  bool        // others were already waiting for the same kind of value

	state    state
	what     command.Waiting
	places   []place
	position position
	call     fsm.Call // a copy, to be attempted again
	answered bool     // an applied entry has served the call, so all nodes know that the client has stopped waiting

	missedTurn bool        // its turn came during the first attempt
	newEntries bool        // a stream that the client reads with XREAD has new entries
	claimable  bool        // a pending stream entry may have become claimable: see nextClaim
	claimAt    time.Time   // when the next pending entry becomes claimable, if that is known
	expired    bool        // the wait has ended during an attempt; reply is used if that attempt finds nothing
	over       atomic.Bool // the client has gone, or is expired: its call must not be logged any more
	reply      resp.Reply  // the final reply, once state is done
	refused    bool        // the reply says that the client may not make the call any more
}

// place is where a waiter stands in one of its queues.
type place struct {
	queue *queue
	at    *list.Element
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

// Stopped ends a wait at a node that stops. The call has taken nothing.
var Stopped = command.ErrorReply(command.ErrClosed)

// Start attempts the call for the first time. A null reply means that the client has to wait: see Await.
func (w *Waiter) Start(call fsm.Call) resp.Reply {
	if !call.Read {
		call = command.TryCall(call, w.queues.nodeID, w.number)
	}
	if w.looksIdle(call) {
		reply, err := w.client.ReadLatest(command.WouldWaitCall(call))
		at, empty := command.ReadEmptiness(reply)
		if err == nil && !empty && w.client.HasLeft() { // the read may have waited for an election
			err = command.ErrNoLeader
		}
		if empty || err != nil {
			return w.startIdle(call, at, err)
		}
	}
	if w.behind {
		return w.lineUp(call)
	}
	return w.attempt(call)
}

// startIdle replaces the first attempt if a linearizable read has found nothing, or has failed. A null reply after a timeout takes
// effect at that read.
func (w *Waiter) startIdle(call fsm.Call, at command.Emptiness, err error) resp.Reply {
	q := w.queues
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil {
		q.remove(w)
		return q.node.ErrorReply(err)
	}
	q.announce(w, at)
	w.keep(call)
	w.beginWaiting()
	return TimedOut
}

// beginWaiting lets serve attempt the call from now on.
func (w *Waiter) beginWaiting() {
	q := w.queues
	w.state = waiting
	if w.missedTurn {
		q.scheduleAll(w)
	}
	if w.expired {
		q.finish(w, w.reply)
	} else if q.closed {
		q.finish(w, Stopped)
	}
}

// attempt executes the call in the goroutine of the session.
func (w *Waiter) attempt(call fsm.Call) resp.Reply {
	fromLast := call.Read && command.AsksForLast(call.Args)
	var replies []resp.Reply
	var err error
	if fromLast {
		replies, err = w.client.Attempt(command.XReadFrom(call), call)
	} else {
		replies, err = w.client.Attempt(call)
	}
	q := w.queues
	q.mu.Lock()
	defer q.mu.Unlock()
	reply := resp.Reply{}
	if err != nil {
		reply = q.node.ErrorReply(err)
	} else {
		reply = replies[len(replies)-1]
	}
	if !reply.IsNull() {
		q.remove(w)
		return reply
	}
	w.keep(call)
	if fromLast {
		w.keepIDs(replies[0].Elems)
	}
	w.beginWaiting()
	return reply
}

// lineUp replaces the first attempt if other clients already wait for the same kind of value. The client must not
// take elements that are due to them, so it only gets its position in the log. A key of the wrong type is still
// reported at once.
func (w *Waiter) lineUp(call fsm.Call) resp.Reply {
	q := w.queues
	calls := []fsm.Call{command.LineUpCall(command.WaitingCall(call), q.nodeID, w.number)}
	for _, key := range w.what.Keys {
		calls = append(calls, command.PeekCall(call.DB, string(key), nil))
	}
	replies, err := w.client.Attempt(calls...)
	refused := resp.Reply{}
	if err != nil {
		refused = q.node.ErrorReply(err)
	} else if !replies[0].IsNull() {
		refused = replies[0]
	} else {
		replies = replies[1:]
		for i := range replies {
			if replies[i].IsError() { // the slot is not served, and the call will say so
				return w.attempt(call)
			}
			kind, count := fsm.Kind(replies[i].Elems[0].Int), replies[i].Elems[1].Int
			if kind != 0 && kind != w.what.Kind {
				return w.attempt(call)
			}
			if count > 0 {
				break
			}
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if refused.IsError() {
		q.remove(w)
		return refused
	}
	w.keep(call)
	q.scheduleAll(w)
	w.beginWaiting()
	return TimedOut
}

// keep copies the call, because its buffer is reused if the client disconnects while serve attempts the call.
func (w *Waiter) keep(call fsm.Call) {
	args := make([][]byte, len(call.Args))
	for i, arg := range call.Args {
		args[i] = bytes.Clone(arg)
	}
	call.Args = args
	w.call = call
	w.what.Keys, w.what.Consumer = nil, nil
	w.what.Group, w.what.Target = bytes.Clone(w.what.Group), bytes.Clone(w.what.Target)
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
func (w *Waiter) Await(until time.Time) (reply resp.Reply, gone bool) {
	q := w.queues
	var retry time.Time
	for {
		q.mu.Lock()
		if w.state == done {
			q.mu.Unlock()
			return w.reply, gone
		}
		read := w.newEntries && retry.IsZero()
		w.newEntries = w.newEntries && !read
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
			until = time.Time{}
			w.Unblock(TimedOut)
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

// readAgain repeats an XREAD. It takes nothing from its streams, so its session does that by itself. The
// result is false when the call could not be executed.
func (w *Waiter) readAgain() bool {
	replies, err := w.client.Attempt(w.call)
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
		q.finish(w, q.node.ErrorReply(err))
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
		w.expired, w.reply = true, reply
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

// Refused reports whether the reply says that the client may not make the call any more.
func (w *Waiter) Refused() bool { return w.refused }

// retryDelay is the backoff after an attempt that could not be executed.
const retryDelay = 50 * time.Millisecond

// isTemporary reports whether an error means that nothing was executed and that a retry may succeed.
func isTemporary(err error) bool {
	return errors.Is(err, command.ErrHeld) || errors.Is(err, command.ErrUsersChanged) || errors.Is(err, command.ErrNoLeader) || errors.Is(err, command.ErrStale)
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
	replies, err := w.client.Attempt(calls...)
	if err != nil {
		return time.Now().Add(retryDelay)
	}
	next, found := min(w.what.MinIdle, int64(time.Hour/time.Millisecond)), false
	for i := range replies {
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

// claim has serve attempt the call.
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
