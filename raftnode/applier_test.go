package raftnode

import (
	"errors"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// TestMergeApplies: messages in the applier's queue are merged up to a function, which must run after
// everything before it was applied.
func TestMergeApplies(t *testing.T) {
	message := func(indexes ...uint64) applyTask {
		m := &pb.Message{Entries: make([]*pb.Entry, 0, 8)} // spare capacity must not be written to
		for _, index := range indexes {
			m.Entries = append(m.Entries, &pb.Entry{Index: &index})
			m.Responses = append(m.Responses, &pb.Message{Index: &index})
		}
		return applyTask{message: m}
	}
	tasks := []applyTask{message(1, 2), message(3), message(4, 5), {run: func() {}}, message(6)}
	first, next := tasks[0].message, uint64(1)
	for _, want := range []struct{ tasks, entries int }{{3, 5}, {1, 1}} {
		n, entries, responses := mergeApplies(tasks)
		if n != want.tasks || len(entries) != want.entries || len(responses) != want.entries {
			t.Fatalf("%d tasks with %d entries and %d responses, want %v", n, len(entries), len(responses), want)
		}
		for i := range entries {
			if entries[i].GetIndex() != next || responses[i].GetIndex() != next {
				t.Fatalf("entry %d, response %d, want %d", entries[i].GetIndex(), responses[i].GetIndex(), next)
			}
			next++
		}
		tasks = tasks[min(n+1, len(tasks)):]
	}
	if first.Entries[:3][2] != nil {
		t.Fatal("the first message was modified")
	}
}

// metaRecorder records which entries come with the group's own data.
type metaRecorder struct {
	StateMachine
	members map[uint64]int // entry -> members from there on
	entries int
}

func (m *metaRecorder) Apply(entries []Entry) error {
	for _, e := range entries {
		if e.Meta != nil {
			ms, err := decodeMembership(e.Meta)
			if err != nil {
				return err
			}
			m.members[e.Index] = len(ms.Members)
		}
	}
	m.entries = len(entries)
	return m.StateMachine.Apply(entries)
}

// TestMembersWithTheirEntry: the members belong to the entry that changes them, although later entries are
// applied together with it. The state machine may store its state between the two.
func TestMembersWithTheirEntry(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.run()
	m := &metaRecorder{StateMachine: s.cfg.Machine, members: make(map[uint64]int)}
	s.applier.machine = m
	change := s.lastIndex() + 1
	if a := s.loop.changes.propose(requestID{2, 1}, Change{Op: OpAdd, Member: Member{RaftAddr: "d:1"}}); !a.Wait {
		t.Fatalf("%+v", a)
	}
	s.run()
	s.steps.Propose(NewProposal())
	s.run()
	s.acknowledge()
	if m.entries != 2 || len(m.members) != 1 || m.members[change] != 4 {
		t.Errorf("%d entries applied together, members by entry: %v; entry %d adds the fourth",
			m.entries, m.members, change)
	}
}

func TestLargeResultsEndBatch(t *testing.T) {
	const origin, count = 7, 10
	for large, want := range map[bool]int{false: count, true: largeResultsMax} {
		b := applyBatch{origin: origin, pending: &pendingSet{}}
		var entries []*pb.Entry
		for seq := range uint64(count) {
			b.pending.add(&Proposal{seq: seq, Payload: []byte("pop"), LargeResult: large})
			entries = append(entries, &pb.Entry{
				Data: appendProposal(entryHead(nil, 1, 0, 2), origin, seq, []byte("pop")),
			})
		}
		_, _, err := b.decode(entries, membership{})
		if err != nil || len(b.entries) != want || len(b.local) != want {
			t.Errorf("large results: %v: %d entries and %d proposals, want %d: %v",
				large, len(b.entries), len(b.local), want, err)
		}
	}
}

// A process that has returned to a snapshot of its memory finds proposals in the log that it has forgotten.
func TestForgottenProposalStopsNode(t *testing.T) {
	for name, c := range map[string]struct {
		laterSeq, earlierTerm uint64
		payload               string
		stops                 bool
	}{
		"the pending proposal": {payload: "new"},
		"another payload":      {payload: "old", stops: true},
		"a longer payload":     {payload: "newer", stops: true},
		"an unused number":     {payload: "new", laterSeq: 1, stops: true},
		"an earlier term":      {payload: "new", earlierTerm: 1, stops: true},
	} {
		s := newSteppedGroup(t)
		s.follow()
		p := NewProposal()
		p.Payload = []byte("new")
		s.steps.Propose(p)
		s.run()
		err := s.applier.apply([]*pb.Entry{{
			Index: new(s.lastIndex() + 1),
			Term:  new(p.term - c.earlierTerm),
			Data:  appendProposal(entryHead(nil, 1, 0, 2), s.peers.process.run, p.seq+c.laterSeq, []byte(c.payload)),
		}}, nil)
		acknowledged := len(p.done) > 0 && p.err == nil
		if errors.As(err, new(*CopyError)) != c.stops || acknowledged == c.stops {
			t.Errorf("%s: acknowledged: %v, error: %v", name, acknowledged, err)
		}
	}
}
