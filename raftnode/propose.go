package raftnode

import (
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
)

const (
	// entryMax limits the proposals in one entry, in bytes. A larger proposal gets an entry of its own.
	entryMax = 1 << 20
	// hardTimeoutFactor times the request timeout is the longest that a request waits, even while there is a
	// leader.
	hardTimeoutFactor = 6
	// forwardedLately is how long a follower counts as having clients after it has forwarded a proposal.
	forwardedLately = 50 * time.Millisecond
	// resendTicks is how long a follower waits for the acknowledgement of forwarded proposals, with a tick more for each
	// resendBytes of them: they must not be sent again while they are on their way.
	resendTicks = 6
	resendBytes = 1 << 20
	// abandonedAfter is how long a proposal waits before its proposer is asked whether it still wants it, if there was a
	// leader all the time.
	abandonedAfter = time.Second
)

// Proposal is something to be logged. It may be reused after Propose has returned, unless Propose returned
// ErrUncertain.
type Proposal struct {
	// Payload is logged as it is, with Rest behind it. Long parts are in Rest, so that they need not be copied.
	Payload []byte
	Rest    [][]byte
	// Context belongs to the proposer. This node's StateMachine finds it in Committed.Local.
	Context any
	// Client identifies the client that waits for the answer; 0 means none. Entries wait for clients that are
	// known to send their next request immediately: see batching.
	Client uint64
	// Abandoned says that nobody waits for the outcome any more: whoever did may propose the same again. A proposal that
	// had to wait for its place in the log is not logged then. It must not block. Nil: somebody always waits.
	Abandoned func() bool

	seq, term uint64        // identity in the log, once the proposal may be there
	since     time.Duration // when it was first queued
	err       error
	done      chan struct{}
	then      func(error) // receives the outcome instead of done: see ProposeAsync
	stats     *Stats      // counts the outcome
}

// NewProposal returns an empty proposal.
func NewProposal() *Proposal {
	return &Proposal{done: make(chan struct{}, 1)}
}

