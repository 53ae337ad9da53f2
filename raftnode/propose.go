package raftnode

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/cluster/load"
	"redoubt/internal/system/failpoint"
	"redoubt/raftnode/internal/batching"
	"redoubt/raftnode/transport"
)

const (
	// entryMax limits the proposals in one round, in bytes. A larger proposal gets a round of its own.
	entryMax = 1 << 20
	// proposeMax limits the bytes that the loop proposes before it turns to other work. It copies them twice, and sends
	// no heartbeats meanwhile.
	proposeMax = 4 * entryMax
	// entryCalls is the number of calls that amortizes an entry's fixed cost. A round of this size does not wait for
	// more, and a larger one is split into several entries.
	entryCalls = 250
	// enoughBytes is the size at which a round stops waiting for more proposals.
	enoughBytes = 256 << 10
	// roundEntries limits the entries in a round. A larger apply backlog delays the next round by up to a tick. Each
	// entry has its own cost budget and reads wait for all committed entries, so this limits read latency.
	roundEntries = 8
	// forwardedCallBytes is the assumed size of a call in a forwarded proposal, which does not state their number.
	forwardedCallBytes = 128
	// forwardedMax limits the bytes of forwarded proposals in the leader's queue.
	forwardedMax = 64 << 20
	// abandonedAfter is how long the queue stands still under one leader before Proposal.Abandoned is consulted.
	abandonedAfter = time.Second
)

// queuedProposal is a proposal of this node, or one that another node has forwarded.
type queuedProposal struct {
	local       *Proposal
	origin, seq uint64 // of a forwarded proposal
	payload     []byte
	rest        [][]byte
}

func (q *queuedProposal) size() int { return len(q.payload) + sizeOf(q.rest) }

func (q *queuedProposal) calls() int {
	if q.local != nil {
		return q.local.calls()
	}
	return max(1, q.size()/forwardedCallBytes)
}

// proposer turns queued proposals into log entries on the leader, and hands them to the forwarder on a follower.
//
// Committing anything costs a message to each follower and a WAL sync on each node, and for a small write these fixed
// costs dominate. The leader therefore commits proposals in rounds. A round is a group of proposals that enter raft in
// one message and so share those costs. Rounds are pipelined: the next one can start as soon as the leader's own append
// has finished, while earlier rounds are still being replicated or applied.
//
// Raft does not report what became of a proposal, and commands are not idempotent, so they cannot be retried blindly.
// Instead, each proposal is logged with an identity: its origin (the random run ID of the proposing process) and a
// sequence number. The proposing node recognizes that identity when it applies the entry. The invariants are:
//
//   - Each attempt is tagged with the term in which it leaves the queue, and enters the log in that term or not at all.
//   - A proposal is only resubmitted once it is known not to have committed, so it is applied at most once.
//   - Every local proposal is finished exactly once. It is held by the mailbox, the queue or the pendingSet, and
//     whoever removes it must finish it or pass it on.
//
// On the leader, a write takes these steps:
//
//  1. Group.Propose puts the proposal in the mailbox, and the loop moves it to the queue. Proposals forwarded by
//     followers join the same queue.
//  2. shouldWait holds the queue while an append is in progress, while the applier is backlogged, or while
//     batching.Policy expects more writers. A lone writer on an idle group does not wait.
//  3. proposeRound encodes up to entryMax bytes, stamps each entry with the log time and a random seed, and passes the
//     entries to raft. A large round is split into several entries so that its first clients get their replies early.
//     Local proposals move to the pendingSet.
//  4. loop.handleReady sends the entries to the followers and to the appender, so that all nodes sync in parallel.
//  5. When a majority has stored the entries, raft commits them. Under steady load the new commit index is piggybacked
//     on the next round (outbox.holdCommitNotice).
//  6. The applier takes the local proposals out of the pendingSet, applies the entries, publishes the applied index and
//     finishes the proposals.
//
// A change of leader leaves the pending proposals in doubt, but not for long. Terms never decrease along the log, and a
// new leader starts by committing an entry in its own term. Once this node has applied that entry, any older proposal
// that is still pending can never commit, and resolve puts it back at the front of the queue. The client only notices a
// delay.
//
// If a proposal times out, the error depends on where it is. A queued proposal is not in the log and fails with
// ErrNoLeader, which is safe to retry. A pending one may yet commit and fails with ErrUncertain, unless its result is
// irreplaceable: see Proposal.Awaited. Installing a snapshot fails all pending proposals with ErrUncertain, because the
// skipped entries may include them. While a proposal is awaited, the other nodes therefore keep the log for this one:
// see logRetention.
//
// The loop owns the proposer. The pendingSet is shared with the applier and has its own mutex.
type proposer struct {
	shared
	state       *raftState
	view        *roleView
	pending     *pendingSet
	forwarder   *forwarder
	forwards    *forwardReceiver
	entryHead   func(dst []byte) []byte // starts an entry with log time and a random seed
	timedOut    func(since time.Duration) bool
	lacksQuorum func() bool
	check       func(payload []byte) error // see Config.Check; may be nil

	queue     []queuedProposal // neither in the log nor on their way to the leader yet
	forwarded int              // about the memory that other nodes' proposals take in the queue
	movedAt   time.Duration    // when the last round left the queue
	nextSeq   uint64
	awaiting  bool   // the other nodes were last told that a pending proposal is awaited
	buffer    []byte // for the entries of the next round; raft copies them
	batching  batching.Policy
}

