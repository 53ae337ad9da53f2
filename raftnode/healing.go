package raftnode

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/healing"
)

// This file implements the cluster's side of self-healing: readmitting a member whose data directory was lost or
// damaged. The healing node's side belongs to its startup logic, outside this package.
//
// Such a member cannot just restart with an empty directory. It has forgotten its votes and the entries that it
// acknowledged, so it could vote twice in one term or help elect a leader that lacks committed writes. Each data
// directory therefore has a random incarnation, and peers only accept the one in the membership (admission.go).
// Changing it takes an OpReplace entry. A healing is an OpReplace that the node requests itself, by sending a claim.
// Since no operator has looked at the cluster, the leader enforces these invariants:
//
//   - The other voters form a healthy majority without the member, and their state is not in dispute.
//   - Only one voter heals at a time.
//   - A claim names the incarnation that it replaces, like a compare-and-swap. A stale claim is rejected, and repeating
//     a successful one changes nothing.
//   - A member that the leader still hears from is not replaced, and one that was removed does not return by itself.
//   - A member that heals too often is barred for a while, since its disk is probably failing.
//
// The steps are:
//
//  1. A member that is still running asks whether it may stop in order to heal (CheckHealing). The leader briefly
//     reserves the right to heal for it, and has the other voters sync a fresh entry to prove that their disks work.
//  2. The node, now with a new incarnation, sends its claim to a member. That member passes a read barrier and forwards
//     the claim to the leader (Claim).
//  3. The leader checks the claim (resolveClaim), waits until the old incarnation has been silent for an election
//     timeout (replacements), and proposes the change (memberChanges.attempt).
//  4. Every node applies the entry. The member becomes a learner with the new incarnation, raft's record of its
//     progress is reset, and late responses from the old incarnation are dropped (loop.applyChange).
//  5. The node catches up from a snapshot. If it was a voter, the leader then promotes it (memberChanges.tick), which
//     completes the healing.
//
// A rejected claim changes nothing, and its healing.Reason tells the node why. RAFT READMIT clears the record of a
// removal or of too many healings. If a node disappears after step 4, it blocks other healings until it returns or an
// operator removes it.
//
// Past healings, removals and the healing in progress are recorded in the ledger. It is part of the replicated
// membership, is written only by the applier, and survives a change of leader. The reservation and the silence timer
// belong to the leader's loop and are not replicated, so a new leader rejects healings for its first election timeout.

// CheckHealing asks the leader whether a member would be allowed to heal once it has stopped, and returns nil if so.
// The leader then briefly rejects the same request for other members: see healingReservation.
func (g *Group) CheckHealing(id uint64, timeout time.Duration) *healing.Refusal {
	if refused := g.peers.members().supportsHealing(); refused != nil {
		return refused
	}
	if id == 0 {
		return healing.Refuse(healing.Outdated, "node 0 is not a member")
	}
	a, err := g.requests.ask(request{CheckHealing: id}, timeout, nil)
	return claimRefusal(a, err)
}

// Claim asks the leader to admit a node at the node's own request, and returns the member once the change is applied
// locally. It is idempotent. For description, see Change.Description.
func (g *Group) Claim(
	claim healing.Claim, node Member, description []byte, timeout time.Duration,
) (Member, *healing.Refusal) {
	joinsAny := claim.Cluster == 0 && claim.Cause == ""
	if claim.Cluster != g.peers.clusterID && !joinsAny {
		return Member{}, healing.Refuse(healing.OtherCluster,
			"the node that was asked is of cluster %016x, not of cluster %016x",
			g.peers.clusterID, claim.Cluster)
	}
	if err := g.ReadBarrier(); err != nil { // neither an old membership nor a deposed leader may decide
		return Member{}, claimRefusal(answer{}, err)
	}
	c := Change{Op: OpAdd, Member: node, Description: description, Claim: &claim}
	if claim.Cause != "" {
		if refused := g.peers.members().supportsHealing(); refused != nil {
			return Member{}, refused
		}
		c.Op = OpReplace
		c.Member.ID = claim.Member
	}
	var admitted Member
	a, err := g.requests.ask(request{Change: &c}, timeout, func() (done bool) {
		admitted, done = g.peers.members().after(c)
		return done
	})
	return admitted, claimRefusal(a, err)
}

