package raftnode

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"redoubt/raftnode/transport"
)

// acknowledge acknowledges the leader's whole log in the name of node 2.
func (s *steppedGroup) acknowledge() {
	last := s.lastIndex()
	s.fromPeer(&pb.Message{
		Type:  pb.MsgAppResp.Enum(),
		From:  new(uint64(2)),
		Term:  new(s.loop.state.term),
		Index: new(last),
	})
	s.run()
}

// TestChangeUnderWay: a second change is refused until the first one is committed and applied. The node that
// asked for the first may repeat its request.
func TestChangeUnderWay(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.run()
	first := Change{Op: OpAdd, Member: Member{RaftAddr: "d:1"}}
	second := Change{Op: OpAdd, Member: Member{RaftAddr: "e:1"}}
	if a := s.loop.changes.propose(requestID{2, 1}, first); !a.Wait {
		t.Fatalf("the first change: %+v", a)
	}
	for range 2 { // before raft has assigned the index, and after
		if a := s.loop.changes.propose(requestID{3, 1}, second); !strings.Contains(a.Refused, "under way") {
			t.Errorf("the second change: %+v", a)
		}
		if a := s.loop.changes.propose(requestID{2, 1}, first); !a.Wait {
			t.Errorf("the first change again: %+v", a)
		}
		s.run()
	}
	s.acknowledge()
	if _, is := s.peers.members().find(4); !is {
		t.Fatal("the first change was not applied")
	}
	if a := s.loop.changes.propose(requestID{3, 1}, second); !a.Wait {
		t.Errorf("the second change after the first: %+v", a)
	}
	s.run()
	s.acknowledge()
	if m, _ := s.peers.members().find(5); m.RaftAddr != "e:1" || !m.Learner {
		t.Errorf("node 5 is %+v", m)
	}
}

// TestLeaseEndsWithMembers: a change of members ends the lease, and earlier rounds can't renew it.
func TestLeaseEndsWithMembers(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.run()
	s.lease.until.Store(int64(s.now + time.Hour))
	s.loop.reads.beginRound()
	old := s.loop.reads.round
	s.now += time.Millisecond
	s.loop.changes.propose(requestID{2, 1}, Change{Op: OpAdd, Member: Member{RaftAddr: "d:1"}})
	s.run()
	s.acknowledge()
	if _, ok := s.lease.readIndex(); ok {
		t.Error("the lease outlives a change of members")
	}
	if old.start >= s.lease.notBefore {
		t.Error("a round from before the change can renew the lease")
	}
}

// TestReadsOfTheLastMember: a read that waits for another member to confirm the leader completes when that
// member is removed.
func TestReadsOfTheLastMember(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.run()
	s.acknowledge()
	s.loop.changes.propose(requestID{1, 1}, Change{Op: OpRemove, Member: Member{ID: 3}})
	s.run()
	s.acknowledge() // the proof
	s.acknowledge()
	s.loop.changes.propose(requestID{1, 2}, Change{Op: OpRemove, Member: Member{ID: 2}})
	s.run()
	read := s.steps.Read()
	s.run()
	if done, _ := read.Finished(); done || s.loop.reads.round == nil {
		t.Fatal("the read does not wait for the other member")
	}
	s.acknowledge()
	if n := len(s.peers.members().Members); n != 1 {
		t.Fatalf("there are %d members", n)
	}
	if done, err := read.Finished(); !done || err != nil {
		t.Errorf("the read is done: %v, %v", done, err)
	}
}

// leaving is a Transport that notes whose streams it had to end.
type leaving struct {
	nowhere
	peers map[uint64]string
	left  []uint64
}

func (l *leaving) SetPeers(peers map[uint64]string) {
	for id, addr := range l.peers {
		if peers[id] != addr {
			l.left = append(l.left, id)
		}
	}
	l.peers = peers
}

// TestReplacedMemberIsLeft: the streams to a member end when it is replaced, although its address stays the same. The
// former process may be at their other end.
func TestReplacedMemberIsLeft(t *testing.T) {
	s := newSteppedGroup(t)
	streams := &leaving{}
	s.peers.transport = streams
	s.elect()
	ms, _ := s.peers.members().with(Member{ID: 3, RaftAddr: "c:1", Incarnation: 13})
	s.applier.setMembers(ms)
	s.now += time.Minute
	s.acknowledge() // node 2 is there, node 3 is not
	if a := s.loop.changes.propose(requestID{2, 1},
		Change{Op: OpReplace, Member: Member{ID: 3, Incarnation: 14}}); !a.Wait {
		t.Fatalf("%+v", a)
	}
	s.run()
	s.acknowledge() // the proof
	if len(streams.left) > 0 {
		t.Errorf("the streams to %v end before the change is committed", streams.left)
	}
	s.acknowledge()
	if !slices.Equal(streams.left, []uint64{3}) || streams.peers[3] != "c:1" {
		t.Errorf("the streams to %v have ended, the peers are %v", streams.left, streams.peers)
	}
}

