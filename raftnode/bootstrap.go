package raftnode

import (
	"errors"
	"net"
	"sync"
	"time"

	"redoubt/internal/system/fault"
)

// A node may decide to bootstrap while some addresses are unreachable (docs/internals/design/healing.md#startup), or
// without knowing any, and so risks creating a second cluster beside an existing one. An initial member with an empty
// log therefore neither campaigns nor votes until the other initial members have either completed a handshake or stayed
// away, and any existing cluster has had time to contact it.

const (
	// bootstrapWait is how long an initial member waits for unreachable peers and for contact from an existing cluster.
	// Nodes redial every second, and may take two more seconds to notice that a machine is back.
	bootstrapWait      = 3500 * time.Millisecond
	bootstrapWaitLocal = 1500 * time.Millisecond // if all nodes are on one machine
	// bootstrapWaitMax is how long to wait for a peer that accepts connections but does not answer. It may be opening
	// an existing cluster's data.
	bootstrapWaitMax = 15 * time.Second
)

// bootstrapGuard delays a new cluster's first election. It is safe for concurrent use.
type bootstrapGuard struct {
	shared

	mu      sync.Mutex
	waiting bool
	since   time.Duration
	wait    time.Duration
	others  map[uint64]bootstrapPeerState
}

func (f *bootstrapGuard) wire(g *Group) { f.shared = g.shared() }

// bootstrapPeerState is what is known about another initial member.
type bootstrapPeerState uint8

const (
	peerSilent bootstrapPeerState = iota // has not answered
	peerAbsent                           // does not accept connections
	peerAgrees                           // bootstraps the same cluster
)

// begin starts the wait on an initial member with an empty log. addr is this node's address.
func (f *bootstrapGuard) begin(addr string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting = true
	f.since = f.time.now()
	f.wait = bootstrapWait
	f.others = make(map[uint64]bootstrapPeerState)
	if host, _, err := net.SplitHostPort(addr); err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback()) {
		f.wait = bootstrapWaitLocal
	}
	for _, m := range f.peers.members().Members {
		if m.ID != f.peers.self {
			f.others[m.ID] = peerSilent
		}
	}
}

func (f *bootstrapGuard) note(id uint64, is bootstrapPeerState) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, listed := f.others[id]; listed {
		f.others[id] = is
	}
}

// isWaiting reports whether it is too early for an election.
func (f *bootstrapGuard) isWaiting() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.waiting {
		return false
	}
	count := make(map[bootstrapPeerState]int)
	for _, is := range f.others {
		count[is]++
	}
	took := f.time.now() - f.since
	f.waiting = took < bootstrapWaitMax &&
		(count[peerSilent] > 0 || took < f.wait && (count[peerAbsent] > 0 || len(f.others) == 0))
	return f.waiting
}

// end ends the wait because the others have bootstrapped the cluster, and may need this node's vote.
func (f *bootstrapGuard) end() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting = false
}

// noteAbsent marks a peer as absent if err is a dial error.
func (f *bootstrapGuard) noteAbsent(id uint64, err error) {
	if dialled := (*net.OpError)(nil); errors.As(err, &dialled) && dialled.Op == "dial" {
		f.note(id, peerAbsent)
	}
}

// failOnForeignCluster stops a bootstrapping node that has encountered another cluster. id is the member that the peer
// expected to find.
func (f *bootstrapGuard) failOnForeignCluster(from, id uint64, why error) {
	if !f.isWaiting() {
		return
	}
	if !f.peers.isOnlyVoter() {
		f.life.fail(fault.Remedyf("nothing was bootstrapped: node %d has a cluster already (%w). If that was "+
			"restored from a backup, restore this node from the same one. Otherwise start this node with "+
			"redoubt.Join and without Config.Cluster, on an empty data directory", from, why))
		return
	}
	f.life.fail(fault.Remedyf("nothing was bootstrapped: node %d looks for a member at this node's address (%w), "+
		"whose data directory was lost or replaced. Put the old one back. If it is gone for good, send RAFT REMOVE "+
		"%d to another node, and start this one with redoubt.Join on an empty data directory", from, why, id))
}