func (p *proposer) wire(g *Group) {
	*p = proposer{
		shared:      g.shared(),
		state:       &g.loop.state,
		view:        &g.view,
		pending:     &g.pending,
		forwarder:   &g.loop.forwarder,
		forwards:    newForwardReceiver(g.shared(), &g.loop.state),
		entryHead:   g.clock.entryHead,
		timedOut:    g.loop.timedOut,
		lacksQuorum: g.health.lacksQuorum,
		check:       g.cfg.Check,
		nextSeq:     1,
	}
}

func (p *proposer) enqueue(proposals []*Proposal, now time.Duration) {
	p.queue = slices.Grow(p.queue, len(proposals))
	for _, one := range proposals {
		one.since = now
		one.slow = false
		one.waitedForLeader = false
		p.queue = append(p.queue, queuedProposal{local: one, payload: one.Payload, rest: one.Rest})
	}
}

// proposeQueued proposes the queue on the leader, unless it is worth waiting for a larger round.
func (p *proposer) proposeQueued() {
	if len(p.queue) == 0 || p.shouldWait() {
		return
	}
	p.dropAbandoned()
	// Splitting a round only speeds up replies if the applier can start on it right away.
	entries := roundEntries - int(min(p.index.lag(0), roundEntries-1))
	for left := proposeMax; len(p.queue) > 0; entries = 1 {
		if left <= 0 {
			return // the rest follows when these rounds are appended
		}
		size, accepted := p.proposeRound(entries)
		if !accepted {
			return // leadership is being transferred: the queue waits until that has ended
		}
		left -= size
	}
	p.queue = nil
}

// shouldWait reports whether to delay the next round. Waiting is free while the leader's disk or applier is busy with
// earlier rounds. The wait for the applier is limited to about a tick, so that followers can still serve their clients
// if it hangs.
func (p *proposer) shouldWait() bool {
	now := p.time.now()
	switch {
	case p.state.appending > 0:
		return true
	case p.lacksQuorum() && p.state.lastIndex > p.index.committed(): // the log would grow with every retry of a client
		return true
	case p.index.lag(0) > roundEntries:
		return now < p.batching.Deadline()+p.time.tick
	case !p.batching.ShouldWait(len(p.queue), now):
		return false
	}
	n, size, calls := p.nextRound()
	return n == len(p.queue) && size < enoughBytes && calls < entryCalls
}

// nextRound returns how many of the queued proposals fit into a round, and their size and calls.
func (p *proposer) nextRound() (n, size, calls int) {
	for ; n < len(p.queue) && (n == 0 || size+p.queue[n].size()+proposalHeadMax <= entryMax); n++ {
		size += p.queue[n].size() + proposalHeadMax
		calls += p.queue[n].calls()
	}
	return n, size, calls
}

// entryLength returns the number of leading proposals needed to reach the given call count. A proposal is never split.
func entryLength(proposals []queuedProposal, calls int) (n int) {
	for ; n < len(proposals) && calls > 0; n++ {
		calls -= proposals[n].calls()
	}
	return n
}

