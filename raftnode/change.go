package raftnode

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"redoubt/internal/cluster/healing"
	"redoubt/raftnode/transport"
)

// Membership changes one node at a time, without joint consensus. When no other change is pending, the leader validates
// a change against its applied membership and logs it as a raft ConfChange, with the Change itself as the context. Once
// the entry commits, every node applies it in two places: to the membership stored in the state machine, atomically
// with the other effects of the batch, and to raft's configuration.

// Change changes the members. It returns the affected member once this node has applied the change.
//
// Errors: *RefusalError, ErrNoLeader and ErrClosed if it had no effect; ErrUncertain.
func (g *Group) Change(c Change, timeout time.Duration) (Member, error) {
	var m Member
	err := g.requests.commit(request{Change: &c}, timeout, func() (done bool) {
		m, done = g.peers.members().after(c)
		removed := (*RemovedError)(nil)
		return done || c.Op == OpRemove && c.Member.ID == g.cfg.NodeID && errors.As(g.Err(), &removed)
	})
	return m, err
}

// memberChanges validates and proposes membership changes on the leader, and passes applied changes to raft on every
// node. The loop owns it.
type memberChanges struct {
	shared
	state           *raftState
	admitProgram    func(from uint64, description []byte) error // may be nil
	transfer        func(to uint64) error
	isCorruptMember func(id uint64) bool
	isLeaving       func(id uint64) bool
	isCorrupt       func() bool // of this node
	isDisputed      func() bool // see stateCheck.isDisputed
	isHalted        func() bool
	timeOfDay       func() time.Time
	logMember       func(Member)
	isDependable    func(id uint64) bool
	proof           *syncProbe

	learners     learners
	replacements replacements
	reservation  healingReservation
	// proposed is the index of the last change that this leader has proposed in its term. It is unknownIndex until raft
	// has assigned the index: raft silently drops a change while another one is not applied.
	proposed  uint64
	requester requestID        // of that change
	unproven  *requestedChange // waits for a syncProbe
}

func (mc *memberChanges) wire(g *Group) {
	*mc = memberChanges{
		shared:          g.shared(),
		state:           &g.loop.state,
		admitProgram:    g.cfg.Program.Admit,
		transfer:        g.loop.transfer.start,
		isCorruptMember: g.check.isCorruptMember,
		isLeaving:       g.shutdownGuard.isLeaving,
		isCorrupt:       g.check.isCorrupt,
		isDisputed:      g.check.isDisputed,
		isHalted:        g.forks.isHalted,
		timeOfDay:       g.clock.timeOfDay,
		logMember:       g.loop.announcer.logMember,
		isDependable:    g.health.isDependable,
		proof:           &g.loop.proof,
		learners:        learners{shared: g.shared(), state: &g.loop.state, rounds: map[uint64]*catchUp{}},
		replacements:    replacements{state: &g.loop.state, time: &g.time, hasHistory: g.incarnations.hasHistory},
	}
}

type requestedChange struct {
	Change
	by      requestID
	expires time.Duration // unless the request is repeated
}

const unknownIndex = math.MaxUint64

const changeUnderWay = "another change of the members is under way"

func (mc *memberChanges) newTerm() {
	mc.proposed = 0
	mc.unproven = nil
	mc.learners.reset()
}

func (mc *memberChanges) forget(id uint64) { delete(mc.learners.rounds, id) }

// isPending reports whether this leader has proposed a change that is not applied yet.
func (mc *memberChanges) isPending() bool {
	return mc.proposed > mc.state.rn.BasicStatus().Applied
}

// locate finds the index of a proposed change among new log entries.
func (mc *memberChanges) locate(entries []*pb.Entry) {
	if mc.proposed != unknownIndex || len(entries) == 0 {
		return
	}
	mc.proposed = 0 // raft has dropped it, and the requesting node asks again
	for _, e := range entries {
		if e.GetType() == pb.EntryConfChange {
			mc.proposed = e.GetIndex()
		}
	}
}

// propose starts a change on the leader. The answer only reports rejection; the requester learns of success by applying
// the entry.
func (mc *memberChanges) propose(by requestID, c Change) answer {
	return mc.attempt(&requestedChange{c, by, mc.time.now() + mc.time.election()})
}