// claimRefusal converts the results of requests.ask.
func claimRefusal(a answer, err error) *healing.Refusal {
	if err == nil {
		return nil
	}
	return &healing.Refusal{Reason: cmp.Or(a.Reason, healing.Unavailable), Detail: err.Error()}
}

// refusedBy converts err into a rejection.
func refusedBy(err error) answer {
	a := answer{Refused: err.Error()}
	if refused, ok := errors.AsType[*healing.Refusal](err); ok {
		a.Reason = refused.Reason
	}
	return a
}

func (ms membership) supportsHealing() *healing.Refusal {
	if ms.version() >= gate.Healing {
		return nil
	}
	return healing.Refuse(healing.Unsupported, "healing needs cluster version %d, and the cluster is at version %d",
		gate.Healing, ms.version())
}

// resolveClaim is resolve for a change that comes with a claim.
func (mc *memberChanges) resolveClaim(ms membership, c Change) (_ Change, done bool, err error) {
	node, claim := c.Member, c.Claim
	if _, repeated := ms.after(c); repeated {
		return c, true, nil
	}
	// When healing, match on the ID alone: the member may have moved to a removed member's address.
	removal, removed := ms.Ledger.FindRemoval(claim.Member, node.RaftAddr)
	switch {
	case removed && (c.Op == OpAdd || ms.removed(node.ID)):
		return c, false, healing.Refuse(healing.Removed,
			"node %d was removed from the cluster: to let it join again, send RAFT READMIT %s",
			removal.ID, removal.RaftAddr)
	case slices.Contains(ms.Gone, node.Incarnation):
		return c, false, healing.Refuse(healing.Replaced, "incarnation %016x was removed or replaced, and can't return",
			node.Incarnation)
	case c.Op == OpAdd:
		return mc.resolveAdd(ms, c)
	}
	if err := ms.checkSuccessor(node, claim.Old); err != nil {
		return c, false, err
	}
	if node.ID == mc.peers.self {
		return c, false, healing.Refuse(healing.Running, "node %d leads: it did not lose its data", node.ID)
	}
	if err := mc.checkBuild(ms, c); err != nil {
		return c, false, err
	}
	if err := mc.checkHealing(ms, node.ID); err != nil {
		return c, false, err
	}
	c.Member = Member{ID: node.ID, Incarnation: node.Incarnation, RaftAddr: node.RaftAddr}
	c.Healing = healing.Event{Cause: claim.Cause, At: mc.timeOfDay().UnixMilli()}
	return c, false, nil
}

// checkSuccessor rejects a node that does not succeed the current incarnation of its member, or collides with another
// member.
func (ms membership) checkSuccessor(node Member, old uint64) error {
	if node.Incarnation == 0 || !dialable(node.RaftAddr) {
		return errors.New("the new incarnation or its address is missing")
	}
	for _, m := range ms.Members {
		switch {
		case m.ID == node.ID && m.Incarnation != old:
			return healing.Refuse(healing.Outdated, "node %d has the incarnation %016x, not %016x",
				m.ID, m.Incarnation, old)
		case m.ID != node.ID && m.RaftAddr == node.RaftAddr:
			return healing.Refuse(healing.Outdated, "node %d has the address %s", m.ID, m.RaftAddr)
		case m.ID != node.ID && m.Incarnation == node.Incarnation:
			return healing.Refuse(healing.Outdated, "node %d has the incarnation %016x", m.ID, m.Incarnation)
		}
	}
	return nil
}