// proposeRound proposes the front of the queue in one message, so that its entries share one sync on every node. It
// returns their size, and whether raft has accepted them.
func (p *proposer) proposeRound(entriesMax int) (size int, accepted bool) {
	n, size, calls := p.nextRound()
	round := p.queue[:n]
	entries := p.encode(round, size, calls, entriesMax)
	if size > 2*entryMax {
		// Raft copies the entry. Let the queued proposal refer to our copy in case it has to wait, so that the
		// frame in which a follower sent it can be freed now.
		round[0].payload = p.buffer[len(p.buffer)-round[0].size():]
		round[0].rest = nil
		p.buffer = nil
	}
	if p.state.rn.Step(&pb.Message{Type: pb.MsgProp.Enum(), From: &p.state.self, Entries: entries}) != nil {
		return size, false
	}
	// No entry can be applied before the loop handles the next Ready, so the proposals are registered in time.
	for _, it := range round {
		if it.local != nil {
			p.addPending(it.local)
		} else {
			p.forwarded -= it.size() + forwardedCallBytes
		}
		p.nextSeq++
	}
	p.movedAt = p.time.now()
	p.batching.Proposed(p.state.lastIndex, len(entries), n, p.movedAt)
	clear(round) // or the queue would retain their payloads
	p.queue = p.queue[n:]
	return size, true
}

// addPending gives a proposal that leaves the queue its identity in the log.
func (p *proposer) addPending(one *Proposal) {
	one.seq = p.nextSeq
	one.term = p.state.term
	if one.Awaited != nil && !p.awaiting {
		p.reportAwaiting(true)
	}
	p.pending.add(one)
}

func (p *proposer) reportAwaiting(awaiting bool) {
	p.awaiting = awaiting
	p.peers.sendAll(transport.Control, encodeNumbers(frameAwaiting, uint64(boolBit(awaiting))))
}

// encode divides a round of the given size and number of calls into entries with about equally many calls. They are
// valid until the next call.
func (p *proposer) encode(round []queuedProposal, size, calls, entriesMax int) []*pb.Entry {
	count := min(max(calls/entryCalls, 1), entriesMax)
	entries := make([]*pb.Entry, 0, count)
	data := slices.Grow(p.buffer[:0], size+count*batchHeadMax)
	for next := p.nextSeq; len(round) > 0; {
		start := len(data)
		n := entryLength(round, (calls+count-1)/count)
		data = p.entryHead(data)
		for _, it := range round[:n] {
			if it.local != nil {
				it.origin = p.peers.process.run
				it.seq = next
			}
			data = appendProposal(data, it.origin, it.seq, it.payload, it.rest...)
			next++
		}
		entries = append(entries, &pb.Entry{Data: data[start:]})
		round = round[n:]
	}
	p.buffer = data
	return entries
}

// mayDelayCommit reports whether a follower's commit notice can be piggybacked on the next round. It cannot if the
// follower has recently forwarded writes, because its clients are waiting for that commit.
func (p *proposer) mayDelayCommit(follower uint64) bool {
	return p.batching.ExpectsRound(p.time.now()) && !p.forwards.hasWriters(follower)
}

// waitLeft returns how long proposals and commit notices may still wait for the next round.
func (p *proposer) waitLeft() time.Duration { return p.batching.Deadline() - p.time.now() }

func (p *proposer) hasQueued() bool { return len(p.queue) > 0 }

// committed is called when the commit index has advanced.
func (p *proposer) committed(index uint64) { p.batching.Committed(index, len(p.queue)) }

// forwardQueued sends the queued proposals to the leader. They stay pending until this node applies them, or an
// entry of a later term.
func (p *proposer) forwardQueued() {
	p.dropAbandoned()
	if len(p.queue) == 0 {
		return
	}
	batch := make([]*Proposal, 0, len(p.queue))
	for _, it := range p.queue {
		one := it.local // a follower queues only its own proposals: see dropForwarded
		p.addPending(one)
		p.nextSeq++
		batch = append(batch, one)
	}
	p.queue = nil
	p.forwarder.forward(batch)
}

// receiveForward drops a frame unless the state machine can apply all of its proposals.
func (p *proposer) receiveForward(sender transport.Hello, body []byte) func() {
	from := sender.From
	f, ok := decodeForward(body)
	if !ok {
		return nil
	}
	for i := 0; p.check != nil && i < len(f.payloads); i++ {
		if err := p.check(f.payloads[i]); err != nil {
			p.logger.Error("forwarded proposals refused", zap.Uint64("from", from), zap.Error(err))
			return nil
		}
	}
	return func() { p.handleForward(from, f) }
}

// handleForward queues a follower's proposals, provided that this node is the leader for the frame's term.
func (p *proposer) handleForward(from uint64, f forward) {
	if !p.state.isLeader() || f.term != p.state.term {
		return // raft tells the follower of the new term
	}
	if p.forwarded >= forwardedMax {
		return // before the frame is counted as received, so that the follower repeats it
	}
	first, payloads := p.forwards.receive(from, f)
	p.forwarded += sizeOf(payloads) + len(payloads)*forwardedCallBytes
	for i, payload := range payloads {
		p.queue = append(p.queue, queuedProposal{origin: f.origin, seq: first + uint64(i), payload: payload})
	}
	failpoint.ForwardTaken.Hit()
}

