package raftnode

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// loopState belongs to the loop; no other goroutine touches it.
type loopState struct {
	rn        *raft.RawNode
	term      uint64
	lead      uint64
	role      raft.StateType
	queue     []queuedProposal // neither in the log nor on their way to the leader yet
	appending int              // appends with entries that the appender has not finished

	// About the last entry: see waitsForMore.
	lastIndex   uint64
	lastCount   int           // this node's proposals in it
	forwardedAt time.Duration // when this leader last proposed something for a follower
	proposedAt  time.Duration
	batching    batching
	draft       []byte // buffer for the next entry; raft copies it

	commitNotices map[uint64]*pb.Message // by follower: see holdCommitNotice
	nextSeq       uint64
	fwd           forwardState
	long          longMessages
	origins       map[uint64]uint64 // as leader: origin -> the sequence number expected next
	resolved      uint64            // proposals of terms below this one are resolved

	reads          readState
	leaseBarred    uint64        // the term in which this node takes no lease, since it began to transfer leadership
	offered        uint64        // the member to which this node has last tried to hand over leadership
	offerAgain     time.Duration // when to try another one
	noVotesUntil   time.Duration // no vote is given before, as promised to a leader: see promisedTime
	restored       uint64        // index of the last snapshot whose members raft has taken over
	heartbeat      int           // ticks since the last renewal of the lease
	rounds         uint64        // ReadIndex rounds begun in this term
	contradicted   contradiction
	space          spaceState
	receivers      receivers
	early          *pb.Message // see takeSnapshot
	check          corruptionCheck
	change         changeState
	slow           slowDisk
	leaderless     time.Duration // since when no leader is known; 0 before the first one
	ledSince       time.Duration // when the present leader became known
	leadsSince     time.Duration // when this node became leader
	ledFrom        uint64        // the entry before its log at that time
	awayTold       time.Duration // when others were last told of members that are away
	raiseAt        time.Duration // when the cluster version may be proposed again
	broadcastTicks int           // ticks since the last pulse: see broadcast.go
	tail           tailState
	founding       bool // it was too early for an election at the last tick
}

// runLoop drives the RawNode.
func (g *Group) runLoop() {
	defer g.stopped.Done()
	defer close(g.looping)
	ticker := time.NewTicker(g.cfg.TickInterval)
	defer ticker.Stop()
	batchTimer := time.NewTimer(0)
	defer batchTimer.Stop()
	g.loop.batching.timer = batchTimer
	for ok := true; ok; {
		tick := false
		select {
		case <-g.stop:
			return
		case <-batchTimer.C:
		case <-ticker.C:
			tick = true
		case <-g.mail.wake:
		}
		ok = g.runOnce(tick)
	}
}

// runOnce handles the mail and, if tick is set, a tick, and then everything that raft has ready. It returns
// false when the group has failed.
func (g *Group) runOnce(tick bool) (ok bool) {
	defer func() {
		// Raft panics when a message contradicts its state. That means that this node or another one lost
		// durable data.
		if p := recover(); p != nil {
			g.fail(fmt.Errorf("raft: %v", p))
		}
	}()
	// Messages come before the tick. Otherwise a node that was suspended would call an election while
	// heartbeats of the leader wait in its mailbox.
	g.handleMail()
	if tick {
		g.tick()
	}
	for {
		g.processQueues()
		if !g.loop.rn.HasReady() {
			return true
		}
		g.handleReady()
	}
}

