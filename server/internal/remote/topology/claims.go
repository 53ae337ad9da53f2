package topology

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/system/await"
)

// A claim says that a node leads, or has led and still serves clients that may take it for their master.
//
// # Problem
//
// A Sentinel client that is told of a new master may close its busy connections to the old one, and resend their
// writes. Redis discards what a demoted master executes, but here every node commits its writes, so they would run
// twice. go-redis does this on +switch-master, and whenever any Sentinel gives another address for a new connection.
//
// # Invariants
//
//   - +switch-master only announces the end of a claim. Unless the node has failed, it has no write in flight by then.
//   - The event, and the address that go-redis is given, name the steady master: the node with the oldest claim, or
//     else the leader. That depends on the current claims alone, so all nodes agree, even after a restart.
//   - Other clients are given the leader's address, because many of them check the node's ROLE.
//   - Subscribers that name another library get the event at each change of the leader instead. Some of them would
//     not leave a draining node without it.
//
// # Steps
//
//  1. Every node sends its claim to all others in each progressInterval, with the term 0 if it has none.
//  2. A node that becomes the leader claims with that term, unless it has an older claim.
//  3. It keeps the claim as a follower for as long as Config.KeepsClients holds, and downAfter longer.
//  4. While it drains, it accepts no connections but may still write, so questions for the steady master wait. It
//     withdraws the claim when it has closed.
//  5. The others drop the claim of a node that refuses connections, or has been silent for downAfter.
type claim struct {
	term     uint64 // in which the node began to claim, or 0
	draining bool
	renewed  time.Time
}

// settleInterval is how often a waiting client's question is reconsidered.
const settleInterval = 5 * time.Millisecond

// runClaims sends this node's claim until the context is done, and then withdraws it.
func (t *Tracker) runClaims(ctx context.Context) {
	for ok := true; ok; ok = await.Sleep(ctx, progressInterval) {
		if len(t.engine.Members()) > 1 {
			t.sendClaim(t.renewClaim())
		}
	}
	t.sendClaim(claim{draining: true}) // questions keep waiting until checkLeader has chosen the successor
}

// renewClaim updates this node's claim, and returns it.
func (t *Tracker) renewClaim() claim {
	view, draining := t.engine.View(), t.cfg.Draining()
	leads := view.Leader == t.cfg.NodeID
	t.mu.Lock()
	own := t.claims[t.cfg.NodeID]
	t.mu.Unlock()
	switch {
	case own.term != 0 && time.Since(own.renewed) > downAfter: // after a freeze, the view may be outdated too
		own.term = 0
	case leads, own.term != 0 && (draining || t.cfg.KeepsClients()):
		own.term = cmp.Or(own.term, view.Term)
		own.renewed = time.Now()
	}
	own.draining = draining
	t.noteClaim(t.cfg.NodeID, own)
	return own
}

func (t *Tracker) sendClaim(c claim) {
	message := []byte{nodeinfo.MessageAboutClaims, 0}
	if c.draining {
		message[1] = 1
	}
	t.cfg.Broadcast(binary.BigEndian.AppendUint64(message, c.term))
}

// Heard receives another node's nodeinfo.MessageAboutClaims, without its first byte.
func (t *Tracker) Heard(from uint64, body []byte) {
	if len(body) >= 1+8 {
		t.noteClaim(from, claim{term: binary.BigEndian.Uint64(body[1:]), draining: body[0] != 0, renewed: time.Now()})
	}
}

func (t *Tracker) noteClaim(id uint64, c claim) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.claims[id] = c
}

// claimants returns the nodes that clients may take for their master: those with claims, the oldest first, and the
// leader. t.mu is held.
func (t *Tracker) claimants(nodes Nodes) Nodes {
	all := slices.DeleteFunc(slices.Clone(nodes), func(p Node) bool {
		c := t.claims[p.ID]
		silence := time.Since(c.renewed)
		isOverdue := !p.Master && silence > progressInterval // spares most calls of Unreached, which is costly
		return !p.Voter || c.term == 0 || silence > downAfter || isOverdue && slices.Contains(t.cfg.Unreached(), p.ID)
	})
	slices.SortFunc(all, func(a, b Node) int { return cmp.Compare(t.claims[a.ID].term, t.claims[b.ID].term) })
	if !all.has(&t.leader) {
		all = append(all, t.leader)
	}
	return all
}

// Steady is like Settled, but has the steady master as the master. It waits while that node drains, and while this node
// has yet to hear the claims of the others.
func (t *Tracker) Steady(ctx context.Context, tls bool) *Cluster {
	c := t.Settled(ctx, tls)
	id, final := t.steadyMaster(c.Nodes)
	for begun := time.Now(); !final && time.Since(begun) < downAfter && await.Sleep(ctx, settleInterval); {
		id, final = t.steadyMaster(c.Nodes)
	}
	if at := slices.IndexFunc(c.Nodes, func(p Node) bool { return p.ID == id }); at > 0 {
		c.Nodes[0].Master = false
		c.Nodes = c.Nodes.withMaster(at)
	}
	return c
}

func (t *Tracker) steadyMaster(nodes Nodes) (id uint64, final bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.masters) == 0 {
		return 0, nodes.Master() == nil
	}
	id = t.masters[0].ID
	return id, !t.mastersUnsure && !t.claims[id].draining
}

// mayLackClaims reports whether this node has just started, and has yet to hear from another. t.mu is held.
func (t *Tracker) mayLackClaims(nodes Nodes) bool {
	isUnheard := func(p Node) bool { return !p.Self && t.claims[p.ID].renewed.IsZero() }
	return time.Since(t.firstLeaderAt) < downAfter && slices.ContainsFunc(nodes, isUnheard)
}