// dropForwarded forgets the queued proposals of other nodes. Those nodes notice the loss when they apply an entry
// of a later term.
func (p *proposer) dropForwarded() {
	p.forwarded = 0
	p.queue = slices.DeleteFunc(p.queue, func(it queuedProposal) bool { return it.local == nil })
}

// dropAbandoned fails the queued proposals whose clients have left. Most proposals are queued for a moment only, so
// it checks only those that have waited for a leader, or in a queue that stands still.
func (p *proposer) dropAbandoned() {
	now := p.time.now()
	leaderSince := time.Duration(p.view.leaderKnownSince.Load())
	p.queue = slices.DeleteFunc(p.queue, func(it queuedProposal) bool {
		one := it.local
		if one == nil || one.Abandoned == nil {
			return false
		}
		hadLeader := p.state.lead != raft.None && one.since >= leaderSince
		one.waitedForLeader = !hadLeader && now-one.since >= p.time.election()/2 // a transfer takes less
		onTime := hadLeader && now-max(one.since, p.movedAt) < abandonedAfter
		if onTime || !one.Abandoned() {
			return false
		}
		one.finish(ErrNoLeader)
		return true
	})
}

// resolve requeues pending proposals from earlier terms, once an entry from term has been applied. Had they committed,
// they would have been applied by now.
func (p *proposer) resolve(term uint64) {
	lost := p.pending.takeAll(func(one *Proposal) bool { return one.term < term })
	if len(lost) == 0 {
		return
	}
	queue := make([]queuedProposal, 0, len(lost)+len(p.queue))
	for _, one := range lost {
		queue = append(queue, queuedProposal{local: one, payload: one.Payload, rest: one.Rest})
	}
	p.queue = append(queue, p.queue...)
}

// tick fails the proposals that have waited too long, and acknowledges forwarded ones.
func (p *proposer) tick() {
	p.dropAbandoned()
	p.queue = slices.DeleteFunc(p.queue, func(it queuedProposal) bool {
		if it.local == nil || !p.timedOut(it.local.since) {
			return false
		}
		it.local.finish(ErrNoLeader)
		return true
	})
	p.expirePending()
	p.forwards.tick()
}

// expirePending fails the pending proposals that have waited too long, except for those that are awaited.
func (p *proposer) expirePending() {
	now, awaiting := p.time.now(), false
	expired := p.pending.takeAll(func(one *Proposal) bool {
		if !one.slow && now-one.since >= load.AwaitedAfter && one.Abandoned != nil {
			one.slow = true
			one.Abandoned() // only a client that is seen to wait can give up, should the proposal be queued again
		}
		if p.timedOut(one.since) && (one.Awaited == nil || !one.Awaited()) {
			return true
		}
		awaiting = awaiting || one.Awaited != nil
		return false
	})
	for _, one := range expired {
		one.finish(ErrUncertain)
	}
	if awaiting || p.awaiting {
		p.reportAwaiting(awaiting)
	}
}

func (p *proposer) newTerm() {
	p.forwards.newTerm()
	p.batching = batching.Policy{}
}

// failAll fails the proposals of a halted node, including those that may be in the log.
func (p *proposer) failAll() {
	p.failQueued(ErrNoLeader)
	p.pending.abort()
}

// failQueued fails the proposals that are neither in the log nor on their way there.
func (p *proposer) failQueued(err error) {
	p.dropForwarded()
	for _, it := range p.queue {
		it.local.finish(err)
	}
	p.queue = nil
}

// Proposal is a payload to be logged. It may be reused after Propose has returned, unless Propose returned
// ErrUncertain.
type Proposal struct {
	// Payload is logged as it is, followed by Rest. Long parts are in Rest, so that they need not be copied.
	Payload []byte
	Rest    [][]byte
	// Context belongs to the proposer. This node's StateMachine finds it in Committed.Local.
	Context any
	// Client identifies the client that waits for the answer; 0 means none. The group does not use it.
	Client uint64
	// Abandoned reports that the proposal is no longer wanted. One that is still queued is then not logged. It must not
	// block, and may call WaitedForLeader. nil means that the proposal is always wanted.
	Abandoned func() bool
	// Awaited is set if the result cannot be obtained again, like an element that was removed. While it reports true, a
	// proposal that may be in the log does not time out. It must not block.
	Awaited func() bool
	// LargeResult indicates that the result may take much memory, however short the payload is. Only a few entries with
	// such proposals are applied before their proposers get the results.
	LargeResult bool
	// Calls is the number of commands in the payload; 0 means one. The leader sizes its entries by calls.
	Calls int

	seq, term uint64        // identity in the log, once the proposal may be there
	since     time.Duration // when it was first queued
	err       error
	done      chan struct{}
	then      func(error) // receives the outcome instead of done: see ProposeAsync
	stats     *Stats      // counts the outcome

	slow            bool // it has been pending after load.AwaitedAfter
	waitedForLeader bool
}

