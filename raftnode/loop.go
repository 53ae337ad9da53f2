package raftnode

import (
	"fmt"
	"runtime"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/cluster/health"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/failpoint"
)

// loop is the goroutine that drives the RawNode. It dispatches messages, ticks and raft's Ready to its components in a
// fixed order, and leaves policy to them.
type loop struct {
	shared
	components []component
	seemsDown  func(id uint64) bool // see broadcastReceiver.seemsDown

	// Components that other goroutines use too.
	view       *roleView
	clock      *logClock
	incoming   *snapshotReceiver
	appender   *appender
	applier    *applier
	priorities *priorities
	space      *spaceMonitor
	check      *stateCheck
	health     *healthMonitor
	forks      *forkMonitor
	trust      *leaderTrust

	// Components that only the loop uses.
	state       raftState
	outbox      outbox
	validator   validator
	elections   elections
	promise     ownPromise
	tail        lostTail
	transfer    leaderTransfer
	proposer    proposer
	forwarder   forwarder
	reads       reads
	changes     memberChanges
	announcer   announcer
	retention   logRetention
	localHealth localHealth
	stepDown    stepDown
	proof       syncProbe

	waitLeft time.Duration // if positive, the queues have to be processed again after this time
}

// wire overwrites the components that the loop contains, so it has to precede theirs.
func (l *loop) wire(g *Group) {
	*l = loop{
		shared:     g.shared(),
		components: g.components(),
		seemsDown:  g.broadcastReceiver.seemsDown,
		view:       &g.view,
		clock:      &g.clock,
		incoming:   &g.incoming,
		appender:   &g.appender,
		applier:    &g.applier,
		priorities: &g.priorities,
		space:      &g.space,
		check:      &g.check,
		health:     &g.health,
		forks:      &g.forks,
		trust:      &g.trust,
		state: raftState{
			time:  &g.time,
			self:  g.cfg.NodeID,
			heard: map[uint64]time.Duration{},
		},
	}
}

// start creates the RawNode, before the loop runs.
func (l *loop) start(cfg *raft.Config) error {
	cfg.Storage = l.outbox.storage()
	rn, err := raft.NewRawNode(cfg)
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	hard := rn.BasicStatus().HardState
	l.state.rn = rn
	l.state.term = hard.GetTerm()
	l.state.role = raft.StateFollower
	l.state.startedAt = l.time.now()
	l.state.hadLeaderAt = l.state.startedAt
	l.index.setCommitted(hard.GetCommit())
	l.view.start(hard.GetTerm())
	if err := l.promise.recover(); err != nil {
		return err
	}
	if err := l.forks.start(); err != nil {
		return err
	}
	return l.elections.start()
}

func (l *loop) run() {
	ticker := time.NewTicker(l.time.tick)
	defer ticker.Stop()
	batchTimer := time.NewTimer(0)
	defer batchTimer.Stop()
	armed := true
	for ok := true; ok; {
		tick := false
		select {
		case <-l.life.ctx.Done():
			return
		case <-batchTimer.C:
			armed = false
		case due := <-ticker.C:
			l.localHealth.noteWakeup(time.Since(due))
			tick = true
		case <-l.mail.wake:
		}
		if l.reads.isAsking() {
			runtime.Gosched() // clients that are about to read then share one request to the leader
		}
		ok = l.runOnce(tick)
		if !armed && l.waitLeft > 0 { // a timer that is armed already fires no later
			batchTimer.Reset(l.waitLeft)
			armed = true
		}
	}
}

// runOnce handles the mail and, if tick is set, a tick, and then everything that raft has ready. It returns
// false when the group has failed.
func (l *loop) runOnce(tick bool) (ok bool) {
	defer func() {
		// Raft panics when a message contradicts its state. That means that this node or another one lost
		// durable data.
		if p := recover(); p != nil {
			l.life.fail(fmt.Errorf("raft: %w", engine.Recovered(p)))
		}
	}()
	// Messages come before the tick. Otherwise a node that was suspended would campaign while
	// heartbeats of the leader wait in its mailbox.
	l.handleMail()
	if tick {
		l.tick()
	}
	for {
		l.processQueues()
		if !l.state.rn.HasReady() {
			return true
		}
		l.handleReady()
	}
}