// Size returns how many bytes are logged.
func (p *Proposal) Size() int {
	size := len(p.Payload)
	for _, part := range p.Rest {
		size += len(part)
	}
	return size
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

// queuedProposal is a proposal of this node, or one that another node has forwarded.
type queuedProposal struct {
	local       *Proposal
	origin, seq uint64 // of a forwarded proposal
	payload     []byte
	rest        [][]byte
}

func (q *queuedProposal) size() int { return len(q.payload) + sizeOf(q.rest) }

func sizeOf(parts [][]byte) (n int) {
	for _, part := range parts {
		n += len(part)
	}
	return n
}

// pendingSet holds this node's proposals that may be in the log, ordered by sequence number. The goroutine
// that takes a proposal out owns it.
type pendingSet struct {
	mu    sync.Mutex
	first uint64      // sequence number of list[0]
	list  []*Proposal // nil: taken out, or of another node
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

func (s *pendingSet) take(seq uint64) *Proposal {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := seq - s.first
	if i >= uint64(len(s.list)) {
		return nil
	}
	p := s.list[i]
	s.list[i] = nil
	s.trim()
	return p
}

// takeAll takes out all proposals that match, ordered by sequence number.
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

func (s *pendingSet) trim() {
	for len(s.list) > 0 && s.list[0] == nil {
		s.list = s.list[1:]
		s.first++
	}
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

// ProposeAsync is Propose without waiting: it returns at once, and then is called once with the outcome. then
// must not block.
func (g *Group) ProposeAsync(p *Proposal, then func(error)) {
	p.then = then
	g.submit(p)
}

// submit hands a proposal to the loop. Every proposal is finished in the end: see failAll.
func (g *Group) submit(p *Proposal) {
	p.stats = &g.stats
	g.loop.batching.missing.Add(-1)
	if !g.mail.put(func(in *mail) { in.proposals = append(in.proposals, p) }) {
		p.finish(ErrClosed)
	}
}

// proposeQueued makes log entries of the queued proposals, as the leader. All proposals that arrive while an
// entry is being written go into the next one, so that one sync and one round of messages serve many
// proposals. It returns whether it has proposed an entry, or will soon.
func (g *Group) proposeQueued() bool {
	l := &g.loop
	if len(l.queue) > 0 && g.waitsForMore() {
		return true
	}
	if l.appending == 0 {
		g.dropAbandoned()
	}
	proposed := false
	for len(l.queue) > 0 && l.appending == 0 && g.proposeEntry() {
		proposed = true
	}
	if len(l.queue) == 0 {
		l.queue = nil
	}
	return proposed
}

// proposeEntry proposes one entry made from the front of the queue. It returns whether raft has accepted it.
func (g *Group) proposeEntry() bool {
	l := &g.loop
	size, n := batchHeadMax, 0
	for n < len(l.queue) && (n == 0 || size+l.queue[n].size()+proposalHeadMax <= entryMax) {
		size += l.queue[n].size() + proposalHeadMax
		n++
	}
	data := g.entryHead(slices.Grow(l.draft[:0], size))
	if l.draft = data; size > 2*entryMax {
		l.draft = nil
	}
	first := l.nextSeq
	l.batching.beginEntry()
	local := 0
	for i, it := range l.queue[:n] {
		origin, seq := it.origin, it.seq
		if it.local != nil {
			local++
			l.batching.addClient(it.local.Client)
			origin, seq = g.origin, first+uint64(i)
		}
		data = appendProposal(data, origin, seq, it.payload, it.rest...)
	}
	if n == 1 && size > 2*entryMax {
		// Raft copies the entry. The first copy serves if the proposal has to wait, and the memory of a follower's
		// frame is free already.
		it := &l.queue[0]
		it.payload, it.rest = data[len(data)-it.size():], nil
	}
	if l.rn.Propose(data) != nil {
		return false // leadership is being transferred: the queue waits until that has ended
	}
	// No part of the entry can be applied before the loop handles the next Ready, so the proposals are
	// registered in time.
	for i, it := range l.queue[:n] {
		if it.local != nil {
			it.local.seq, it.local.term = first+uint64(i), l.term
			g.pending.add(it.local)
		}
	}
	l.nextSeq += uint64(n)
	if l.proposedAt, l.lastCount = g.cfg.Clock(), local; local < n {
		l.forwardedAt = l.proposedAt
	}
	l.queue = l.queue[n:]
	return true
}

// dropForwarded forgets proposals of other nodes that were not proposed. Those nodes find out by themselves
// when they apply an entry of a later term.
func (g *Group) dropForwarded() {
	g.loop.queue = slices.DeleteFunc(g.loop.queue, func(it queuedProposal) bool { return it.local == nil })
}

// dropAbandoned fails the queued proposals that nobody waits for any more. Most proposals wait for a moment only, so it
// asks about those that have waited for a leader, or for long.
func (g *Group) dropAbandoned() {
	l, now := &g.loop, g.cfg.Clock()
	l.queue = slices.DeleteFunc(l.queue, func(it queuedProposal) bool {
		p := it.local
		if p == nil || p.Abandoned == nil || l.lead != raft.None && p.since >= l.ledSince && now-p.since < abandonedAfter ||
			!p.Abandoned() {
			return false
		}
		p.finish(ErrNoLeader)
		return true
	})
}

// resolve settles this node's proposals of earlier terms, after an entry of this term was applied here. Those
// that were in the log have been met; the others are not in it and never will be, and are proposed again.
func (g *Group) resolve(term uint64) {
	g.loop.resolved = term
	dead := g.pending.takeAll(func(p *Proposal) bool { return p.term < term })
	if len(dead) == 0 {
		return
	}
	queue := make([]queuedProposal, 0, len(dead)+len(g.loop.queue))
	for _, p := range dead {
		queue = append(queue, queuedProposal{local: p, payload: p.Payload, rest: p.Rest})
	}
	g.loop.queue = append(queue, g.loop.queue...)
}

// expire fails proposals that have waited too long.
func (g *Group) expire() {
	l := &g.loop
	g.dropAbandoned()
	l.queue = slices.DeleteFunc(l.queue, func(it queuedProposal) bool {
		if it.local == nil || !g.timedOut(it.local.since) {
			return false
		}
		it.local.finish(ErrNoLeader)
		return true
	})
	for _, p := range g.pending.takeAll(func(p *Proposal) bool { return g.timedOut(p.since) }) {
		p.finish(ErrUncertain)
	}
}

// timedOut says whether a request that has waited since then must fail.
func (g *Group) timedOut(since time.Duration) bool {
	waited := g.cfg.Clock() - since
	return waited > g.cfg.RequestTimeout && (!g.hasLeader() || g.loop.slow.hangs) ||
		waited > hardTimeoutFactor*g.cfg.RequestTimeout
}

// failAll fails everything that waits, after the group was closed or has failed. The loop has ended by then.
// The appender and the applier may still hang on a broken disk.
func (g *Group) failAll() {
	for _, it := range g.loop.queue {
		if it.local != nil {
			it.local.finish(ErrClosed)
		}
	}
	g.loop.queue = nil
	rest := g.mail.close()
	for _, p := range rest.proposals {
		p.finish(ErrClosed)
	}
	g.loop.reads.queue = append(g.loop.reads.queue, rest.reads...)
	g.failReads()
	g.waiting.end()
	g.awaitStop(g.cfg.RequestTimeout)
	for _, p := range g.pending.takeAll(func(*Proposal) bool { return true }) {
		g.broadcasts.unsure = true
		p.finish(ErrUncertain)
	}
}