// NewProposal returns an empty proposal.
func NewProposal() *Proposal {
	return &Proposal{done: make(chan struct{}, 1)}
}

// Size returns how many bytes are logged.
func (p *Proposal) Size() int { return len(p.Payload) + sizeOf(p.Rest) }

// WaitedForLeader reports whether the proposal was held up by an election or an outage.
func (p *Proposal) WaitedForLeader() bool { return p.waitedForLeader }

func (p *Proposal) calls() int { return max(1, p.Calls) }

func sizeOf(parts [][]byte) (n int) {
	for _, part := range parts {
		n += len(part)
	}
	return n
}

func (p *Proposal) finish(err error) {
	p.stats.proposed(err)
	if then := p.then; then != nil {
		p.then = nil
		then(err) // it may reuse p
		return
	}
	p.err = err
	p.done <- struct{}{}
}

// Propose logs a proposal, through whichever node leads, and returns when this node's StateMachine has
// applied it. If there is no leader it waits for one.
//
// Errors: ErrNoLeader and ErrClosed if the proposal had no effect and never will; ErrUncertain.
func (g *Group) Propose(p *Proposal) error {
	g.submit(p)
	<-p.done
	return p.err
}

// ProposeAsync is Propose without waiting: it returns immediately, and then is called once with the outcome. then must
// not block.
func (g *Group) ProposeAsync(p *Proposal, then func(error)) {
	p.then = then
	g.submit(p)
}

// submit hands a proposal to the loop. Every proposal is finished eventually: see Group.end.
func (g *Group) submit(p *Proposal) {
	p.stats = &g.stats
	if !g.mail.put(func(in *mail) { in.proposals = append(in.proposals, p) }) {
		p.finish(ErrClosed)
	}
}

// pendingSet holds the local proposals that may be in the log, in sequence order. Removing a proposal transfers its
// ownership to the caller.
type pendingSet struct {
	mu    sync.Mutex
	first uint64      // sequence number of list[0]
	list  []*Proposal // nil for removed proposals and for other nodes' proposals
}

// add adds a proposal. Its sequence number must be higher than all before.
func (s *pendingSet) add(p *Proposal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.list) == 0 {
		s.first = p.seq
	}
	for s.first+uint64(len(s.list)) < p.seq {
		s.list = append(s.list, nil)
	}
	s.list = append(s.list, p)
}

// take removes and returns the proposal that was logged with the given sequence number, term and payload. It returns
// nil if the proposal was already removed. ok is false if this process never made it: see errRolledBack.
func (s *pendingSet) take(seq, term uint64, payload []byte) (p *Proposal, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := seq - s.first
	if i >= uint64(len(s.list)) {
		return nil, seq < s.first
	}
	p = s.list[i]
	if p != nil && (term < p.term || len(payload) != p.Size() || !bytes.HasPrefix(payload, p.Payload)) {
		return nil, false
	}
	s.list[i] = nil
	s.trim()
	return p, true
}

// takeAll removes and returns the matching proposals, in sequence order.
func (s *pendingSet) takeAll(match func(*Proposal) bool) []*Proposal {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []*Proposal
	for i, p := range s.list {
		if p != nil && match(p) {
			out = append(out, p)
			s.list[i] = nil
		}
	}
	s.trim()
	return out
}

// abort removes all proposals and finishes them with ErrUncertain. It reports whether there were any.
func (s *pendingSet) abort() bool {
	all := s.takeAll(func(*Proposal) bool { return true })
	for _, p := range all {
		p.finish(ErrUncertain)
	}
	return len(all) > 0
}

// inspect calls f with the pending list, which may contain nils. The lock is held throughout, so no proposal can be
// finished and reused while f runs.
func (s *pendingSet) inspect(f func(list []*Proposal)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.list)
}

func (s *pendingSet) len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.list)
}

func (s *pendingSet) trim() {
	for len(s.list) > 0 && s.list[0] == nil {
		s.list = s.list[1:]
		s.first++
	}
}