// handleMail drains the mailbox into raft and the request queues.
func (l *loop) handleMail() {
	s := &l.state
	in, now := l.mail.take(), l.time.now()
	s.appending -= in.appended
	for _, r := range in.reports {
		l.forks.handleReport(r)
	}
	for i, m := range in.messages {
		in.messages[i] = nil // or the mailbox would retain large entries until its next use
		from := m.GetFrom()
		if !l.elections.accepts(m, now) || !l.trust.accepts(m) || !l.validator.plausible(m) || !l.canStore(m) ||
			l.stepDown.suppresses(m) {
			continue
		}
		if from != s.self && !raft.IsLocalMsgTarget(from) {
			s.heard[from] = now
		}
		l.step(m, now)
	}
	for i, f := range in.calls {
		f()
		in.calls[i] = nil
	}
	l.proposer.enqueue(in.proposals, now)
	l.reads.enqueue(in.reads, now)
	if in.appliedTerm > s.appliedTerm {
		s.appliedTerm = in.appliedTerm
		l.proposer.resolve(in.appliedTerm)
	}
}

// canStore reports whether a message may be passed to raft. While the disk is stalled, every append, even an empty one,
// would pile up in memory. Dropping them is safe because the leader retransmits.
func (l *loop) canStore(m *pb.Message) bool {
	return m.GetType() != pb.MsgApp || l.health.own().Stall != health.DiskStalled && l.space.canStore(m)
}

// step hands a message to raft.
func (l *loop) step(m *pb.Message, now time.Duration) {
	rn := l.state.rn
	if m.GetType() == pb.MsgSnap && !l.incoming.admit(m, rn.BasicStatus()) {
		return
	}
	l.outbox.beforeStep(m, now)
	_ = rn.Step(m) // it fails for messages that raft ignores: those of non-members, and late responses
	l.outbox.afterStep()
	switch m.GetType() {
	case pb.MsgHeartbeat:
		if m.GetTerm() == rn.BasicStatus().HardState.GetTerm() { // raft has answered it
			l.promise.renew(now)
		}
	case pb.MsgAppResp:
		l.changes.resume()
	case pb.MsgSnap:
		// Raft may have adopted the members of the snapshot. That must be recorded before the applier reports the next
		// membership change: see memberChanges.apply.
		if rn.HasReady() {
			l.handleReady()
		}
	}
}

func (l *loop) tick() {
	if l.state.hasLeader() {
		l.state.hadLeaderAt = l.time.now()
	}
	notify(l.components, tickObserver.tick)
	// Only the loop may step a message, so this is not part of the component's tick.
	if m := l.incoming.takeDeferred(); m != nil {
		l.step(m, l.time.now())
	}
}

// timedOut reports whether a proposal or a read that has waited since the given time must fail.
func (l *loop) timedOut(since time.Duration) bool {
	return l.state.timedOut(since, l.health.isCutOff())
}

// processQueues proposes the queued proposals or forwards them to the leader, and does the same for reads.
func (l *loop) processQueues() {
	// The clock is read first, so that a deadline cannot pass unnoticed between the decision to wait and the timer.
	l.waitLeft = l.proposer.waitLeft()
	if l.waitLeft <= 0 {
		l.outbox.flushCommitNotices()
	}
	// The empty cases leave the proposals queued until the leader is ready, or has been replaced.
	switch s := &l.state; {
	case s.isLeader() && !l.forks.beginEpoch():
	case l.forks.isHalted():
		l.proposer.failAll()
	case s.isLeader() && (!l.clock.canStamp() || l.forks.isUnsettled()), l.stepDown.hasResigned():
	case s.isLeader():
		l.proposer.proposeQueued()
	case s.lead != raft.None && l.index.applied() > 0: // a node that has just joined needs a snapshot first
		l.proposer.forwardQueued()
	}
	l.reads.process()
	if !l.proposer.hasQueued() && !l.outbox.holdsCommitNotices() {
		l.waitLeft = 0
	}
}

// applyChange tells raft and the components of a membership change that the applier has applied.
func (l *loop) applyChange(c appliedChange) {
	if c.Op == OpReplace {
		// Raft knows a member only by its ID. A response of the former incarnation that is still on its way would count
		// for the new one, which has none of the entries that the response acknowledges.
		l.mail.fence(c.Member.ID, c.Member.Incarnation)
	}
	l.changes.apply(c)
	l.reads.membersChanged()
	if id := c.Member.ID; c.Op == OpRemove || c.Op == OpReplace {
		delete(l.state.heard, id)
		notify(l.components, func(o memberObserver) { o.forget(id) })
	}
}

