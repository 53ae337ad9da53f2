package raftnode

import (
	"encoding/binary"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"redoubt/internal/system/await"
	"redoubt/internal/system/failpoint"
	"redoubt/raftnode/transport"
)

// ReadBarrier waits until this node's state includes every write that was acknowledged, on any node, before the call. A
// subsequent read of the state is linearizable.
//
// A leader with a lease needs no network round trip. Without a lease, it confirms its leadership with a majority first.
// A follower asks the leader.
//
// Errors: ErrNoLeader, ErrBehind, ErrClosed.
func (g *Group) ReadBarrier() error {
	index, err := g.ReadIndex()
	if err != nil {
		return err
	}
	return g.WaitApplied(index)
}

// ReadIndex is the first half of ReadBarrier. It returns an index that covers every write acknowledged before the call.
func (g *Group) ReadIndex() (uint64, error) {
	if index, ok := g.lease.readIndex(); ok {
		g.stats.LeaseReads.Add(1)
		return index, nil
	}
	index, err := g.submitRead().wait(g.life.ctx.Done())
	if err != nil {
		g.stats.ReadsFailed.Add(1)
		return 0, err
	}
	g.stats.RoundReads.Add(1)
	return index, nil
}

// TryReadBarrier is a non-blocking ReadBarrier. If passed is true, the read may proceed. If soon is true, then will be
// called exactly once with the outcome, and must not block. If both are false, the caller must fall back to
// ReadBarrier.
func (g *Group) TryReadBarrier(then func(error)) (passed, soon bool) {
	index, ok := g.lease.readIndex()
	if !ok {
		return false, false
	}
	g.stats.LeaseReads.Add(1)
	soon = g.index.applied() < index && g.index.whenApplied(&appliedWaiter{index: index, then: then})
	return !soon && g.index.applied() >= index, soon
}

// WaitApplied waits until index is applied on this node. It gives up early if nothing is applied meanwhile: a
// node without free space for the snapshot that it needs may never catch up.
func (g *Group) WaitApplied(index uint64) error {
	return g.index.wait(index)
}

// expireWaits bounds the waits for the applier until the group stops. It does not run on the loop, which the same disk
// may block.
func (g *Group) expireWaits() {
	const checksPerTimeout = 20
	defer g.index.close()
	for range await.Every(g.life.ctx, max(g.cfg.TickInterval, g.cfg.RequestTimeout/checksPerTimeout)) {
		timeout := g.cfg.RequestTimeout
		if g.health.summary().CutOff { // the clients are better off at another node
			timeout = 0
		}
		g.index.expire(g.cfg.Clock(), timeout)
	}
}

// LeaderLease returns the current term and the time left before another node could become the leader. left is not
// positive if this node is not the leader or holds no lease. If Config.Lease is off, the lease is only renewed by
// reads.
func (g *Group) LeaderLease() (term uint64, left time.Duration) {
	view, left := g.View(), g.lease.remaining()
	if view.Leader != g.cfg.NodeID {
		return view.Term, 0
	}
	return view.Term, left
}

func (g *Group) submitRead() *readWaiter {
	w := &readWaiter{done: make(chan struct{})}
	g.mail.put(func(in *mail) { in.reads = append(in.reads, w) })
	return w
}

// readRetryTicks is how long a follower waits for the leader's answer before it asks again.
const readRetryTicks = 4

// readWaiter is a read that waits for a read index, on this node or on a follower.
type readWaiter struct {
	since   time.Duration
	index   uint64
	err     error
	done    chan struct{} // nil for a follower's read
	from    uint64        // the follower
	id      uint64        // the follower's number for the request
	byRound bool          // the follower does not rely on leases
}

func (w *readWaiter) wait(stop <-chan struct{}) (uint64, error) {
	select {
	case <-w.done:
		return w.index, w.err
	case <-stop:
		return 0, ErrClosed
	}
}

// readRound is one confirmation of leadership. It serves all reads that waited when it began.
type readRound struct {
	id      uint64
	start   time.Duration
	term    uint64
	ticks   int
	waiters []*readWaiter
}