// resume continues a change that waits for acknowledgements, so that it need not wait for its request to be repeated.
func (mc *memberChanges) resume() {
	if r := mc.unproven; r != nil && mc.time.now() < r.expires && mc.state.isLeader() {
		mc.attempt(r)
	}
}

func (mc *memberChanges) attempt(r *requestedChange) answer {
	mc.unproven = nil
	c := r.Change
	ms := mc.peers.members()
	m, _ := ms.find(c.Member.ID)
	switch {
	case !mc.state.ownTermApplied(): // members of earlier terms may not be applied here yet
		return answer{Again: "the leader is new"}
	case mc.isPending() && mc.proposed <= mc.index.committed(): // other nodes may have applied it already
		return answer{Again: "the previous change is being applied"}
	case c.Op == OpPromote && m.Learner && !mc.learners.isMeasured(m.ID):
		return answer{Again: "the progress of the learner is not known yet"}
	case mc.isPending() && mc.requester == r.by:
		return answer{Wait: true}
	}
	c, done, err := mc.resolve(*ms, c)
	if err != nil {
		return refusedBy(err)
	}
	after, changes := ms.changed(c)
	switch {
	case done || !changes:
		return answer{Wait: true} // the requesting node sees the effect in its log
	case mc.isPending():
		return answer{Refused: changeUnderWay}
	}
	if c.Op == OpReplace && mc.replacements.mayRun(c.Member.ID) {
		return mc.replacements.awaitSilence(c.Member)
	}
	if err := mc.keepsQuorum(*ms, after, c); err != nil {
		return refusal(mc.state, err)
	}
	if m, _ := after.find(mc.peers.self); m.ID == 0 || m.Learner {
		if err := mc.transfer(0); err != nil {
			return answer{Refused: "this node leads and can't transfer leadership: " + err.Error()}
		}
		return answer{Again: "the leader transfers leadership first"}
	}
	// Before giving up a voter, check that the remaining ones can sync. resume continues when they acknowledge.
	if after.voters(everyMember) < ms.voters(everyMember) && !mc.proof.hasQuorum(after, mc.stays) {
		mc.unproven = r
		return answer{Wait: true}
	}
	c.Description = nil
	c.Claim = nil
	cc, err := c.conf()
	if err != nil {
		return answer{Refused: err.Error()}
	}
	if mc.state.rn.ProposeConfChange(cc) != nil {
		return answer{Again: "leadership is being handed over"}
	}
	mc.proposed = unknownIndex
	mc.requester = r.by
	return answer{Wait: true}
}

// resolve validates a change and fills in the fields that the leader chooses. done is set if there is nothing to do.
func (mc *memberChanges) resolve(ms membership, c Change) (_ Change, done bool, err error) {
	c.Healing = healing.Event{}
	if c.Claim != nil {
		return mc.resolveClaim(ms, c)
	}
	if c.Op == OpAdd {
		return mc.resolveAdd(ms, c)
	}
	m, ok := ms.find(c.Member.ID)
	switch {
	case c.Op == OpRemove && ms.removed(c.Member.ID): // the requesting node may have yet to apply that, and asks again
		return c, true, nil
	case !ok && ms.removed(c.Member.ID):
		return c, false, fmt.Errorf("node %d is not a member: ids up to %d were assigned before",
			c.Member.ID, ms.LastID)
	case !ok:
		return c, false, fmt.Errorf("node %d is not a member", c.Member.ID)
	case c.Op == OpReplace && c.Member.Incarnation == 0:
		return c, false, fmt.Errorf("the new incarnation is missing")
	case c.Op == OpReplace && c.Member.Incarnation == m.Incarnation:
		return c, true, nil
	case c.Op == OpReplace && m.ID == mc.peers.self:
		return c, false, fmt.Errorf("node %d leads: it did not lose its data", m.ID)
	case c.Op == OpReplace && mc.replacements.hasHistory(c.Member):
		return c, false,
			fmt.Errorf("incarnation %016x has a history of its own: move its directory aside, "+
				"and start node %d on an empty data directory", c.Member.Incarnation, m.ID)
	case c.Op == OpPromote && m.Learner && mc.isCorruptMember(m.ID):
		return c, false, fmt.Errorf("node %d is corrupt", m.ID)
	case c.Op == OpPromote && m.Learner && !mc.learners.caughtUp(m.ID):
		return c, false, fmt.Errorf("node %d lags behind: promote it when it has caught up", m.ID)
	}
	c.Member = Member{ID: c.Member.ID, Incarnation: c.Member.Incarnation}
	return c, false, nil
}