// TestSnapshotBeforeOldChange: the loop finds a snapshot in its mail, and behind it an older change of members that was
// applied just now. Node 4 keeps the vote that it has in the snapshot.
func TestSnapshotBeforeOldChange(t *testing.T) {
	s := newSteppedGroup(t)
	change := Change{Op: OpAdd, Member: Member{ID: 4, Learner: true}}
	cc, err := change.conf()
	if err != nil {
		t.Fatal(err)
	}
	meta := &pb.SnapshotMetadata{
		Index:     new(uint64(9)),
		Term:      new(uint64(2)),
		ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3, 4}},
	}
	s.incoming.dir.offer(Position{Index: 9, Term: 2})
	s.mail.put(func(in *mail) {
		in.messages = append(in.messages, &pb.Message{Type: pb.MsgSnap.Enum(), From: new(uint64(2)), To: new(uint64(1)),
			Term: new(uint64(2)), Snapshot: &pb.Snapshot{Metadata: meta}})
		in.calls = append(in.calls, func() { s.loop.applyChange(appliedChange{change, 5, cc}) })
	})
	s.loop.handleMail()
	if voters, learners := s.steps.Counted(); len(voters) != 4 || len(learners) != 0 {
		t.Errorf("raft counts %v, and %v as learners", voters, learners)
	}
}

// TestMembershipChanges checks the membership after each kind of change.
func TestMembershipChanges(t *testing.T) {
	ms, err := decodeMembership([]byte(
		`{"cluster_id":7,"members":[{"id":1,"raft_addr":"a:1"},{"id":4,"raft_addr":"d:1"}]}`))
	if err != nil || ms.LastID != 4 {
		t.Fatalf("the membership of an older state: %+v, %v", ms, err)
	}
	for _, step := range []struct {
		change  Change
		changes bool
		want    string
	}{
		{Change{Op: OpAdd, Member: Member{ID: 3, RaftAddr: "c:1", Learner: true}}, false, ""},
		{Change{Op: OpAdd, Member: Member{ID: 5, RaftAddr: "e:1", Learner: true, Promote: true}}, true,
			`{"id":5,"raft_addr":"e:1","learner":true,"promote":true}`},
		{Change{Op: OpPromote, Member: Member{ID: 5}}, true, `{"id":5,"raft_addr":"e:1"}`},
		{Change{Op: OpPromote, Member: Member{ID: 5}}, false, `{"id":5,"raft_addr":"e:1"}`},
		{Change{Op: OpReplace, Member: Member{ID: 5, Incarnation: 9}}, true,
			`{"id":5,"raft_addr":"e:1","incarnation":9,"learner":true,"promote":true}`},
		{Change{Op: OpDemote, Member: Member{ID: 5}}, true,
			`{"id":5,"raft_addr":"e:1","incarnation":9,"learner":true}`},
		{Change{Op: OpReplace, Member: Member{ID: 5, Incarnation: 10}}, true,
			`{"id":5,"raft_addr":"e:1","incarnation":10,"learner":true}`},
		{Change{Op: OpRemove, Member: Member{ID: 5}}, true, ""},
		{Change{Op: OpRemove, Member: Member{ID: 5}}, false, ""},
		{Change{Op: OpAdd, Member: Member{ID: 5, RaftAddr: "e:1", Learner: true}}, false, ""},
		{Change{Op: OpDemote, Member: Member{ID: 4}}, true, `{"id":4,"raft_addr":"d:1","learner":true}`},
		{Change{Op: OpDemote, Member: Member{ID: 1}}, false, `{"id":1,"raft_addr":"a:1"}`},
		{Change{Op: OpRemove, Member: Member{ID: 1}}, false, `{"id":1,"raft_addr":"a:1"}`},
		{Change{Op: "other", Member: Member{ID: 4}}, false, `{"id":4,"raft_addr":"d:1","learner":true}`},
	} {
		before, _ := json.Marshal(ms)
		after, changes := ms.change(step.change)
		if unchanged, _ := json.Marshal(ms); string(unchanged) != string(before) {
			t.Errorf("%+v altered the membership it was applied to", step.change)
		}
		got := ""
		if m, is := after.find(step.change.Member.ID); is {
			data, _ := json.Marshal(m)
			got = string(data)
		}
		if changes != step.changes || got != step.want {
			t.Errorf("%+v: %v %s, want %v %s", step.change, changes, got, step.changes, step.want)
		}
		ms = after
	}
	if ms.LastID != 5 || !ms.removed(5) || ms.removed(1) || ms.removed(6) {
		t.Errorf("in the end: %+v", ms)
	}
}

