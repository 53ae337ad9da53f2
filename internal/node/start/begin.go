package start

// bootstrap decides for an empty founder to which no running member has answered.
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
	case !f.Settings.Strict():
		return Decision{Action: Found, ClusterID: id}
	case unborn == nil && lower != nil:
		return wait(NotFirst, lower)
	case unborn == nil && !f.Listened:
		return wait(Listening, nil)
	case f.Settings.Restore:
		return Decision{Action: Restore}
	case f.Announced != id:
		// A first founder that loses its directory draws another id. Every founder therefore announces an id, then asks
		// all others, and only then stores the id. Of two founders with different ids, at least one sees the other.
		return Decision{Action: Wait, Reason: Announcing, ClusterID: id}
	}
	return Decision{Action: Found, ClusterID: id}
}

// objection returns what shows an earlier cluster or may hide one, or "".
func (f Facts) objection() (Reason, *Peer) {
	if p := f.whoMet(f.Settings.FounderID); p != nil {
		return FounderLost, p
	}
	if p := f.find(func(p *Peer) bool { return p.State == HasData || p.State == Running }); p != nil {
		return PeerHasData, p
	}
	earlier := f.find(func(p *Peer) bool { return p.State == Earlier })
	switch {
	case earlier != nil && f.Archive == ArchiveUsed: // the advice to restore would be wrong beside a running cluster
		return PeerIsEarlier, earlier
	case f.Settings.Restore && f.Archive == ArchiveClean:
		return NothingToRestore, nil
	case f.Settings.Restore && f.Archive != ArchiveRestorable, !f.Settings.Restore && f.forbidsFounding(f.Archive):
		return ArchiveObjects, nil
	}
	for i := range f.Peers {
		if why, p := f.objectionOf(&f.Peers[i]); why != "" {
			return why, p
		}
	}
	return f.lossObjection()
}

func (f Facts) objectionOf(p *Peer) (Reason, *Peer) {
	s := f.Settings
	isGiven := p.FounderID != 0 || p.Seed
	// Unless the node is strict, it leaves doubts to the handshake with the other founders, which precedes its first
	// vote.
	mustKnow := s.Strict() || f.find(func(o *Peer) bool { return o.FounderID != 0 && o.State != Absent }) == nil
	switch {
	case p.State == Absent && isGiven && s.Strict(), p.State == Unclear && mustKnow:
		return NoAnswer, p
	case p.State == Earlier && mustKnow:
		return PeerIsEarlier, p
	case p.State == Bootstrapping && (p.Differs || s.Restore), p.State == Blank && p.FounderID != 0 && p.Differs:
		return PeerDiffers, p
	case p.State != Blank || p.FounderID == 0:
		return "", nil
	case f.whoMet(p.FounderID) != nil:
		return FounderLost, f.whoMet(p.FounderID)
	case s.Restore || !f.forbidsFounding(p.Archive):
		return "", nil
	case p.Archive == ArchiveUnknown:
		return PeerArchiveUnknown, p
	}
	return PeerArchiveObjects, p
}

func (f Facts) forbidsFounding(a Archive) bool {
	return a != ArchiveClean && (a != ArchiveUnknown || f.Settings.Strict())
}
