// Package decide says what a node does at startup: resume, bootstrap a cluster, join one, replace a member, carry
// out a recovery, wait or refuse. Decide is a pure function. Package start gathers the Facts and acts on the
// Decision, and describes the protocol.
//
// Two rules hold for all inputs:
//
//   - No node bootstraps a cluster if its directory, a peer or an archive shows an earlier one.
//   - No node votes after forgetting its Raft state. Raft requires every server to remember its term, vote and log, so
//     a member that loses them can return only as a new server, which we call an incarnation. Only Resume keeps an
//     incarnation, and only Found and Recover let a new one vote without a committed admission.
//
// See docs/internals/design/healing.md#startup for the safety argument.
package decide

import (
	"slices"

	"redoubt/internal/cluster/history"
)

// NeedsAnswers reports whether Decide needs more facts than the directory and the settings. A healthy member needs
// none, because peers reject a stale directory in the handshake. Neither does a damaged one without SelfHeal: opening
// the directory reports the damage.
func NeedsAnswers(dir Directory, s Settings) bool {
	if dir.Requested || dir.Foreign || dir.Superseded {
		return true
	}
	switch dir.Condition {
	case Sound:
		return dir.Pending != 0
	case Suspect, Damaged, Abandoned:
		return s.SelfHeal
	}
	return true
}

// Decide returns the action for a node with the given facts.
func Decide(f Facts) Decision {
	switch {
	case f.Dir.Requested:
		return wait(DirRequested, nil)
	case f.Step != nil:
		return f.recover()
	case f.Dir.Foreign:
		return wait(IsCopy, nil)
	case f.Dir.Superseded, f.isReplacedInArchive():
		return f.recover()
	case !NeedsAnswers(f.Dir, f.Settings):
		return Decision{Action: Resume}
	}
	witness, rival := f.witnesses()
	if f.Dir.Condition == Abandoned && witness != nil { // its IDs mean nothing on the other branch
		f.Dir = Directory{Condition: Empty, Pending: f.Dir.Pending}
		f.Timeline = history.Timeline{}
	}
	hasLostWrites := witness != nil && history.Compare(f.Timeline, witness.View.Timeline).Holds
	admitted, isAdmitted := witness.member(func(m Member) bool { return m.Incarnation == f.Dir.Pending })
	switch {
	case f.Dir.Pending != 0 && isAdmitted:
		return takePlace(admitted, Committed, witness)
	case f.Dir.Condition == Sound, f.Dir.Condition == Suspect && hasLostWrites:
		return Decision{Action: Resume}
	case hasLostWrites:
		return wait(HasLostWrites, witness)
	case f.Dir.Condition == Restored:
		return f.resumeRestored()
	case f.Dir.Condition == Suspect &&
		(f.Overdue || witness == nil || rival != nil || !witness.View.Heals || f.lacksMajority(witness)):
		return Decision{Action: Resume} // the others may need its vote
	case rival != nil:
		return wait(TwoClusters, rival)
	case witness != nil:
		return f.enter(witness)
	}
	return f.withoutWitness()
}

// withoutWitness decides for a node that has no usable directory and has found no running member.
func (f Facts) withoutWitness() Decision {
	switch {
	case f.Dir.Condition != Empty && len(f.Peers) == 0:
		return f.refuseAlone(OnlyCopy)
	case f.Dir.Condition != Empty:
		return wait(NotEmpty, nil)
	case f.Settings.FounderID == 0:
		return f.joinUnseen()
	case f.Dir.Pending != 0 && len(f.Peers) == 0:
		return f.refuseAlone(HalfJoined)
	case f.Dir.Pending != 0: // the node has seen a cluster before
		return wait(NotEmpty, nil)
	}
	return f.bootstrap()
}

// refuseAlone refuses to start a node that knows no peers, once they have had time to dial it. That is the only way in
// which a sole initial member can find the nodes that have joined it.
func (f Facts) refuseAlone(why Reason) Decision {
	if !f.Overdue {
		return wait(Listening, nil)
	}
	return refuse(why, nil)
}

// lacksMajority reports whether the other members have no leader, and are too few to elect one.
func (f Facts) lacksMajority(witness *Peer) bool {
	running := 0
	for _, p := range f.Peers {
		if p.State == Running && !p.Seed { // seeds would count members twice
			running++
		}
	}
	return !witness.View.HasLeader && running <= len(witness.View.Members)/2
}