// TestMalformedChange: entries are refused if raft can't apply the change, or if the part for raft differs
// from the part for the group.
func TestMalformedChange(t *testing.T) {
	good, err := Change{Op: OpPromote, Member: Member{ID: 2}}.conf()
	if err != nil {
		t.Fatal(err)
	}
	entry := func(alter func(*pb.ConfChange)) *pb.Message {
		cc := proto.Clone(good).(*pb.ConfChange)
		alter(cc)
		data, err := proto.Marshal(cc)
		if err != nil {
			t.Fatal(err)
		}
		return &pb.Message{
			Type:    pb.MsgApp.Enum(),
			From:    new(uint64(2)),
			Term:    new(uint64(3)),
			LogTerm: new(uint64(1)),
			Index:   new(uint64(1)),
			Entries: []*pb.Entry{
				{Type: pb.EntryConfChange.Enum(), Term: new(uint64(3)), Index: new(uint64(2)), Data: data},
			},
		}
	}
	if !wellFormed(entry(func(*pb.ConfChange) {})) {
		t.Fatal("a valid change is refused")
	}
	for i, alter := range []func(*pb.ConfChange){
		func(cc *pb.ConfChange) { cc.NodeId = new(uint64(3)) },
		func(cc *pb.ConfChange) { cc.Type = pb.ConfChangeRemoveNode.Enum() },
		func(cc *pb.ConfChange) { cc.Context = nil },
		func(cc *pb.ConfChange) { cc.Context = []byte(`{"op":"other","member":{"id":2}}`) },
		func(cc *pb.ConfChange) {
			cc.Context, cc.NodeId = []byte(`{"op":"promote","member":{"id":0}}`), new(uint64(0))
		},
	} {
		if wellFormed(entry(alter)) {
			t.Errorf("malformed change %d is accepted", i)
		}
	}
}

// TestCommitStaysWithChanges: a change of members is stored with a commit index that covers the change before
// it, although other advances of the commit index are not written.
func TestCommitStaysWithChanges(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.run()
	for i, addr := range []string{"d:1", "e:1"} {
		a := s.loop.changes.propose(requestID{2, uint64(i)}, Change{Op: OpAdd, Member: Member{RaftAddr: addr}})
		if !a.Wait {
			t.Fatalf("%+v", a)
		}
		before := s.index.committed()
		s.run()
		if stored, _, err := s.cfg.Log.InitialState(); err != nil {
			t.Fatal(err)
		} else if stored.GetTerm() == 0 || stored.GetCommit() < before {
			t.Errorf("the log has change %d, but not the commit index %d", i, before)
		}
		s.acknowledge()
	}
}

// TestRefusedByLaggard: a node that was replaced goes on while one peer does not know that yet, as long as another one
// has admitted it.
func TestRefusedByLaggard(t *testing.T) {
	s := newSteppedGroup(t)
	refuse := func() {
		s.Refused(3, &transport.RefusedError{Code: transport.RefusedIncarnation, Node: 1})
	}
	s.PeerUp(2)
	refuse()
	s.now += 2 * s.cfg.RequestTimeout
	refuse()
	if err := s.Err(); err != nil {
		t.Fatalf("the node stops although node 2 has admitted it: %v", err)
	}
	s.PeerDown(2, errors.New("for a test"))
	refuse()
	if wiped := (*WipedError)(nil); !errors.As(s.Err(), &wiped) {
		t.Errorf("without node 2 it stops with: %v", s.Err())
	}
}

// TestRefusedByName: only the node that a refusal names is refused. A node that refuses a peer goes on.
func TestRefusedByName(t *testing.T) {
	s := newSteppedGroup(t)
	for _, code := range []transport.RefusedCode{transport.RefusedRemoved, transport.RefusedIncarnation} {
		for _, peer := range []uint64{2, 3} {
			s.Refused(peer, &transport.RefusedError{Code: code, Node: peer})
		}
	}
	if err := s.Err(); err != nil {
		t.Fatalf("the node stops because it refuses others: %v", err)
	}
	s.Refused(2, &transport.RefusedError{Code: transport.RefusedRemoved, Node: 1})
	if removed := (*RemovedError)(nil); !errors.As(s.Err(), &removed) {
		t.Errorf("after its removal the node stops with: %v", s.Err())
	}
}
