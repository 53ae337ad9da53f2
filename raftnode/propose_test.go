package raftnode

import (
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/internal/batching"
)

// proposeCalls submits proposals with the given numbers of calls.
func (s *steppedGroup) proposeCalls(calls ...int) {
	for _, n := range calls {
		s.ProposeAsync(&Proposal{Payload: []byte("x"), Calls: n}, func(error) {})
	}
}

// batchRecorder records the number of proposals in each call of Apply.
type batchRecorder struct {
	StateMachine
	batches []int
}

func (m *batchRecorder) Apply(entries []Entry) error {
	proposals := 0
	for _, e := range entries {
		proposals += len(e.Proposals)
	}
	m.batches = append(m.batches, proposals)
	return m.StateMachine.Apply(entries)
}

// A round is cut between proposals, reaches a follower in one message, and is answered entry by entry.
func TestRoundIsCutIntoEntries(t *testing.T) {
	full := entryCalls
	for _, c := range []struct{ calls, entries []int }{
		{[]int{0, 1, 2}, []int{3}},
		{[]int{10 * full}, []int{1}},
		{[]int{1, 10 * full, 1}, []int{2, 1}},
		{slices.Repeat([]int{full / 2}, 6), []int{2, 2, 2}},
		{slices.Repeat([]int{full}, 5*roundEntries), slices.Repeat([]int{5}, roundEntries)},
	} {
		s := newSteppedGroup(t)
		s.elect()
		s.acknowledge()
		machine := &batchRecorder{StateMachine: s.cfg.Machine}
		s.applier.machine = machine
		var messages []int
		s.peers.transport = heardBy{to: func(to uint64, frame []byte) {
			if m, ok := decodeRaft(frame[1:], 1, 2); ok && to == 2 && len(m.GetEntries()) > 0 {
				messages = append(messages, len(m.GetEntries()))
			}
		}}
		s.proposeCalls(c.calls...)
		s.run()
		s.acknowledge()
		if !slices.Equal(machine.batches, c.entries) || !slices.Equal(messages, []int{len(c.entries)}) {
			t.Errorf("calls %v: batches of %v proposals, and messages of %v entries", c.calls, machine.batches, messages)
		}
		if s.pending.len() > 0 {
			t.Errorf("calls %v: proposals are unanswered", c.calls)
		}
	}
}

// A leader stops proposing while its applier is behind, and goes on when the applier does, or hangs.
func TestRoundsWaitForApplier(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.acknowledge()
	for range 3 * roundEntries {
		s.proposeCalls(1)
		s.steps.Loop()
		s.steps.Append()
		s.mail.deliver(appendResponse(s.loop.state.term, s.lastIndex()))
		s.steps.Loop()
	}
	if unapplied := s.lastIndex() - s.index.applied(); unapplied != roundEntries+1 {
		t.Fatalf("%d entries are proposed but not applied", unapplied)
	}
	s.now += batching.WaitMax + s.cfg.TickInterval
	before := s.lastIndex()
	s.proposeCalls(entryCalls, entryCalls, entryCalls)
	for s.steps.Loop() || s.steps.Append() {
	}
	if added := s.lastIndex() - before; added != 1 {
		t.Fatalf("%d entries were proposed while the applier hangs, want one", added)
	}
	s.proposeCalls(entryCalls)
	s.steps.Loop()
	if !s.loop.proposer.hasQueued() {
		t.Fatal("the next round does not wait for the applier")
	}
	s.steps.Apply()
	s.steps.Loop()
	if s.loop.proposer.hasQueued() {
		t.Error("proposals wait for an idle applier")
	}
}

// The loop must get to its heartbeats while it works through a queue of large values, and must not drop any of them
// just because its client has left.
func TestLargeProposalsTakeTurns(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.acknowledge()
	const count = 4
	for range count {
		p := &Proposal{Payload: make([]byte, proposeMax), Abandoned: func() bool { return true }}
		s.ProposeAsync(p, func(error) {})
	}
	first := s.lastIndex()
	for want := uint64(1); want <= count; want++ {
		s.steps.Loop()
		s.steps.Append()
		if got := s.lastIndex() - first; got != want {
			t.Fatalf("%d entries after %d turns", got, want)
		}
		s.now += abandonedAfter / 2
	}
}

// appendResponse is the acknowledgement of node 2 for the entries up to index.
func appendResponse(term, index uint64) *pb.Message {
	return &pb.Message{Type: pb.MsgAppResp.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: &term, Index: &index}
}