// enter decides for a node that has no usable directory and has found a running cluster.
func (f Facts) enter(witness *Peer) Decision {
	s, view := f.Settings, witness.View
	m, isMember := f.place(witness)
	isVacant := m.Incarnation == 0 && f.whoMet(m.ID) == nil && f.Dir.Condition == Empty
	switch {
	case f.Dir.ClusterID != 0 && f.Dir.ClusterID != witness.ClusterID:
		return refuse(OtherCluster, witness)
	case witness.Differs && s.FounderID != 0 && !s.SelfHeal:
		return refuse(NotListed, witness)
	case witness.Differs:
		return wait(PeerDiffers, witness)
	case s.FounderID == 0 && !s.SelfHeal: // the leader rejects an address that is already a member's
		return Decision{Action: Join, Peer: witness}
	case isMember && !isVacant && !s.SelfHeal:
		return takePlace(m, ByOperator, witness)
	case !view.HasLeader && !(isMember && s.BoundedWait):
		return wait(NoLeader, witness)
	case !isMember:
		return f.enterAsNonMember(witness)
	case f.Dir.Incarnation != 0 && m.Incarnation != 0 && f.Dir.Incarnation != m.Incarnation:
		return refuse(Stale, witness)
	case isVacant && s.FounderID == 0: // added by RAFT ADD
		return Decision{Action: Join, Peer: witness}
	case isVacant:
		return takePlace(m, Vacant, witness)
	case !view.Heals:
		return takePlace(m, ByOperator, witness)
	case f.Incumbent != "" && m.Addr != s.Addr:
		// The leader requires only one election timeout of silence, so a node with a misconfigured ID would replace a
		// healthy member the first time that member stalls or restarts.
		return Decision{Action: Wait, Reason: Occupied, Member: m}
	}
	return takePlace(m, ByLeader, witness)
}

// enterAsNonMember decides for a node that is not in the membership.
func (f Facts) enterAsNonMember(witness *Peer) Decision {
	s, view := f.Settings, witness.View
	wasFounder := s.FounderID != 0 && s.FounderID <= view.LastID
	mayBeReadmitted := s.SelfHeal && view.Heals
	_, isAwaited := witness.member(func(m Member) bool { return m.Addr == s.Addr && m.Incarnation == 0 })
	switch {
	case f.Dir.NodeID > view.LastID: // the witness is behind
		return wait(NoCluster, nil)
	case isAwaited && s.SelfHeal && !view.Bars: // removed, but added again with RAFT ADD
	case view.Bars, f.Dir.NodeID != 0, wasFounder && !mayBeReadmitted:
		return refuse(Removed, witness)
	case !s.SelfHeal && !s.HasSeeds:
		return refuse(NotListed, witness)
	}
	return Decision{Action: Join, Peer: witness}
}

// joinUnseen decides for a join-only node that has not seen a membership. A seed that does not answer inquiries may
// still accept a join request.
func (f Facts) joinUnseen() Decision {
	seed := f.find(func(p *Peer) bool { return p.State == Unclear && !f.Settings.SelfHeal })
	if seed == nil {
		return wait(NoCluster, f.find((*Peer).isSilent))
	}
	return Decision{Action: Join, Peer: seed}
}

// resumeRestored checks whether the other initial members were also restored. If they are all empty they could never
// elect this node, so it starts as the only voter.
func (f Facts) resumeRestored() Decision {
	used := f.find(func(p *Peer) bool { return p.FounderID != 0 && p.State != Blank && !p.isSilent() })
	silent := f.find(func(p *Peer) bool { return p.FounderID != 0 && p.isSilent() })
	if used == nil && silent != nil && !f.Overdue {
		return wait(NoAnswer, silent)
	}
	return Decision{Action: Resume, Alone: used == nil && silent == nil}
}

// witnesses returns the running member with the newest membership and, as rival, a running member of a different
// cluster. Either may be nil. A cluster whose successor has also answered is considered abandoned and is ignored.
func (f Facts) witnesses() (witness, rival *Peer) {
	for i := range f.Peers {
		p := &f.Peers[i]
		switch {
		case p.State != Running, f.isObsolete(p):
		case witness == nil:
			witness = p
		case p.ClusterID != witness.ClusterID:
			rival = p
		case p.View.Index > witness.View.Index, p.View.Index == witness.View.Index && p.View.HasLeader:
			witness = p
		}
	}
	return witness, rival
}

// place finds this node in the witness's membership. It matches by the directory's node ID if there is one, and
// otherwise by address and then by configured ID.
func (f Facts) place(witness *Peer) (Member, bool) {
	if f.Dir.NodeID != 0 {
		return witness.member(func(m Member) bool { return m.ID == f.Dir.NodeID })
	}
	if m, ok := witness.member(func(m Member) bool { return m.Addr == f.Settings.Addr }); ok {
		return m, true
	}
	return witness.member(func(m Member) bool { return m.ID == f.Settings.FounderID })
}

