package blocking

import (
	"bytes"
	"container/list"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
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
	stalled    bool        // a pipeline has waited for it or its node in vain, so no other does
	newEntries bool        // a stream that the client reads with XREAD has new entries
	reading    bool        // the client is reading those entries
	claimable  bool        // a pending stream entry may have become claimable: see nextClaim
	claimAt    time.Time   // when the next pending entry becomes claimable, if that is known
	expired    bool        // the wait has ended during an attempt; reply is used if that attempt finds nothing
	over       atomic.Bool // the client has disconnected, or is expired: its call must not be logged any more
	reply      resp.Reply  // the final reply, once state is done
	refused    bool        // reply is an error because permission for the call was revoked

	// Only the session uses these.
	sawEmpty    bool // the keys were empty at some point during the call, so it may time out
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

// leaveWith removes a waiter that was answered without blocking, and returns reply.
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

// keepIDs replaces XREAD's trailing arguments, such as $, with the IDs that they resolved to at call time.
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
	q := w.queues
	var retry time.Time
	var overdue await.Backoff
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
		reason := w.parking.Park(sooner(deadline, retry))
		switch {
		case reason == connection.ClientGone:
			gone = true
			w.abandon()
		case reason == connection.TimedOut && !retry.IsZero() && (deadline.IsZero() || retry.Before(deadline)):
			retry = time.Time{}
		case reason == connection.TimedOut:
			deadline = w.timeOut(&overdue)
		}
	}
}

// sooner returns the earlier of two times, treating the zero time as unset.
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
		if replies[i].IsError() { // the attempt will report the error to the client
			return w.claim()
		}
		if in := replies[i].Int; in != command.NothingPending {
			next = min(next, in)
			found = true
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

// announcedBytesMax limits the size of a call that is announced by broadcast. Larger calls go through the log, because
// overflowing the broadcast queue would disconnect subscribers.
const announcedBytesMax = 8 << 10

// looksIdle reports whether the call finds nothing in the local, possibly stale, state. Checking locally first avoids a
// round trip to the leader when an element is available.
func (w *Waiter) looksIdle(call fsm.Call) bool {
	if call.Read || callBytes(&call) > announcedBytesMax {
		return false
	}
	replies, err := w.queues.readLocally(command.WouldWaitCall(call))
	if err != nil {
		return false
	}
	_, empty := command.ReadEmptiness(replies[0])
	return empty
}

// announce assigns a position to a waiter without writing to the log, and broadcasts it. The waiter sorts after all
// calls logged up to the state in which it found its keys empty. Wall-clock time breaks ties. That time is raised above
// every turn heard so far, so clock skew can only reorder waiters whose broadcasts cross.
func (q *Queues) announce(w *Waiter, at command.Emptiness) {
	c := &q.cluster
	c.index = max(c.index, at.Index)
	c.turn = max(c.turn+1, uint64(q.node.TimeOfDay().UnixMicro()))
	w.position = position{at.Index, c.turn}
	q.moveIntoPlace(w)
	q.broadcast(message{New: true, Wait: []listed{w.describe()}})
	if w.what.Group != nil {
		q.noteSeen(w, at.Time)
	}
}

// seenInterval is the minimum interval between writes of consumer seen-times, and so roughly how stale they can be.
const seenInterval = 2 * time.Second

// noteSeen queues an update of the consumer's seen-time, the only effect that an empty XREADGROUP would have had.
func (q *Queues) noteSeen(w *Waiter, at int64) {
	if q.seen == nil {
		q.seen = map[command.Consumer]int64{}
		go q.logSeen()
	}
	for _, p := range w.places {
		q.seen[command.Consumer{
			DB:    p.queue.db,
			Key:   p.queue.key,
			Group: string(w.what.Group),
			Name:  string(w.what.Consumer),
		}] = at
	}
}

// logSeen writes the queued seen-times in batches until none are left. It ignores failures, since the consumer's next
// call supplies a newer time.
func (q *Queues) logSeen() {
	for q.ctx.Err() == nil {
		q.node.AwaitUnpaused()
		calls := q.takeSeen()
		if calls == nil {
			return
		}
		for len(calls) > 0 {
			n := 0
			for bytes := 0; n < min(len(calls), batchCallsMax) && bytes < batchBytesMax; n++ {
				bytes += callBytes(&calls[n])
			}
			_, _ = q.node.Execute(&fsm.Request{Calls: calls[:n], Users: fsm.Unchecked, NoTouch: true, SkipHeld: true})
			calls = calls[n:]
		}
		await.Sleep(q.ctx, seenInterval)
	}
}

// takeSeen returns the calls for the seen-times that were noted. A nil result ends logSeen.
func (q *Queues) takeSeen() (calls []fsm.Call) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for c, at := range q.seen {
		calls = append(calls, command.SeenCall(c, at))
	}
	clear(q.seen)
	if calls == nil {
		q.seen = nil
	}
	return calls
}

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

// peekCalls returns a PEEK call and the current demand for each of the waiter's queues.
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

// canTake reports whether a PEEK reply shows elements that the call can take.
func (w *Waiter) canTake(peeked resp.Reply) bool {
	if peeked.IsError() {
		return false
	}
	c := contentOf(peeked)
	return c.has(w, c.count)
}

// wouldFail reports whether a PEEK reply shows that the call would fail, because the key has the wrong type or its slot
// is not served.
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
func (w *Waiter) timeOut(backoff *await.Backoff) (again time.Time) {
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
		return time.Now().Add(backoff.Next(overdueDelayMin, retryDelay))
	default:
		w.Unblock(TimedOut)
	}
	return time.Time{}
}