// failQueued fails the requests that have not reached raft, after the loop has ended.
func (l *loop) failQueued() {
	l.proposer.failQueued(ErrClosed)
	rest := l.mail.close()
	for _, p := range rest.proposals {
		p.finish(ErrClosed)
	}
	l.reads.failAll(rest.reads)
}

// handleReady processes raft's Ready, dispatching messages to the appender, the applier and the peers. It never blocks.
func (l *loop) handleReady() {
	s := &l.state
	rd := s.rn.Ready()
	if !raft.IsEmptyHardState(rd.HardState) {
		// The commit index must be published before a message tells other nodes of it. Otherwise a lease read
		// on this node could miss a write that a client of a follower saw acknowledged.
		commit := rd.HardState.GetCommit()
		failpoint.CommitBefore.Hit()
		l.index.setCommitted(commit)
		failpoint.CommitAfter.Hit()
		if s.appending > 0 {
			l.mail.expectAppend() // the committed entries may be part of that append
		}
		l.proposer.committed(commit)
	}
	if n := len(rd.Entries); n > 0 {
		s.lastIndex = rd.Entries[n-1].GetIndex()
	}
	l.changes.locate(rd.Entries)
	if term := s.rn.BasicStatus().HardState.GetTerm(); rd.SoftState != nil || term != s.term {
		l.updateRole(rd.SoftState, term)
	}
	for _, rs := range rd.ReadStates {
		l.reads.finishRound(rs)
	}
	l.dispatch(rd.Messages)
}

// dispatch routes the messages in a Ready. A message that depends on a write is attached to it, and the appender sends
// it after the sync.
//
// Raft does this for responses but not for vote requests, and it lets a candidate win before its own vote is durable. A
// node could thus lead a term that is not on its disk, crash, win the same term again, and log different entries at the
// same index and term. Delaying the vote responses instead would not be enough: a vote granted for the candidate's
// in-memory log could arrive after a crash has shortened that log.
func (l *loop) dispatch(messages []*pb.Message) {
	var voteRequests []*pb.Message
	for _, m := range messages {
		switch {
		case m.GetType() == pb.MsgVote:
			if l.elections.mayRequest(m) {
				voteRequests = append(voteRequests, m)
			}
		case m.GetTo() == raft.LocalAppendThread: // it follows all messages to peers, and has the candidate's vote
			m.Responses = append(m.Responses, voteRequests...)
			l.submitAppend(m)
		case m.GetTo() == raft.LocalApplyThread:
			l.applier.submit(m)
		case !l.stepDown.suppresses(m):
			l.transfer.noteSent(m)
			l.outbox.submit(m)
		}
	}
}

func (l *loop) submitAppend(m *pb.Message) {
	if len(m.GetEntries()) > 0 {
		l.state.appending++
	}
	if m.GetSnapshot() != nil {
		pos := snapshotPosition(m)
		l.state.restored = pos.Index
		l.incoming.accept(pos)
	}
	l.appender.submit(m)
}

// updateRole records a change of role, leader or term.
func (l *loop) updateRole(soft *raft.SoftState, term uint64) {
	s := &l.state
	wasRole := s.role
	wasLead := s.lead
	wasTerm := s.term
	s.term = term
	if term != wasTerm {
		notify(l.components, termObserver.newTerm)
	}
	if soft != nil {
		s.role = soft.RaftState
		s.lead = soft.Lead
	}
	if s.isLeader() {
		l.tail.noteLed(term)
	}
	if wasRole == raft.StateLeader && !s.isLeader() {
		l.reads.steppedDown()
		l.proposer.dropForwarded()
	}
	if wasRole != s.role || wasLead != s.lead || wasTerm != term {
		l.reads.requeue()
	}
	if s.isLeader() && wasRole != raft.StateLeader {
		s.electedAt = l.time.now()
		l.retention.becameLeader()
		l.forks.becameLeader()
	}
	if wasTerm != term || wasLead != s.lead {
		l.clock.leaderChanged()
	}
	l.view.update(View{Role: roleName(s.role), Term: term, Leader: s.lead})
}
