package raftnode

import (
	"errors"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"redoubt/internal/cluster/gate"
	"redoubt/raftnode/transport"
)

// newAnnouncedGroup returns node 1 of a group whose membership has the incarnations 11, 12 and 13, and is then altered.
func newAnnouncedGroup(t *testing.T, alter ...func(*membership)) *steppedGroup {
	s := newSteppedGroup(t)
	ms := membership{ClusterID: 7, LastID: 3, Version: VersionMax, Members: []Member{
		{ID: 1, RaftAddr: "a:1", Incarnation: 11}, {ID: 2, RaftAddr: "b:1", Incarnation: 12},
		{ID: 3, RaftAddr: "c:1", Incarnation: 13}}}
	for _, f := range alter {
		f(&ms)
	}
	s.peers.setMembers(ms)
	return s
}

// listedHello returns the hello of a peer whose membership at an index has both the peer and node 1.
func listedHello(from, incarnation, index uint64) transport.Hello {
	return transport.Hello{
		Version:     VersionMax,
		VersionMin:  VersionMin,
		ClusterID:   7,
		From:        from,
		To:          1,
		Incarnation: incarnation,
		Listed:      index,
		Knows:       11,
	}
}

func (s *steppedGroup) mustAdmit(h transport.Hello) transport.Hello {
	s.t.Helper()
	if err := s.Admit(h); err != nil {
		s.t.Fatal(err)
	}
	return h
}

// arrive puts a message of the sender of a hello into the mailbox.
func (s *steppedGroup) arrive(h transport.Hello, kind pb.MessageType, term, index uint64) (streamLasts bool) {
	return s.Receive(h,
		raftFrame(&pb.Message{Type: &kind, From: &h.From, To: &h.To, Term: &term, LogTerm: &term, Index: &index}))
}

func isRefusal(err error) bool { return errors.As(err, new(*transport.RefusedError)) }

func TestElectionsWaitForAdmission(t *testing.T) {
	for name, c := range map[string]struct {
		listed            uint64
		joined, stateless bool
		takesPart         bool
	}{
		"admitted":                        {listed: 11, joined: true, takesPart: true},
		"a founder that is not announced": {takesPart: true},
		"a joiner that is not announced":  {joined: true},
		"before its replacement":          {listed: 10},
		"before its first snapshot":       {listed: 11, joined: true, stateless: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newAnnouncedGroup(t, func(ms *membership) { ms.Members[0].Incarnation = c.listed })
			s.loop.elections.joined = c.joined
			if c.stateless {
				s.index.setApplied(0)
			}
			sent := watchFrames(s)
			s.ticks(25)
			s.arrive(listedHello(3, 13, 1), pb.MsgVote, 5, 9)
			s.run()
			s.arrive(listedHello(3, 13, 1), pb.MsgTimeoutNow, 5, 0)
			s.run()
			for _, kind := range []pb.MessageType{pb.MsgPreVote, pb.MsgVoteResp, pb.MsgVote} {
				if (sent.count[kind] > 0) != c.takesPart {
					t.Errorf("the node has sent %v %d times", kind, sent.count[kind])
				}
			}
		})
	}
}

func TestAdmittedLearnerVotes(t *testing.T) {
	s := newAnnouncedGroup(t, func(ms *membership) { ms.Members[0].Learner = true })
	s.loop.state.rn.ApplyConfChange(&pb.ConfChange{Type: pb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(1))})
	s.arrive(listedHello(3, 13, 1), pb.MsgVote, 5, 9)
	s.run()
	if hard, _, _ := s.cfg.Log.InitialState(); hard.GetVote() != 3 {
		t.Errorf("the hard state is %v", hard)
	}
}

func TestSoleFounderYieldsToItsPast(t *testing.T) {
	s := newAnnouncedGroup(t, func(ms *membership) { ms.Members, ms.LastID = []Member{{ID: 1}}, 1 })
	s.arrive(s.mustAdmit(listedHello(2, 12, 50)), pb.MsgHeartbeat, 5, 0)
	s.run()
	s.ticks(25)
	if v := s.View(); v.Role != roleFollower {
		t.Errorf("the view is %+v", v)
	}
}

// TestSuccessorLeadsButDoesNotCount: the vote of a new incarnation must not pass for that of the former one, which may
// have voted in the same term, or acknowledged entries that the new one lacks.
func TestSuccessorLeadsButDoesNotCount(t *testing.T) {
	s := newAnnouncedGroup(t)
	former := s.mustAdmit(listedHello(3, 13, 1))
	successor := s.mustAdmit(listedHello(3, 23, 50))
	s.ticks(25)
	s.arrive(listedHello(2, 12, 1), pb.MsgPreVoteResp, 2, 0)
	s.run()
	s.arrive(successor, pb.MsgVoteResp, 2, 0)
	s.run()
	if v := s.View(); v.Role != roleCandidate || v.Term != 2 {
		t.Fatalf("after the vote of the successor: %+v", v)
	}
	s.arrive(successor, pb.MsgHeartbeat, 5, 0)
	s.run()
	if v := s.View(); v.Leader != 3 {
		t.Errorf("after the heartbeat of the successor: %+v", v)
	}
	if s.arrive(former, pb.MsgHeartbeat, 6, 0) || !isRefusal(s.Admit(former)) {
		t.Error("the former incarnation returns")
	}
}

