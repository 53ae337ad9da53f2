package raftnode

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/healing"
)

// healingLeader is node 1 as the leader of five voters and the learner 6. Member n begins with the incarnation 10+n.
// Admitted changes take effect at once.
type healingLeader struct {
	*steppedGroup
	ms membership
}

func newHealingLeader(t *testing.T) *healingLeader {
	l := &healingLeader{newSteppedGroup(t), membership{ClusterID: 7, LastID: 6, Version: gate.Healing}}
	l.elect()
	l.now += time.Minute
	for id := uint64(1); id <= 6; id++ {
		l.ms.Members = append(l.ms.Members, Member{
			ID:          id,
			RaftAddr:    fmt.Sprint("host:", id),
			Incarnation: 10 + id,
			Learner:     id == 6,
		})
		l.loop.state.heard[id] = l.now
	}
	return l
}

func healingOf(id, old, incarnation uint64) Change {
	return Change{Op: OpReplace, Member: Member{ID: id, Incarnation: incarnation, RaftAddr: fmt.Sprint("moved:", id)},
		Claim: &healing.Claim{Cluster: 7, Member: id, Old: old, Cause: healing.Lost}}
}

func (l *healingLeader) admits(c Change) {
	l.t.Helper()
	c, done, err := l.loop.changes.resolve(l.ms, c)
	if err != nil {
		l.t.Fatal(err)
	}
	if !done {
		l.ms, _ = l.ms.change(c)
	}
}

func (l *healingLeader) refuses(c Change, want healing.Reason) {
	l.t.Helper()
	_, _, err := l.loop.changes.resolve(l.ms, c)
	if err == nil || refusedBy(err).Reason != want {
		l.t.Errorf("got %v, want a refusal for the reason %q", err, want)
	}
}

func TestHealingNeedsHealthyMajorityOfOthers(t *testing.T) {
	l := newHealingLeader(t)
	c := healingOf(5, 15, 25)
	delete(l.loop.state.heard, 4)
	l.loop.check.corruptMembers[3] = true
	l.refuses(c, healing.NoMajority) // neither the member itself nor the learner counts
	l.loop.check.forget(3)
	l.admits(c)
	l.loop.check.setCorrupt("wrong hash")
	l.refuses(healingOf(5, 25, 35), healing.NoMajority)
}

func TestNewLeaderAdmitsNoHealing(t *testing.T) {
	l := newHealingLeader(t)
	l.loop.state.electedAt = l.now
	l.refuses(healingOf(5, 15, 25), healing.Unavailable)
}

func TestOneVoterHealsAtATime(t *testing.T) {
	for _, end := range []Op{OpPromote, OpDemote, OpRemove} {
		l := newHealingLeader(t)
		l.admits(healingOf(5, 15, 25))
		l.admits(healingOf(5, 25, 35)) // a member does not wait for itself
		l.refuses(healingOf(4, 14, 24), healing.Busy)
		l.ms, _ = l.ms.change(Change{Op: end, Member: Member{ID: 5}})
		l.admits(healingOf(4, 14, 24))
	}
}