// healingReservation records the member that was last allowed to stop for healing. Without it, two members could stop
// at once, each counting on the other. It lasts long enough for the leader to notice that the member has gone silent.
type healingReservation struct {
	member uint64
	until  time.Duration
}

// reservationElections is the length of a healingReservation, in election timeouts.
const reservationElections = 3

// serveCheckHealing serves CheckHealing, on the leader.
func (mc *memberChanges) serveCheckHealing(id uint64) answer {
	if mc.isPending() {
		return answer{Refused: changeUnderWay}
	}
	if err := mc.checkHealing(*mc.peers.members(), id); err != nil {
		return refusedBy(err)
	}
	now := mc.time.now()
	if mc.reservation.member != id && now < mc.reservation.until {
		return refusedBy(healing.Refuse(healing.Busy, "node %d is about to heal", mc.reservation.member))
	}
	mc.reservation = healingReservation{id, now + reservationElections*mc.time.election()}
	if !mc.proof.hasQuorum(*mc.peers.members(), mc.healthyExcept(id)) {
		return answer{Again: "the other voters have yet to sync a fresh entry"}
	}
	return answer{}
}

// healthyExcept returns a predicate that matches the healthy members other than id.
func (mc *memberChanges) healthyExcept(id uint64) func(Member) bool {
	return func(m Member) bool { return m.ID != id && mc.isDependable(m.ID) && !mc.isCorruptMember(m.ID) }
}

// checkHealing returns an error unless the cluster can safely discard a member's data now. It runs on the leader.
func (mc *memberChanges) checkHealing(ms membership, id uint64) error {
	if refused := ms.supportsHealing(); refused != nil {
		return refused
	}
	m, isMember := ms.find(id)
	history := ms.Ledger.Members[id]
	other := ms.Ledger.Underway
	voters := ms.voters(everyMember)
	healthy := ms.voters(mc.healthyExcept(id))
	switch {
	case mc.isHalted():
		return healing.Refuse(healing.Unavailable, "the cluster is halted: see redoubt status")
	case !mc.state.ownTermApplied() || mc.time.now()-mc.state.electedAt <= mc.time.election():
		return healing.Refuse(healing.Unavailable, "the leader is new, and does not know yet which members are healthy")
	case ms.removed(id):
		return healing.Refuse(healing.Removed, "node %d was removed from the cluster", id)
	case !isMember:
		return healing.Refuse(healing.Outdated, "node %d is not a member", id)
	case mc.timeOfDay().Before(history.BarredUntil()):
		return healing.Refuse(healing.Limit,
			"node %d has healed too often (%d times), and may not heal again before %s: "+
				"check its disk and its volume, then send RAFT READMIT %s", id, history.Total(),
			history.BarredUntil().UTC().Format(time.RFC3339), m.RaftAddr)
	case mc.isCorrupt(): // a corrupt leader neither compares states nor sends snapshots
		return healing.Refuse(healing.NoMajority, "the leader, node %d, is corrupt", mc.peers.self)
	case mc.isDisputed(): // a copy of the leader's state would outvote a state that may be the right one
		return healing.Refuse(healing.NoMajority,
			"the states of the members differ, and no majority shows which is right")
	case healthy <= voters/2:
		return healing.Refuse(healing.NoMajority,
			"without node %d, only %d of the %d voters are active and sound: no majority", id, healthy, voters)
	case other != 0 && other != id:
		return healing.Refuse(healing.Busy, "node %d is still healing: if it is gone for good, send RAFT REMOVE %d",
			other, other)
	}
	return nil
}

// replacements prevents the leader from replacing a member that is still running, which would needlessly discard its
// data. The loop owns it.
type replacements struct {
	state      *raftState
	time       *timing
	hasHistory func(Member) bool // see incarnations.hasHistory

	// On the leader: the member that is to be replaced, and when that was first requested.
	replacing      Member
	replacingSince time.Duration
}