func TestSuccessorNeedsProof(t *testing.T) {
	s := newAnnouncedGroup(t)
	twin := listedHello(3, 23, 50)
	twin.Knows = 21
	for name, h := range map[string]transport.Hello{
		"of a twin cluster": twin, "new": listedHello(3, 23, 0), "former": listedHello(3, 23, 1),
	} {
		if err := s.Admit(h); !isRefusal(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A cluster at any version admits the last release, and no older one.
func TestPeersNeedTheLastRelease(t *testing.T) {
	for version, admits := range map[uint32]bool{gate.First: false, gate.Released - 1: false, gate.Released: true} {
		s := newAnnouncedGroup(t, func(ms *membership) { ms.Version = gate.First })
		h := listedHello(3, 13, 1)
		h.VersionMin = gate.First
		h.Version = version
		if err := s.Admit(h); (err == nil) != admits {
			t.Errorf("a build of version %d: %v", version, err)
		}
	}
}

func TestLeaderKeepsIncarnationsApart(t *testing.T) {
	s := newAnnouncedGroup(t)
	s.elect()
	former := s.mustAdmit(listedHello(3, 13, 1))
	acknowledge := func() { s.arrive(former, pb.MsgAppResp, s.loop.state.term, s.lastIndex()) }
	if err := s.Admit(listedHello(2, 22, 50)); err == nil || isRefusal(err) {
		t.Errorf("the answer to the successor of a follower with acknowledged entries is %v", err)
	}
	change := Change{Op: OpReplace, Member: Member{ID: 3, Incarnation: 23}}
	cc, err := change.conf()
	if err != nil {
		t.Fatal(err)
	}
	acknowledge()
	s.loop.applyChange(appliedChange{change, 5, cc})
	acknowledge() // the applier has yet to publish the members
	s.run()
	if match := s.loop.matchOf(3, 0); match != 0 {
		t.Errorf("the new incarnation is credited with the entries up to %d", match)
	}
}

// appendReplacement returns a message of node 2 with a committed replacement of node 3.
func appendReplacement(t *testing.T, after Position, term uint64) *pb.Message {
	cc, err := Change{Op: OpReplace, Member: Member{ID: 3, Incarnation: 23}}.conf()
	if err != nil {
		t.Fatal(err)
	}
	data, err := proto.Marshal(cc)
	if err != nil {
		t.Fatal(err)
	}
	index := after.Index + 1
	return &pb.Message{
		Type:    pb.MsgApp.Enum(),
		From:    new(uint64(2)),
		To:      new(uint64(1)),
		Term:    &term,
		Index:   &after.Index,
		LogTerm: &after.Term,
		Commit:  &index,
		Entries: []*pb.Entry{{Type: pb.EntryConfChange.Enum(), Term: &term, Index: &index, Data: data}},
	}
}

func TestReplayingNodeRefusesNobody(t *testing.T) {
	s := newAnnouncedGroup(t)
	s.receive(2, raftFrame(appendReplacement(t, Position{Index: 1, Term: 1}, 2)))
	s.steps.Loop()
	s.steps.Append()
	if err := s.Admit(listedHello(3, 23, 0)); err == nil || isRefusal(err) {
		t.Errorf("during the replay: %v", err)
	}
	s.run()
	s.mustAdmit(listedHello(3, 23, 0))
	refusal, _ := errors.AsType[*transport.RefusedError](s.Admit(listedHello(3, 13, 1)))
	if refusal == nil || refusal.By != 11 || refusal.Index != 2 || !refusal.Former {
		t.Errorf("the refusal of the former incarnation is %#v", refusal)
	}
}

func TestUncommittedAdmissionMakesPeerWait(t *testing.T) {
	s := newAnnouncedGroup(t)
	m := appendReplacement(t, Position{Index: 1, Term: 1}, 2)
	m.Commit = m.Index
	s.receive(2, raftFrame(m))
	s.run()
	if err := s.Admit(listedHello(3, 23, 0)); err == nil || isRefusal(err) {
		t.Errorf("the new incarnation gets %v", err)
	}
	if err := s.Admit(listedHello(3, 33, 0)); !isRefusal(err) {
		t.Errorf("an unrelated incarnation gets %v", err)
	}
}

func TestTermOfSnapshotStays(t *testing.T) {
	s := newSteppedGroup(t)
	s.follow()
	pos, term := Position{Index: 9, Term: 2}, s.loop.state.term+1
	s.incoming.dir.offer(pos)
	s.appender.restore = func(string, Position) error { return nil }
	ok := s.appender.appendAll([]*pb.Message{
		{Term: &term, Commit: &pos.Index, Snapshot: &pb.Snapshot{
			Metadata: &pb.SnapshotMetadata{Index: &pos.Index, Term: &pos.Term},
		}},
		{Entries: appendReplacement(t, pos, term).Entries}})
	if hard, _, _ := s.cfg.Log.InitialState(); !ok || hard.GetTerm() != term {
		t.Errorf("the hard state is %v, want term %d; error: %v", hard, term, s.Err())
	}
}

func TestRefusalsOfAMember(t *testing.T) {
	type refusals map[uint64]transport.RefusedError
	for name, c := range map[string]struct {
		by            refusals
		atOnce, later bool
	}{
		"all peers are behind":           {by: refusals{2: {By: 12, Index: 19}, 3: {By: 13, Index: 5}}},
		"a twin cluster":                 {by: refusals{3: {By: 99, Index: 50}}},
		"a peer is ahead":                {by: refusals{2: {By: 12, Index: 21}}, atOnce: true, later: true},
		"a new peer remembers it":        {by: refusals{2: {By: 22, Index: 21, Former: true}}, atOnce: true, later: true},
		"all peers refuse without proof": {by: refusals{2: {}, 3: {}}, later: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newAnnouncedGroup(t, func(ms *membership) { ms.index = 20 })
			for _, stops := range []bool{c.atOnce, c.later} {
				for id, refusal := range c.by {
					refusal.Code, refusal.Node = transport.RefusedIncarnation, 1
					s.Refused(id, &refusal)
				}
				err := s.Err()
				if (err != nil) != stops ||
					stops && (!errors.As(err, new(*ReplacedError)) || strings.Contains(err.Error(), "RAFT REPLACE")) {
					t.Fatalf("at %v the error is %v", s.now, err)
				}
				s.now += 2 * s.cfg.RequestTimeout
			}
		})
	}
}

func TestOnlyItsOwnClusterRemovesANode(t *testing.T) {
	for refusal, removes := range map[transport.RefusedError]bool{
		{By: 13}: true, {By: 23, Former: true}: true, {By: 99}: false, {}: false,
	} {
		s := newAnnouncedGroup(t)
		refusal.Code, refusal.Node = transport.RefusedRemoved, 1
		s.Refused(3, &refusal)
		if s.cfg.Log.Removed() != removes || (s.Err() != nil) != removes {
			t.Errorf("after %#v: %v", refusal, s.Err())
		}
	}
}

func TestOwnHistoryIsNotAdmitted(t *testing.T) {
	leader := newAnnouncedGroup(t)
	leader.elect()
	stray := listedHello(3, 23, 40)
	stray.Knows, stray.Last = 0, 40
	if err := leader.Admit(stray); !isRefusal(err) {
		t.Fatal(err)
	}
	if why := leader.steps.Change(Change{Op: OpReplace, Member: Member{ID: 3, Incarnation: 23}}); !strings.Contains(why,
		"history") {
		t.Errorf("the leader answers %q", why)
	}
	// A leader that has not met the directory admits it, so the node itself has to notice.
	alone := newAnnouncedGroup(t, func(ms *membership) { ms.Members, ms.LastID = ms.Members[:1], 1 })
	if err := alone.Admit(listedHello(2, 12, 50)); err == nil || !errors.As(alone.Err(), new(*ReplacedError)) {
		t.Errorf("the node answers %v, and has the error %v", err, alone.Err())
	}
}

// A node begins with the members that a peer has told it, and its first snapshot may be from before they announced
// themselves.
func TestOlderSnapshotReplacesNobody(t *testing.T) {
	s := newAnnouncedGroup(t)
	announced := *s.peers.members()
	pos, _ := s.cfg.Machine.State() // this state has no incarnations
	if err := s.applier.restore("", pos); err != nil {
		t.Fatal(err)
	}
	s.peers.setMembers(announced)
	s.mustAdmit(listedHello(2, 12, 1))
	s.elect()
}

// A node admits an unknown id, which may be that of a new member, and then connects to the caller.
func TestCallerOfTwinClusterIsNotBelieved(t *testing.T) {
	for _, code := range []transport.RefusedCode{transport.RefusedIncarnation, transport.RefusedRemoved} {
		s := newAnnouncedGroup(t)
		twin := listedHello(4, 94, 50)
		twin.Knows = 91
		s.mustAdmit(twin)
		s.Refused(4, &transport.RefusedError{Code: code, Node: 1, By: 94, Index: 50})
		if err := s.Err(); err != nil {
			t.Error(err)
		}
	}
}

func TestLeaderYieldsOnlyToItsOwnCluster(t *testing.T) {
	for by, yields := range map[uint64]bool{0: true, 13: true, 93: false} {
		s := newAnnouncedGroup(t)
		s.elect()
		s.Refused(3, &transport.RefusedError{Code: transport.RefusedIncarnation, Node: 1, By: by})
		s.run()
		if to := s.loop.state.rn.BasicStatus().LeadTransferee; (to != 0) != yields {
			t.Errorf("after a refusal by incarnation %d, leadership goes to node %d", by, to)
		}
	}
}