// reads obtains read indexes for the reads that cannot use the local lease, and renews that lease.
//
// Any node serves reads from its own state, which may lag behind the log. To be linearizable, a read first obtains a
// read index that covers every write acknowledged so far, and then waits until that index is applied locally. The
// leader's commit index is such an index, provided that:
//
//   - The leader has applied an entry from its own term. Until then it may not know all that its predecessors
//     committed.
//   - It was still the leader at some point after the read began. A read therefore never joins a round or a request
//     that is already in flight.
//   - It publishes each commit index locally before telling any follower, which could otherwise acknowledge a write
//     that a read on the leader then misses (loop.handleReady).
//
// A read takes these steps:
//
//  1. Group.ReadIndex tries the lease on the caller's goroutine, and skips to step 5 if it is valid.
//  2. Otherwise a readWaiter travels through the mailbox to the queue.
//  3. A follower sends one frameRead for its whole queue, without waiting for earlier requests. The leader queues the
//     request like a local read. The response also completes all earlier requests.
//  4. The leader answers from its lease if it can. Otherwise it starts one ReadIndex round for the whole queue, which
//     completes when a majority has answered a heartbeat. Only one round runs at a time.
//  5. The caller waits for the applier to reach the index (Group.WaitApplied).
//
// Reads have no side effects, so they are simply retried. A follower resends its latest request every readRetryTicks,
// and a change of leader requeues all local reads. A read fails with ErrNoLeader if it gets no index in time, and with
// ErrBehind if the applier does not reach the index in time.
//
// The loop owns reads, and owns each readWaiter until it closes the waiter's done channel. The wait in step 5 is timed
// by a separate goroutine (Group.expireWaits), because a hung disk can also block the loop.
type reads struct {
	shared
	state             *raftState
	lease             *lease
	promises          *peerPromises
	timedOut          func(since time.Duration) bool
	sharesHistory     func() bool // see lostTail.sharesHistory
	flushCommitNotice func(to uint64)
	sendTime          func(to uint64)
	isUnsettled       func() bool // see forkMonitor.isUnsettled

	queue  []*readWaiter
	round  *readRound   // the round in progress on a leader, through raft's ReadIndex
	asked  []*readRound // a follower's requests that the leader has not answered, the oldest first
	nextID uint64
	rounds uint64 // the number of ReadIndex rounds begun in this term
	ticks  int    // since the last renewal of the lease
}

func (r *reads) wire(g *Group) {
	*r = reads{
		shared:            g.shared(),
		state:             &g.loop.state,
		lease:             &g.lease,
		promises:          &g.promises,
		timedOut:          g.loop.timedOut,
		sharesHistory:     g.loop.tail.sharesHistory,
		flushCommitNotice: g.loop.outbox.flushCommitNotice,
		sendTime:          g.clock.sendTime,
		isUnsettled:       g.forks.isUnsettled,
		nextID:            g.peers.process.run, // random, so that answers to an earlier process match no request
	}
}

func (r *reads) enqueue(waiters []*readWaiter, now time.Duration) {
	for _, w := range waiters {
		w.since = now
		r.queue = append(r.queue, w)
	}
}

// process starts obtaining a read index for the queued reads.
func (r *reads) process() {
	if len(r.queue) == 0 {
		return
	}
	switch {
	case r.state.isLeader() && !r.canConfirm():
	case r.state.isLeader():
		if index, ok := r.lease.readIndex(); ok {
			r.finishByLease(index)
		}
		if len(r.queue) > 0 && r.round == nil {
			r.beginRound()
		}
	case r.state.lead != raft.None && r.sharesHistory():
		r.nextID++
		r.asked = append(r.asked, &readRound{id: r.nextID, waiters: r.queue})
		r.queue = nil
		r.peers.send(r.state.lead, encodeNumbers(frameRead, r.nextID))
	}
}

// canConfirm reports whether the commit index of this leader covers all that a read has to see.
func (r *reads) canConfirm() bool { return r.state.ownTermApplied() && !r.isUnsettled() }

// finishByLease completes the waiting reads that may rely on the lease.
func (r *reads) finishByLease(index uint64) {
	r.queue = slices.DeleteFunc(r.queue, func(w *readWaiter) bool {
		if !w.byRound {
			r.finish([]*readWaiter{w}, index, nil)
		}
		return !w.byRound
	})
}

// beginRound starts a round that confirms the leader, for the waiting reads and for the lease.
func (r *reads) beginRound() {
	r.nextID++
	r.round = &readRound{id: r.nextID, start: r.time.now(), term: r.state.term, waiters: r.queue}
	r.queue = nil
	r.rounds++
	r.state.rn.ReadIndex(binary.BigEndian.AppendUint64(nil, r.nextID))
}

// finishRound completes a round: raft confirms that this node led after the round began.
func (r *reads) finishRound(rs raft.ReadState) {
	round := r.round
	if round == nil || len(rs.RequestCtx) != 8 || binary.BigEndian.Uint64(rs.RequestCtx) != round.id {
		return
	}
	r.round = nil
	if r.state.isLeader() && r.state.term == round.term {
		r.lease.extend(round.term, round.start, r.promises.shortest(round.start))
	}
	r.finish(round.waiters, rs.Index, nil)
}

