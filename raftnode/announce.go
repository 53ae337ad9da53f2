package raftnode

import (
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"
)

// announcer keeps the members' addresses and supported versions up to date in the log, and raises the cluster version
// accordingly. The loop owns it.
type announcer struct {
	shared
	state                *raftState
	addresses            *addressBook
	links                *linkStates
	raftAddr, clientAddr string // of this node
	program              uint32 // see Program.Version
	versionLimit         uint32 // see Config.VersionLimit

	announceAt time.Duration // when to announce this node again
	reportAt   time.Duration // when to report moved members again
	raiseAt    time.Duration // when to propose the cluster version again
}

func (a *announcer) wire(g *Group) {
	*a = announcer{
		shared:       g.shared(),
		state:        &g.loop.state,
		addresses:    &g.addresses,
		links:        &g.links.states,
		raftAddr:     g.cfg.RaftAddr,
		clientAddr:   g.cfg.ClientAddr,
		program:      g.cfg.Program.Version,
		versionLimit: g.cfg.VersionLimit,
	}
}

func (a *announcer) tick() {
	a.announce()
	a.reportMoved()
	a.addresses.expireFormerMembers()
	a.raiseVersion()
}

// announce sends this node's addresses, incarnation and versions to the leader until the log has them.
func (a *announcer) announce() {
	ms := a.peers.members()
	m, ok := ms.find(a.peers.self)
	if !ok {
		return
	}
	want := m
	want.RaftAddr = a.raftAddr
	want.ClientAddr = a.clientAddr
	want.Incarnation = a.peers.process.incarnation
	want.Version = max(a.versionLimit, ms.version())
	want.Program = a.program
	if ms.recordsRuns() && len(ms.Members) > 1 {
		want.Run = a.peers.process.run
		want.Starts = a.peers.process.starts
	}
	if m == want || a.state.lead == 0 || a.time.now() < a.announceAt {
		return
	}
	a.announceAt = a.time.now() + a.time.requestTimeout/4
	if a.state.lead == a.peers.self {
		a.logMember(want)
		return
	}
	a.peers.send(a.state.lead, encodeJSON(frameAnnounce, want))
}

func (a *announcer) handleAnnouncement(from uint64, m Member) {
	if m.ID == from {
		a.logMember(m)
	} else {
		a.handleMoved(m)
	}
}

// logMember proposes a member's announcement, on the leader.
func (a *announcer) logMember(m Member) {
	if _, changes := a.peers.members().with(m); !changes || !dialable(m.RaftAddr) {
		return
	}
	if err := a.state.rn.Propose(encodeJSON(entryMember, m)); err != nil { // the member repeats its announcement
		a.logger.Debug("failed to propose this node's announcement", zap.Uint64("node", m.ID), zap.Error(err))
	}
}

// reportMoved tells the leader about members whose handshake address differs from the logged one. Two members that move
// at the same time can only find each other through a third that both have reached.
func (a *announcer) reportMoved() {
	if !a.state.followsLeader() || a.time.now() < a.reportAt {
		return
	}
	a.reportAt = a.time.now() + a.time.requestTimeout/4
	moved := a.addresses.allMoved()
	for _, id := range slices.Sorted(maps.Keys(moved)) {
		if id != a.state.lead {
			a.peers.send(a.state.lead, encodeJSON(frameAnnounce, Member{ID: id, RaftAddr: moved[id]}))
		}
	}
}

// handleMoved makes the leader dial an unresponsive member at the address reported by a follower. The address is only
// logged once the member announces it itself.
func (a *announcer) handleMoved(m Member) {
	known, ok := a.peers.members().find(m.ID)
	if !ok || m.ID == a.peers.self || m.RaftAddr == known.RaftAddr || !dialable(m.RaftAddr) {
		return
	}
	if progress, leads := a.state.rn.Status().Progress[m.ID]; leads && !progress.RecentActive {
		a.addresses.noteMoved(m.ID, m.RaftAddr)
	}
}

// raiseVersion runs on the leader, and raises the cluster version once all members support a newer one. Initial members
// that have never started are ignored.
//
// Every release only applies an entryVersion if all member records allow it, and changing that rule would make replicas
// diverge. The leader therefore first announces the version on behalf of each missing member. Such a record has no
// incarnation, so it can never overwrite the member's own announcement. If the member announces a lower version before
// the entryVersion is logged, that entry has no effect.
func (a *announcer) raiseVersion() {
	ms := a.peers.members()
	if !a.state.isLeader() || a.time.now() < a.raiseAt || ms.version() >= a.versionLimit {
		return
	}
	// Apply the limit explicitly: the log may still hold a higher version that this node announced before it restarted.
	version, missing := ms.agreedVersion(a.versionLimit, a.isSilent)
	if version <= ms.version() || !a.state.ownTermApplied() {
		return
	}
	a.raiseAt = a.time.now() + a.time.requestTimeout/4
	for _, m := range missing {
		a.logger.Info("raising the cluster version without an initial member that has never started: "+
			"its release must support the new version",
			zap.Uint64("node", m.ID), zap.Uint32("version", version))
		m.Version = version
		a.logMember(m)
	}
	if err := a.state.rn.Propose(encodeJSON(entryVersion, versionEntry{Version: version})); err != nil {
		a.logger.Debug("failed to raise the cluster version", zap.Error(err)) // a later tick tries again
	}
}

// isSilent reports whether a member has had time to contact this leader and has not done so. The grace period is short
// because a new cluster's first writes only wait half a request timeout for the version to rise.
func (a *announcer) isSilent(id uint64) bool {
	hadTime := a.time.now()-a.state.electedAt > min(a.time.election(), a.time.requestTimeout/4)
	return hadTime && !a.state.isActive(id) && !a.links.get(id).connected
}
