package raftnode

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"redoubt/internal/system/fault"
)

// A node may create its directory while some addresses are unreachable (docs/internals/design/healing.md#startup), or
// without knowing any, and so risks starting a second cluster beside an existing one. Any absent initial member may
// hold that cluster's data. An initial member with an empty log therefore neither campaigns nor votes until each of the
// others has accepted it in a handshake, or until one of them shows that the first election is over. A sole initial
// member has nobody to ask, so it gives an existing cluster time to contact it.

const (
	// bootstrapWait is how long a sole initial member waits for contact from an existing cluster. Nodes redial every
	// second, and may take two more seconds to notice that a machine is back.
	bootstrapWait      = 3500 * time.Millisecond
	bootstrapWaitLocal = 1500 * time.Millisecond // if all nodes are on one machine
	// bootstrapRefusalMax is how long an initial member with an empty log bears a peer's refusal before it stops.
	bootstrapRefusalMax = 5 * time.Second
)

// bootstrapGuard delays a new cluster's first election. It is safe for concurrent use.
type bootstrapGuard struct {
	shared

	mu      sync.Mutex
	waiting bool
	until   time.Duration     // of a sole initial member
	awaited map[uint64]string // the addresses of the initial members that have yet to accept this node
}

func (f *bootstrapGuard) wire(g *Group) { f.shared = g.shared() }

// begin starts the wait on an initial member with an empty log. addr is this node's address.
func (f *bootstrapGuard) begin(addr string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting = true
	f.awaited = make(map[uint64]string)
	for _, m := range f.peers.members().Members {
		if m.ID != f.peers.self {
			f.awaited[m.ID] = m.RaftAddr
		}
	}
	host, _, _ := net.SplitHostPort(addr) // a malformed address is not local
	switch {
	case len(f.awaited) > 0:
	case host == "localhost" || net.ParseIP(host).IsLoopback():
		f.until = f.time.now() + bootstrapWaitLocal
	default:
		f.until = f.time.now() + bootstrapWait
	}
}

// noteAccepted records that another initial member bootstraps the same cluster.
func (f *bootstrapGuard) noteAccepted(id uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.awaited, id)
}

// isWaiting reports whether it is too early for an election.
func (f *bootstrapGuard) isWaiting() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting = f.waiting && (len(f.awaited) > 0 || f.time.now() < f.until)
	return f.waiting
}

// explain says whom the first election waits for, or returns "".
func (f *bootstrapGuard) explain() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.waiting || len(f.awaited) == 0 {
		return ""
	}
	var names []string
	for _, id := range slices.Sorted(maps.Keys(f.awaited)) {
		names = append(names, fmt.Sprintf("node %d at %s", id, f.awaited[id]))
	}
	return "a new cluster needs all of its initial members at the same time, because any of them may hold the data " +
		"of an earlier one. It waits for " + strings.Join(names, " and ")
}

// end ends the wait because the others have bootstrapped the cluster, and may need this node's vote.
func (f *bootstrapGuard) end() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting = false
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