// whoMet returns a peer that may have received a vote or an acknowledgement from the given member, or nil. Peers from
// an abandoned cluster are ignored, because their IDs refer to different members.
func (f Facts) whoMet(id uint64) *Peer {
	witness, _ := f.witnesses()
	return f.find(func(p *Peer) bool {
		return slices.Contains(p.Met, id) && (witness == nil || p.ClusterID == witness.ClusterID)
	})
}

// find returns the first peer that matches, or nil.
func (f Facts) find(match func(*Peer) bool) *Peer {
	for i := range f.Peers {
		if match(&f.Peers[i]) {
			return &f.Peers[i]
		}
	}
	return nil
}

func (p *Peer) isSilent() bool { return p.State == Absent || p.State == Unclear }

// member returns the first member that matches. p may be nil.
func (p *Peer) member(match func(Member) bool) (Member, bool) {
	if p == nil {
		return Member{}, false
	}
	i := slices.IndexFunc(p.View.Members, match)
	if i < 0 {
		return Member{}, false
	}
	return p.View.Members[i], true
}

// bootstrap decides for an initial member that has an empty directory and has found no running member.
func (f Facts) bootstrap() Decision {
	if f.Settings.Learner {
		return refuse(LearnerAlone, nil)
	}
	if why, p := f.objection(); why != "" {
		return wait(why, p)
	}
	id := f.NewClusterID
	unborn := f.find(func(p *Peer) bool { return p.State == Bootstrapping })
	if unborn != nil {
		id = unborn.ClusterID
	}
	rival := f.find(func(p *Peer) bool { return p.ClusterID != 0 && p.ClusterID != id })
	lower := f.find(func(p *Peer) bool { return p.FounderID != 0 && p.FounderID < f.Settings.FounderID })
	switch {
	case rival != nil && unborn == nil:
		return refuse(NotListed, rival)
	case rival != nil:
		return wait(TwoClusters, rival)
	case !f.Settings.SelfHeal:
		return Decision{Action: Found, ClusterID: id}
	case unborn == nil && lower != nil:
		return wait(NotFirst, lower)
	case unborn == nil && !f.Listened:
		return wait(Listening, nil)
	case f.Announced != id:
		// If the first member loses its directory during bootstrap, it picks a new cluster ID. Every member therefore
		// announces the ID, then surveys the others, and only then stores it. Of two members with different IDs, at
		// least one sees the other.
		return Decision{Action: Wait, Reason: Announcing, ClusterID: id}
	}
	return Decision{Action: Found, ClusterID: id}
}

// objection returns a reason not to bootstrap, or "". That is either evidence of an earlier cluster, or an unknown that
// could be hiding one.
func (f Facts) objection() (Reason, *Peer) {
	if p := f.whoMet(f.Settings.FounderID); p != nil {
		return FounderLost, p
	}
	if p := f.find(func(p *Peer) bool { return p.State == HasData || p.State == Running }); p != nil {
		return PeerHasData, p
	}
	if f.Archive != ArchiveClean {
		return ArchiveObjects, nil
	}
	for i := range f.Peers {
		if why, p := f.objectionOf(&f.Peers[i]); why != "" {
			return why, p
		}
	}
	return "", nil
}

func (f Facts) objectionOf(p *Peer) (Reason, *Peer) {
	s := f.Settings
	isGiven := p.FounderID != 0 || p.Seed
	// Without SelfHeal, a node can leave unclear cases to the handshake with the other initial members, which
	// precedes its first vote.
	mustKnow := s.SelfHeal || f.find(func(o *Peer) bool { return o.FounderID != 0 && o.State != Absent }) == nil
	switch {
	case p.State == Absent && isGiven && s.SelfHeal, p.State == Unclear && mustKnow:
		return NoAnswer, p
	case p.State == Bootstrapping && p.Differs, p.State == Blank && p.FounderID != 0 && p.Differs:
		return PeerDiffers, p
	case p.State != Blank || p.FounderID == 0:
		return "", nil
	case f.whoMet(p.FounderID) != nil:
		return FounderLost, f.whoMet(p.FounderID)
	case p.Archive == ArchiveClean, p.Archive == ArchiveUnknown && !s.SelfHeal: // the first election waits for it
		return "", nil
	case p.Archive == ArchiveUnknown:
		return PeerArchiveUnknown, p
	}
	return PeerArchiveObjects, p
}