// handleMail hands everything that has arrived to raft and to the queues.
func (g *Group) handleMail() {
	in, now := g.mail.take(), g.cfg.Clock()
	l := &g.loop
	if in.appended > 0 {
		l.appending -= in.appended
		l.slow.appended(now, g.electionTimeout()/slowPart, g.commit.Load())
	}
	for i, m := range in.messages {
		in.messages[i] = nil // the mailbox would keep large entries until the next mail
		if t := m.GetType(); (t == pb.MsgVote || t == pb.MsgPreVote) && (now < l.noVotesUntil &&
			string(m.GetContext()) != transferContext || g.founding.asks(now) || !g.mayElect(Position{Index: m.GetIndex(), Term: m.GetLogTerm()})) {
			continue
		}
		if m.GetType() == pb.MsgTimeoutNow && (g.Corrupt() != "" || g.farBehind() || !g.mayElect(g.ownEnd())) {
			continue // such a node must not lead
		}
		if l.change.awaited[m.GetFrom()] != 0 || !g.plausible(m) || !g.hasRoomFor(m) {
			continue
		}
		if from := m.GetFrom(); from != g.cfg.NodeID && !raft.IsLocalMsgTarget(from) {
			l.change.heard[from] = now
		}
		if m.GetType() == pb.MsgHeartbeatResp {
			g.roundTrips.end(m.GetFrom(), now)
		}
		g.step(m, now)
	}
	for i, f := range in.calls {
		f()
		in.calls[i] = nil
	}
	l.queue = slices.Grow(l.queue, len(in.proposals))
	for _, p := range in.proposals {
		p.since = now
		l.batching.arrived(p.Client, p.Size(), now)
		l.queue = append(l.queue, queuedProposal{local: p, payload: p.Payload, rest: p.Rest})
	}
	for _, w := range in.reads {
		w.since = now
		l.reads.queue = append(l.reads.queue, w)
	}
	if in.appliedTerm > l.resolved {
		g.resolve(in.appliedTerm)
	}
}

// step hands a message to raft.
func (g *Group) step(m *pb.Message, now time.Duration) {
	l := &g.loop
	if m.GetType() == pb.MsgSnap && !g.takeSnapshot(m) {
		return
	}
	// Step returns an error for messages that raft ignores: from nodes that are not members, and late responses.
	l.long.hear(m, now)
	_ = l.rn.Step(m)
	l.long.repeated = 0
	switch m.GetType() {
	case pb.MsgHeartbeat:
		if m.GetTerm() == l.rn.BasicStatus().HardState.GetTerm() { // raft has answered it
			l.noVotesUntil = max(l.noVotesUntil, now+g.promisedTime())
		}
	case pb.MsgSnap:
		// Raft may have taken over the members of the snapshot. A change of members that the applier reports next
		// must find that noted: see applyChange.
		if l.rn.HasReady() {
			g.handleReady()
		}
	}
}

// tick advances raft's clock, and handles timeouts, renewals and repeats of this package.
func (g *Group) tick() {
	g.tickRaft()
	g.expire()
	g.resendForwards()
	g.tickReads()
	g.announce()
	g.reportAddresses()
	g.expireFormerMembers()
	g.tickLearners()
	g.tickReceivers()
	g.tickSnapshot()
	g.tickVersion()
	g.watchDisk()
	g.tickSlow()
	g.tickTransfer()
	g.tickChecks()
	g.tickSpace()
	g.tickBroadcast()
	g.tickClock()
	g.tickSync()
	g.tickTail()
}

// processQueues proposes what is queued, as the leader, or forwards it to the leader, and does the same for reads.
func (g *Group) processQueues() {
	switch {
	case g.loop.role == raft.StateLeader && !g.knowsTime():
		g.sendCommitNotices()
	case g.loop.role == raft.StateLeader:
		if !g.proposeQueued() && !g.loop.nextEntrySoon(g.cfg.Clock()) {
			g.sendCommitNotices()
		}
	case g.loop.lead != raft.None && g.applied.Load() > 0: // a node that has just joined needs a snapshot first
		g.forwardQueued()
	}
	g.processReads()
}

// call runs f on the loop and waits for it. It returns false when the group is closed.
func (g *Group) call(f func()) bool {
	if g.steps != nil {
		f() // no goroutine competes
		return true
	}
	done := make(chan struct{})
	g.mail.put(func(m *mail) { m.calls = append(m.calls, func() { f(); close(done) }) })
	select {
	case <-done:
		return true
	case <-g.stop:
		return false
	}
}

// lastIndex returns the index of the last entry in this node's log.
func (g *Group) lastIndex() uint64 {
	last, _ := g.cfg.Log.LastIndex() // it never fails
	return last
}