// resolveAdd is resolve for OpAdd.
func (mc *memberChanges) resolveAdd(ms membership, c Change) (_ Change, done bool, err error) {
	m := &c.Member
	m.Learner = true
	if !dialable(m.RaftAddr) {
		return c, false, fmt.Errorf("%q is not an address", m.RaftAddr)
	}
	if err := mc.checkBuild(ms, c); err != nil {
		return c, false, err
	}
	for _, o := range ms.Members {
		switch {
		case m.Incarnation != 0 && o.Incarnation == m.Incarnation:
			return c, true, nil // a repeated request
		case o.RaftAddr != m.RaftAddr:
		case o.Incarnation == 0 && m.Incarnation != 0 && m.ID == 0: // added by an operator before
			m.ID = o.ID
			mc.logMember(*m)
			return c, true, nil
		case o.Incarnation == 0 && m.Incarnation == 0 && (m.ID == 0 || m.ID == o.ID):
			return c, true, nil
		default:
			return c, false, fmt.Errorf(
				"node %d has the address %s: if it is gone for good, remove it first (RAFT REMOVE %d)",
				o.ID, m.RaftAddr, o.ID)
		}
	}
	if slices.Contains(ms.Gone, m.Incarnation) { // a late or repeated request to join
		return c, false, errors.New("this node was removed and can't join again with this data directory")
	}
	if m.ID == 0 {
		m.ID = ms.LastID + 1
	}
	if _, used := ms.find(m.ID); used {
		return c, false, fmt.Errorf("node id %d is in use", m.ID)
	}
	if m.ID <= ms.LastID {
		return c, false, fmt.Errorf("node id %d may have been in use before: ids up to %d are never assigned again",
			m.ID, ms.LastID)
	}
	if m.ID > IDMax {
		return c, false, fmt.Errorf("node id %d is too large: the largest is %d", m.ID, uint64(IDMax))
	}
	return c, false, nil
}

// checkBuild rejects a node whose build or program cannot run in this cluster.
func (mc *memberChanges) checkBuild(ms membership, c Change) error {
	if version := c.Member.Version; version != 0 && version < ms.version() {
		// A member that an operator adds has version 0.
		return &VersionError{ms.version(), version}
	}
	if mc.admitProgram == nil || len(c.Description) == 0 {
		return nil
	}
	return mc.admitProgram(c.Member.ID, c.Description)
}

// keepsQuorum rejects a change after which, as far as the leader knows, no majority of voters would be dependable.
func (mc *memberChanges) keepsQuorum(before, after membership, c Change) error {
	if c.Op == OpAdd {
		return nil // learners do not count for the majority
	}
	voters := after.voters(everyMember)
	if voters == 0 {
		return fmt.Errorf("node %d is the last voter", c.Member.ID)
	}
	if voters == before.voters(everyMember) {
		return nil
	}
	if active := after.voters(mc.stays); active <= voters/2 {
		i := slices.IndexFunc(after.Members, func(m Member) bool { return !m.Learner && !mc.stays(m) })
		return fmt.Errorf("only %d of the %d remaining voters would be active: no majority without node %d",
			active, voters, after.Members[i].ID)
	}
	return nil
}

// stays reports whether the new configuration can rely on a voter. It cannot if the voter is shutting down, because
// that shutdown was only judged safe for the old configuration.
func (mc *memberChanges) stays(m Member) bool { return mc.isDependable(m.ID) && !mc.isLeaving(m.ID) }

