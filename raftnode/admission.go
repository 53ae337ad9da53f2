package raftnode

import (
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// admission decides in a handshake whether a node may talk to this one. The transport's goroutines call it.
type admission struct {
	peers        *peerSet
	time         *timing
	log          *raftlog.Log
	runs         *runs
	addresses    *addressBook
	founding     *founding
	admitProgram func(from uint64, description []byte) error // may be nil
	matchOf      func(id, term uint64) uint64                // see loop.matchOf
	connected    func(id, incarnation uint64)
}

// admit implements Group.Admit.
func (a *admission) admit(h transport.Hello) error {
	m, err := a.admitMember(h)
	if err != nil {
		return err
	}
	if admit := a.admitProgram; admit != nil {
		if err := admit(h.From, h.Program); err != nil {
			return transport.Refuse(transport.RefusedProgram, h.From, "%s", err)
		}
	}
	if err := a.admitRun(h, m); err != nil {
		return err
	}
	a.addresses.noteHello(h)
	a.runs.setCurrent(h)
	a.connected(h.From, h.Incarnation)
	return nil
}

// admitMember checks the identity of a node, and returns the member as this node knows it.
func (a *admission) admitMember(h transport.Hello) (m Member, err error) {
	if err := a.admitVersion(h); err != nil {
		return m, err
	}
	if h.ClusterID != a.peers.clusterID {
		err := transport.Refuse(transport.RefusedCluster, h.From, "node %d is of cluster %016x, this node of cluster %016x",
			h.From, h.ClusterID, a.peers.clusterID)
		a.founding.meetForeign(h.From, h.To, err)
		return m, err
	}
	if h.To != a.peers.self {
		return m, transport.Refuse(transport.RefusedNode, h.From, "node %d looks for node %d, this is node %d",
			h.From, h.To, a.peers.self)
	}
	if h.From == a.peers.self || h.From == 0 || h.From > IDMax {
		return m, transport.Refuse(transport.RefusedNode, h.From, "node %d is not another member of the cluster", h.From)
	}
	ms := a.peers.members()
	if ms.removed(h.From) {
		return m, transport.Refuse(transport.RefusedRemoved, h.From,
			"node %d is not a member any more: ids up to %d were assigned before", h.From, ms.LastID)
	}
	m, _ = ms.find(h.From) // if it is not found, this node has not received the entry that added it
	known := m.Incarnation
	if known == 0 {
		if known, err = a.log.AdmitPeer(h.From, h.Incarnation); err != nil {
			return m, err
		}
	}
	if known != h.Incarnation {
		return m, transport.Refuse(transport.RefusedIncarnation, h.From, "node %d was known as incarnation %016x and comes as %016x",
			h.From, known, h.Incarnation)
	}
	return m, nil
}

// admitVersion refuses a node whose build has no version in common with this build, or does not know the
// cluster's.
func (a *admission) admitVersion(h transport.Hello) error {
	switch version := a.peers.version(); {
	case h.Version < VersionMin || h.VersionMin > VersionMax:
		return transport.Refuse(transport.RefusedVersion, h.From, "node %d knows versions %d to %d, node %d versions %d to %d",
			h.From, h.VersionMin, h.Version, a.peers.self, VersionMin, VersionMax)
	case h.Version < version:
		return transport.Refuse(transport.RefusedVersion, h.From,
			"the cluster is at version %d, and the build of node %d knows versions up to %d",
			version, h.From, h.Version)
	}
	return nil
}