func (r *reads) receiveRequest(sender transport.Hello, body []byte) func() {
	var id uint64
	if !decodeNumbers(body, &id) {
		return nil
	}
	from, byRound := sender.From, sender.ReadsByRound
	return func() { r.handleRequest(from, id, byRound) }
}

// handleRequest queues a follower's request for a read index.
func (r *reads) handleRequest(from, id uint64, byRound bool) {
	if r.state.isLeader() {
		r.queue = append(r.queue, &readWaiter{
			from:    from,
			id:      id,
			byRound: byRound,
			since:   r.time.now(),
		})
	}
}

// handleResponse completes a read index request, and all earlier ones: their reads also began before the leader chose
// the index.
func (r *reads) handleResponse(_, id, index uint64) {
	answered := 1 + slices.IndexFunc(r.asked, func(round *readRound) bool { return round.id == id })
	for _, round := range r.asked[:answered] {
		r.finish(round.waiters, index, nil)
	}
	clear(r.asked[:answered])
	r.asked = r.asked[answered:]
}

func (r *reads) finish(waiters []*readWaiter, index uint64, err error) {
	for _, w := range waiters {
		if w.done == nil {
			if err == nil && failpoint.ReadAnswer.Err() == nil {
				r.sendTime(w.from) // the read must not see an earlier time than the calls before it
				r.peers.send(w.from, encodeNumbers(frameReadResp, w.id, index))
				r.flushCommitNotice(w.from) // the follower waits for the commit that it is about to read
			}
			continue
		}
		w.index = index
		w.err = err
		close(w.done)
	}
}

// requeue requeues the reads whose answer may never come, after a change of leader. It drops the reads of followers,
// which ask again by themselves.
func (r *reads) requeue() {
	if r.round != nil {
		r.queue = append(r.queue, r.round.waiters...)
	}
	for _, round := range r.asked {
		r.queue = append(r.queue, round.waiters...)
	}
	r.round = nil
	r.asked = nil
	r.queue = slices.DeleteFunc(r.queue, func(w *readWaiter) bool { return w.done == nil })
}

// membersChanged ends the lease and restarts the round in progress, which may wait for nodes that are no longer
// members. A leader that has become a group of one sends no heartbeats, so that round would never end.
func (r *reads) membersChanged() {
	r.lease.membersChanged()
	if r.round != nil {
		r.queue = append(r.round.waiters, r.queue...)
		r.round = nil
	}
}

func (r *reads) isAsking() bool      { return len(r.asked) > 0 }
func (r *reads) steppedDown()        { r.lease.end() }
func (r *reads) newTerm()            { r.rounds = 0 }
func (r *reads) roundsBegun() uint64 { return r.rounds }

// tick renews the lease, repeats lost requests, and fails reads that have waited too long.
func (r *reads) tick() {
	if len(r.asked) > 0 {
		last := r.asked[len(r.asked)-1]
		last.ticks++
		if last.ticks%readRetryTicks == 0 {
			// Reuse the request ID so that a late response still counts. The leader may simply be far away.
			r.peers.send(r.state.lead, encodeNumbers(frameRead, last.id))
		}
	}
	if r.time.heartbeatDue(&r.ticks) && r.state.isLeader() && r.round == nil && r.canConfirm() &&
		r.lease.needsRenewal(r.state.term) {
		r.beginRound()
	}
	r.queue = r.expire(r.queue)
	if r.round != nil {
		r.round.waiters = r.expire(r.round.waiters)
	}
	for _, round := range r.asked {
		round.waiters = r.expire(round.waiters)
	}
	r.asked = slices.DeleteFunc(r.asked, func(round *readRound) bool { return len(round.waiters) == 0 })
}

// expire fails the reads that have waited too long, and returns the others.
func (r *reads) expire(waiters []*readWaiter) []*readWaiter {
	return slices.DeleteFunc(waiters, func(w *readWaiter) bool {
		expired := r.timedOut(w.since)
		if expired {
			r.finish([]*readWaiter{w}, 0, ErrNoLeader)
		}
		return expired
	})
}

// failAll fails all waiting reads, and the given ones that were still in the mailbox.
func (r *reads) failAll(unqueued []*readWaiter) {
	r.queue = append(r.queue, unqueued...)
	r.requeue()
	r.finish(r.queue, 0, ErrClosed)
	r.queue = nil
}
