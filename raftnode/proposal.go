package raftnode

import (
	"bytes"
	"sync"
	"time"
)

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
	// Abandoned reports that the client no longer waits for the outcome, and so may send the same request again. A
	// proposal that is still queued is then not logged. It must not block. nil means that the client always waits.
	Abandoned func() bool
	// LargeResult says that the result may take much memory, however short the payload is. Only a few entries with such
	// proposals are applied before their proposers get the results.
	LargeResult bool
	// Calls is the number of commands in the payload; 0 means one. The leader sizes its entries by calls.
	Calls int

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
func (p *Proposal) Size() int { return len(p.Payload) + sizeOf(p.Rest) }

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

// ProposeAsync is Propose without waiting: it returns at once, and then is called once with the outcome. then
// must not block.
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

// pendingSet holds this node's proposals that may be in the log, ordered by sequence number. The goroutine
// that takes a proposal out owns it.
type pendingSet struct {
	mu    sync.Mutex
	first uint64      // sequence number of list[0]
	list  []*Proposal // nil for a proposal that was taken out, or is of another node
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

// take takes out the proposal that the log has in a term with this payload. It returns nil if that was taken out
// before. ok is false if it was never added.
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

// abort takes out all proposals and finishes them with ErrUncertain. It reports whether there were any.
func (s *pendingSet) abort() bool {
	all := s.takeAll(func(*Proposal) bool { return true })
	for _, p := range all {
		p.finish(ErrUncertain)
	}
	return len(all) > 0
}

// inspect calls f with the list of proposals, in which some are nil. No proposal is taken out, and so none is reused,
// until f returns.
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