// awaitSilence answers a request to replace a member that may still run, on the leader. It rejects the request if the
// member is heard from again.
func (c *replacements) awaitSilence(m Member) answer {
	now := c.time.now()
	if c.replacing != m || now-c.replacingSince > 2*c.time.election() {
		c.replacing = m
		c.replacingSince = now
	}
	if c.state.heard[m.ID] > c.replacingSince+c.time.election()/4 { // later than what was in progress
		c.replacing = Member{}
		return refusedBy(healing.Refuse(healing.Running, "node %d still runs with its data: stop it first", m.ID))
	}
	return answer{Again: "the member may still run"}
}

// mayRun reports whether a member may still be running. A new leader has not heard from every member yet.
func (c *replacements) mayRun(id uint64) bool {
	return c.state.isActive(id) || c.time.now()-c.state.electedAt <= c.time.election()
}

// Ledger returns the record of healings and removals, as of the last applied entry. The caller must not modify it.
func (g *Group) Ledger() healing.Ledger { return g.peers.members().Ledger }

// recorded returns a copy of the membership that records c, which has just taken effect. was is the member before the
// change.
func (ms membership) recorded(c Change, was Member) membership {
	if ms.version() < gate.Healing {
		return ms
	}
	switch c.Op {
	case OpAdd: // the leader has rejected claims for a removed address, so an operator wants this member
		ms.Ledger = ms.Ledger.WithoutRemovals(c.Member.RaftAddr)
	case OpRemove:
		ms.Ledger = ms.Ledger.WithRemoval(healing.Removal{ID: was.ID, RaftAddr: was.RaftAddr})
	case OpReplace:
		ms = ms.withGone(was.Incarnation)
	}
	if c.isHealing() {
		ms.Ledger = ms.Ledger.WithHealing(was.ID, c.Healing)
		ms.Ledger.Underway = was.ID
	}
	// Healing ends once the member is no longer awaiting promotion. A permanent learner, which no majority needs,
	// therefore never delays a voter's healing.
	if m, _ := ms.find(ms.Ledger.Underway); !m.Promote {
		ms.Ledger.Underway = 0
	}
	return ms
}

// Readmit lets the node at an address claim a place again, after it was removed or has healed too often. It reports
// whether there was a removal or a count to clear.
//
// Errors: those of ReadBarrier; ErrUncertain.
func (g *Group) Readmit(raftAddr string, timeout time.Duration) (bool, error) {
	if err := g.ReadBarrier(); err != nil {
		return false, err
	}
	ms := g.peers.members()
	var id uint64
	for _, m := range ms.Members {
		if m.RaftAddr == raftAddr {
			id = m.ID
		}
	}
	r := ms.Ledger.Readmission(id, raftAddr)
	done := func() bool {
		_, changes := g.Ledger().WithReadmission(r)
		return !changes
	}
	if done() {
		return false, nil
	}
	err := g.requests.commit(request{Readmission: &r}, timeout, done)
	return err == nil, err
}

// logReadmission serves Readmit, on the leader. The ledger is empty before gate.Healing, so no older build
// gets the entry.
func (mc *memberChanges) logReadmission(r healing.Readmission) answer {
	if _, changes := mc.peers.members().Ledger.WithReadmission(r); !changes {
		return answer{Again: "the ledger has no such record"}
	}
	return mc.state.proposeControl(encodeJSON(entryReadmission, r))
}

// withReadmission returns the membership after an entryReadmission, and whether that has changed.
func (ms membership) withReadmission(data []byte) (_ membership, changed bool, _ error) {
	var r healing.Readmission
	if err := json.Unmarshal(data[1:], &r); err != nil {
		return ms, false, fmt.Errorf("%w: readmission: %w", errEntry, err)
	}
	ms.Ledger, changed = ms.Ledger.WithReadmission(r)
	return ms, changed, nil
}
