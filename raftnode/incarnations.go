package raftnode

import (
	"fmt"
	"slices"
	"sync"

	"redoubt/internal/cluster/gate"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// Raft allows each id only once, so two incarnations of a member are treated as two nodes. Raft serves the requests of
// a node that its configuration lacks, because that node may be the leader, but it does not count the responses. ADR 7
// has the argument.

// standing is how this node treats one incarnation of a peer.
type standing uint8

const (
	standingRefused standing = iota
	// admitted by an entry that this node has yet to apply: its votes and acknowledgements do not count
	standingSuccessor
	standingMember
)

// incarnations decides which incarnation of a peer is the member. It is safe for concurrent use.
type incarnations struct {
	peers *peerSet
	index *logIndexes
	log   *raftlog.Log

	mu       sync.RWMutex
	listings map[uint64]listing // by id: the latest one that a peer has reported of itself
	used     map[uint64]uint64  // by id: the last refused incarnation that has log entries
}

// listing says that the membership at a committed index has an incarnation.
type listing struct{ incarnation, index uint64 }

// describe adds to a hello what this node's membership says about the two nodes.
func (c *incarnations) describe(h *transport.Hello) {
	ms, index := c.peers.membersAsOf(c.index.applied())
	h.Knows = ms.incarnationOf(h.To)
	if ms.incarnationOf(h.From) == h.Incarnation {
		h.Listed = index
	}
}

// admit returns the standing of the sender of a hello, or an error if it has none.
func (c *incarnations) admit(h transport.Hello) (standing, error) {
	// An index of another history means nothing here, and only this cluster's log has this node's incarnation.
	if h.Knows == c.peers.process.incarnation {
		c.noteListing(h)
	}
	replaying := c.replaysChanges() // first, because the replay may end at any time
	s, known, err := c.judge(h)
	switch {
	case err != nil || s != standingRefused:
		return s, err
	case replaying:
		return s, fmt.Errorf("node %d has to wait: node %d has yet to apply changes of the members",
			h.From, c.peers.self)
	}
	c.noteRefused(h)
	refusal := c.peers.refuse(transport.RefusedIncarnation, h,
		"node %d was known as incarnation %016x and comes as %016x",
		h.From, known.incarnation, h.Incarnation)
	refusal.Index = known.index
	return s, refusal
}

// judge returns the present standing of the sender of a hello, and the latest that this node knows about the member.
func (c *incarnations) judge(h transport.Hello) (s standing, latest listing, err error) {
	ms, index := c.peers.membersAsOf(c.index.applied())
	applied := listing{ms.incarnationOf(h.From), index}
	if applied.incarnation == 0 {
		applied.incarnation, err = c.log.AdmitPeer(h.From, h.Incarnation)
		if err != nil {
			return standingRefused, applied, err
		}
	}
	latest = c.laterListing(h.From, applied)
	switch own := ms.incarnationOf(c.peers.self); {
	case h.Incarnation == latest.incarnation && h.Incarnation == applied.incarnation:
		return standingMember, latest, nil
	case h.Incarnation == latest.incarnation:
		return standingSuccessor, latest, nil
	case h.Version < gate.Healing && own != 0 && own != c.peers.process.incarnation:
		// An older release reports no listing, and members from before this node's admission are no reason to refuse
		// it.
		return standingSuccessor, latest, nil
	}
	return standingRefused, latest, nil
}

// replaysChanges reports whether the log has a committed change of members that is not applied yet.
func (c *incarnations) replaysChanges() bool {
	changes := c.log.Changes(c.index.applied())
	return len(changes) > 0 && changes[0] <= c.index.committed()
}

// checkHistory returns an error if a cluster has admitted this data directory although it has founded another one. The
// only voter commits every change of its members, so no member of its own cluster can be unknown to it.
func (c *incarnations) checkHistory(h transport.Hello) error {
	applied := c.index.applied()
	own := c.peers.process.incarnation
	if h.Knows != own || len(c.log.Changes(applied)) > 0 {
		return nil
	}
	ms := c.peers.members()
	if h.From <= ms.LastID || ms.incarnationOf(c.peers.self) != own || !c.peers.isOnlyVoter() {
		return nil
	}
	return &ReplacedError{
		NodeID:      c.peers.self,
		Incarnation: own,
		Peer:        h.From,
		Detail:      "this node has founded another cluster with the same id",
	}
}

func (c *incarnations) noteListing(h transport.Hello) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h.Listed > c.listings[h.From].index {
		c.listings[h.From] = listing{h.Incarnation, h.Listed}
	}
}

// forgetListing drops a listing whose index belongs to another branch of history.
func (c *incarnations) forgetListing(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.listings, id)
}

func (c *incarnations) laterListing(id uint64, applied listing) listing {
	c.mu.RLock()
	defer c.mu.RUnlock()
	reported := c.listings[id]
	if reported.index > applied.index && !slices.Contains(c.peers.members().Gone, reported.incarnation) {
		return reported
	}
	return applied
}

func (c *incarnations) noteRefused(h transport.Hello) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h.Last > raftlog.InitialPosition.Index {
		c.used[h.From] = h.Incarnation
	}
}

// hasHistory reports whether an incarnation had log entries when this node refused it. Raft would take those for
// entries of this cluster if their indexes and terms match.
func (c *incarnations) hasHistory(m Member) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.used[m.ID] == m.Incarnation
}

// incarnationOf returns the incarnation of a member, or 0 if it is not known.
func (ms *membership) incarnationOf(id uint64) uint64 {
	m, _ := ms.find(id)
	return m.Incarnation
}