func TestHealedMemberKeepsItsRole(t *testing.T) {
	l := newHealingLeader(t)
	for _, id := range []uint64{6, 5} {
		c := healingOf(id, 10+id, 20+id)
		c.Member.Promote = id == 6
		l.admits(c)
		want := Member{ID: id, RaftAddr: c.Member.RaftAddr, Incarnation: 20 + id, Learner: true, Promote: id == 5}
		if got, _ := l.ms.find(id); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestRepeatedAndLateClaimsAreHarmless(t *testing.T) {
	l := newHealingLeader(t)
	l.admits(healingOf(5, 15, 25))
	l.admits(healingOf(5, 15, 25))
	l.refuses(healingOf(5, 15, 26), healing.Outdated)
	l.admits(healingOf(5, 25, 35))
	l.refuses(healingOf(5, 15, 25), healing.Replaced)
	l.refuses(healingOf(5, 35, 25), healing.Replaced)
	l.refuses(healingOf(5, 35, 14), healing.Outdated)
	l.refuses(healingOf(9, 0, 29), healing.Outdated)
	l.refuses(healingOf(1, 11, 21), healing.Running)
	if total := l.ms.Ledger.Members[5].Total(); total != 2 {
		t.Errorf("%d healings are counted", total)
	}
}

func TestRemovalBindsOnlyClaims(t *testing.T) {
	l := newHealingLeader(t)
	l.admits(Change{Op: OpRemove, Member: Member{ID: 5}})
	node := Member{RaftAddr: "host:5", Incarnation: 25}
	l.refuses(healingOf(5, 15, 25), healing.Removed)
	l.refuses(Change{Op: OpAdd, Member: node, Claim: &healing.Claim{}}, healing.Removed)
	l.refuses(Change{Op: OpAdd, Member: Member{RaftAddr: "moved:5", Incarnation: 25}, Claim: &healing.Claim{Member: 5}},
		healing.Removed)
	l.admits(Change{Op: OpAdd, Member: node})
	if !l.ms.Ledger.IsZero() {
		t.Errorf("the ledger still has %+v", l.ms.Ledger)
	}
}

// The membership is hashed, so its bytes must be those that earlier releases compute.
func TestMembershipHasNoLedgerBeforeHealing(t *testing.T) {
	l := newHealingLeader(t)
	l.ms.Version, l.ms.Members = gate.Healing-1, l.ms.Members[:3]
	l.refuses(healingOf(2, 12, 22), healing.Unsupported)
	l.admits(Change{
		Op:      OpReplace,
		Member:  Member{ID: 2, Incarnation: 22, RaftAddr: "moved:2"},
		Healing: healing.Event{Cause: healing.Lost},
	})
	l.admits(Change{Op: OpRemove, Member: Member{ID: 3}})
	const want = `{"cluster_id":7,"members":[{"id":1,"raft_addr":"host:1","incarnation":11},` +
		`{"id":2,"raft_addr":"host:2","incarnation":22,"learner":true,"promote":true}],"last_id":6,"gone":[13],"version":3}`
	if got, _ := json.Marshal(l.ms); string(got) != want {
		t.Errorf("got %s", got)
	}
}

func TestCorruptMemberHealsOnceSilent(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	ms, _ := s.peers.members().with(Member{ID: 3, RaftAddr: "c:1", Incarnation: 13})
	ms.Version = gate.Healing
	s.peers.current.Store(&ms)
	s.now += time.Minute
	s.acknowledge()
	s.loop.check.corruptMembers[3], s.loop.state.heard[3] = true, s.now
	if a := s.loop.serve(3, request{CheckHealing: 3}); a.Again == "" {
		t.Errorf("before node 2 has synced a fresh entry: %+v", a)
	}
	s.run()
	s.acknowledge()
	if a := s.loop.serve(3, request{CheckHealing: 3}); a != (answer{}) {
		t.Errorf("the question of the running member: %+v", a)
	}
	if a := s.loop.serve(2, request{CheckHealing: 2}); a.Reason != healing.NoMajority {
		t.Errorf("the question of a needed member: %+v", a)
	}
	if a := s.loop.changes.propose(requestID{2, 1}, healingOf(3, 13, 23)); a.Wait {
		t.Fatal("a running member is replaced")
	}
	s.now += time.Minute
	s.acknowledge()
	s.loop.changes.propose(requestID{2, 1}, healingOf(3, 13, 23))
	s.run()
	s.acknowledge() // the proof
	s.acknowledge()
	if s.Ledger().Underway != 3 || s.loop.check.isCorruptMember(3) {
		t.Errorf("the ledger is %+v, and the corrupt members are %v",
			s.Ledger(), s.loop.check.corruptMembers)
	}
}

// The healed node would get a copy of the leader's state, and then confirm that state whether it is right or not.
func TestHealingDoesNotSettleDispute(t *testing.T) {
	l := newHealingLeader(t)
	check, c := l.loop.check, healingOf(3, 13, 23)
	compare := func(own, other uint64) {
		check.round = hashRound{2, map[uint64]uint64{1: own}}
		check.handleAnswer(2, 2, other, checkAnswer)
	}
	compare(7, 8)
	l.refuses(c, healing.NoMajority)
	check.endRound()
	l.refuses(c, healing.NoMajority)
	compare(7, 7)
	l.admits(c)
}