// tick measures the progress of all learners on the leader, and promotes those that have caught up and are marked for
// promotion.
func (mc *memberChanges) tick() {
	ms := mc.peers.members()
	if !mc.state.isLeader() {
		mc.learners.reset()
		if self, _ := ms.find(mc.peers.self); self.Learner {
			mc.learners.probeMembers()
		}
		return
	}
	if ms.voters(everyMember) == len(ms.Members) {
		return
	}
	progress := mc.state.rn.Status().Progress
	for _, m := range ms.Members {
		if !m.Learner {
			continue
		}
		mc.learners.measure(m.ID, progress[m.ID].Match)
		if m.Promote && m.Incarnation != 0 && mc.learners.caughtUp(m.ID) && !mc.isPending() {
			a := mc.propose(requestID{}, Change{Op: OpPromote, Member: m})
			mc.logger.Debug("learner has caught up", zap.Uint64("node", m.ID), zap.String("refused", a.Refused))
		}
	}
}

// apply passes an applied membership change to raft.
//
// Raft adopts a snapshot's configuration as soon as it receives the snapshot, while the applier may still be working on
// earlier entries. Changes among those entries must be skipped. Reapplying one could demote a member that has since
// been promoted, leaving raft with too small a quorum.
func (mc *memberChanges) apply(c appliedChange) {
	id := c.Member.ID
	if c.index > mc.state.restored {
		mc.state.rn.ApplyConfChange(c.conf)
		if c.Op == OpReplace {
			// Raft assumes that the progress of a member never shrinks. It would not send old entries again, and
			// would send commit indexes beyond the new, empty log. Removing and adding the member resets its
			// progress. The member is a learner by now, so no majority changes in between.
			mc.state.rn.ApplyConfChange(&pb.ConfChange{Type: pb.ConfChangeRemoveNode.Enum(), NodeId: new(id)})
			mc.state.rn.ApplyConfChange(c.conf)
		}
	}
	if c.isHealing() {
		mc.logger.Warn("a member heals with a new data directory", zap.Uint64("node", id),
			zap.String("cause", string(c.Healing.Cause)),
			zap.String("address", c.Member.RaftAddr), zap.Time("admitted", time.UnixMilli(c.Healing.At)))
	}
	mc.logger.Info("members changed", zap.String("change", string(c.Op)), zap.Uint64("node", id))
}

// learners measures on the leader whether each learner keeps up with the log. On a learner it makes sure that the node
// finds out about its own removal. The loop owns it.
type learners struct {
	shared
	state *raftState

	rounds   map[uint64]*catchUp
	probedAt time.Duration
}

// catchUp is one catch-up round. A learner has caught up if it reaches the index at which the round started within an
// election timeout. Promoting it then cannot delay commits for longer than an election would.
type catchUp struct {
	goal  uint64
	since time.Duration
	done  bool
}

func (ls *learners) reset()                    { clear(ls.rounds) }
func (ls *learners) isMeasured(id uint64) bool { return ls.rounds[id] != nil }

// caughtUp reports whether a learner keeps up with the log, on the leader.
func (ls *learners) caughtUp(id uint64) bool {
	r := ls.rounds[id]
	return r != nil && r.done && ls.state.isActive(id)
}

// measure continues the measurement of a learner whose log reaches match.
func (ls *learners) measure(id, match uint64) {
	now, last := ls.time.now(), lastIndex(ls.log)
	r := ls.rounds[id]
	if r == nil {
		r = &catchUp{goal: last, since: now}
		ls.rounds[id] = r
	}
	inTime := now-r.since <= ls.time.election()
	switch {
	case match >= r.goal:
		*r = catchUp{goal: last, since: now, done: inTime}
	case !inTime:
		r.done = false
	}
}

// probeMembers contacts all members if this learner hears from no leader. A learner never campaigns, so otherwise no
// node would notice it and tell it that it was removed.
func (ls *learners) probeMembers() {
	if now := ls.time.now(); !ls.state.hasLeader() && now-ls.probedAt > ls.time.election() {
		ls.probedAt = now
		ls.peers.sendAll(transport.Control, encodeJSON(frameRequest, request{Status: true}))
	}
}
