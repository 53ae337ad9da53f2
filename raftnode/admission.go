package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/system/await"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// admission decides during the handshake whether to accept a peer. It runs on the transport's goroutines.
type admission struct {
	shared
	incarnations   *incarnations
	runs           *runs
	addresses      *addressBook
	bootstrapGuard *bootstrapGuard
	foreignCaller  *atomic.Pointer[string]                     // see Group.TakeForeignCaller
	admitProgram   func(from uint64, description []byte) error // may be nil
	matchOf        func(id, term uint64) uint64                // see loop.matchOf
}

func (a *admission) wire(g *Group) {
	*a = admission{
		shared:         g.shared(),
		incarnations:   &g.incarnations,
		runs:           &g.runs,
		addresses:      &g.addresses,
		bootstrapGuard: &g.bootstrapGuard,
		foreignCaller:  &g.foreignCaller,
		admitProgram:   g.cfg.Program.Admit,
		matchOf:        g.loop.matchOf,
	}
}

// admit implements Group.Admit.
func (a *admission) admit(h transport.Hello) error {
	s, err := a.admitMember(h)
	if err != nil {
		return err
	}
	if admit := a.admitProgram; admit != nil {
		if err := admit(h.From, h.Program); err != nil {
			return transport.Refuse(transport.RefusedProgram, h.From, "%s", err)
		}
	}
	if s == peerSuccessor {
		return a.admitSuccessor(h)
	}
	if err := a.admitRun(h); err != nil {
		return err
	}
	a.addresses.noteHello(h)
	a.runs.setCurrent(h)
	return nil
}

// admitSuccessor admits a new incarnation whose OpReplace this node has not applied yet. If this node is the leader and
// the old incarnation has acknowledged entries, the peer must wait: heartbeats would otherwise commit whatever the new
// incarnation holds at those indexes.
func (a *admission) admitSuccessor(h transport.Hello) error {
	a.runs.setCurrent(h) // do this first, to stop accepting acknowledgements from the old incarnation
	if a.matchOf(h.From, h.Term) > 0 {
		return fmt.Errorf("node %d has to wait: the leader has yet to apply its replacement", h.From)
	}
	a.addresses.noteHello(h)
	return nil
}

// admitMember verifies a peer's identity and returns its status.
func (a *admission) admitMember(h transport.Hello) (peerStatus, error) {
	if err := a.admitID(h); err != nil {
		return peerRejected, err
	}
	if err := a.incarnations.checkHistory(h); err != nil {
		a.life.fail(err)
		return peerRejected, err
	}
	return a.incarnations.admit(h)
}

// admitID rejects a node that cannot be a member, whatever its incarnation. An unknown id may belong to a member whose
// entry this node has not received yet.
func (a *admission) admitID(h transport.Hello) error {
	if err := a.admitVersion(h); err != nil {
		return err
	}
	if h.ClusterID != a.peers.clusterID {
		err := transport.Refuse(transport.RefusedCluster, h.From,
			"node %d is of cluster %016x, this node of cluster %016x",
			h.From, h.ClusterID, a.peers.clusterID)
		a.bootstrapGuard.failOnForeignCluster(h.From, h.To, err)
		if h.Knows != 0 && a.peers.isOnlyVoter() {
			a.foreignCaller.Store(&h.Addr)
		}
		return err
	}
	if h.To != a.peers.self {
		return transport.Refuse(transport.RefusedNode, h.From, "node %d looks for node %d, this is node %d",
			h.From, h.To, a.peers.self)
	}
	if h.From == a.peers.self || h.From == 0 || h.From > IDMax {
		return transport.Refuse(transport.RefusedNode, h.From, "node %d is not another member of the cluster", h.From)
	}
	ms := a.peers.members()
	if ms.removed(h.From) {
		return a.peers.refuse(transport.RefusedRemoved, h,
			"node %d is not a member any more: ids up to %d were assigned before", h.From, ms.LastID)
	}
	return nil
}

// TakeForeignCaller returns the address of a member of another cluster that has looked for one of its peers at this
// sole voter since the last call, or nil. It does not block.
func (g *Group) TakeForeignCaller() *string { return g.foreignCaller.Swap(nil) }

// admitVersion rejects a peer whose build is too old or too new for this one, or does not support the current cluster
// version.
func (a *admission) admitVersion(h transport.Hello) error {
	switch version := a.peers.version(); {
	case h.Version < VersionMin || h.VersionMin > VersionMax:
		return transport.Refuse(transport.RefusedVersion, h.From,
			"node %d knows versions %d to %d, node %d versions %d to %d: "+
				"these builds cannot run side by side, so stop all nodes to upgrade them",
			h.From, h.VersionMin, h.Version, a.peers.self, VersionMin, VersionMax)
	case h.Version < version:
		return transport.Refuse(transport.RefusedVersion, h.From,
			"the cluster is at version %d, and the build of node %d knows versions up to %d",
			version, h.From, h.Version)
	}
	return nil
}

// Raft assumes that an ID is never reused, so two incarnations of a member are treated as different nodes. A new
// incarnation gets the treatment that raft gives any node outside its configuration: its requests are served, since it
// may be the leader, but its responses are not counted. See docs/internals/design/healing.md#incarnations for the
// safety argument.

// peerStatus is how this node treats one incarnation of a peer.
type peerStatus uint8

const (
	peerRejected peerStatus = iota
	// peerSuccessor was admitted by an entry that this node has not applied yet. Its votes and acknowledgements are
	// ignored.
	peerSuccessor
	peerMember
)

// incarnations decides which incarnation of a peer is the member. It is safe for concurrent use.
type incarnations struct {
	shared

	mu       sync.RWMutex
	listings map[uint64]listing // by id: the latest listing that each peer reported for itself
	used     map[uint64]uint64  // by id: the last rejected incarnation that has log entries
}

func (c *incarnations) wire(g *Group) {
	*c = incarnations{
		shared:   g.shared(),
		listings: map[uint64]listing{},
		used:     map[uint64]uint64{},
	}
}

// listing records that an incarnation was a member as of a committed index.
type listing struct{ incarnation, index uint64 }

// describe fills in h.Knows and h.Listed from the applied membership.
func (c *incarnations) describe(h *transport.Hello) {
	ms, index := c.peers.membersAsOf(c.index.applied())
	h.Knows = ms.incarnationOf(h.To)
	if ms.incarnationOf(h.From) == h.Incarnation {
		h.Listed = index
	}
}

// admit returns the status of a connecting peer, or an error if it is rejected.
func (c *incarnations) admit(h transport.Hello) (peerStatus, error) {
	// Indexes are only comparable within one history. The peer shares ours if it knows this node's incarnation.
	if h.Knows == c.peers.process.incarnation {
		c.noteListing(h)
	}
	pending := c.log.Changes(c.index.applied()) // first, because they may be applied at any time
	s, known, err := c.classify(h)
	switch {
	case err != nil || s != peerRejected:
		return s, err
	case slices.ContainsFunc(pending, func(index uint64) bool { return c.mayAdmit(index, h) }):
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

// classify returns a peer's current status, and the latest known listing for its member ID.
func (c *incarnations) classify(h transport.Hello) (s peerStatus, latest listing, err error) {
	ms, index := c.peers.membersAsOf(c.index.applied())
	applied := listing{ms.incarnationOf(h.From), index}
	if applied.incarnation == 0 {
		applied.incarnation, err = c.log.AdmitPeer(h.From, h.Incarnation)
		if err != nil {
			return peerRejected, applied, err
		}
	}
	latest = c.laterListing(h.From, applied)
	switch {
	case h.Incarnation == latest.incarnation && h.Incarnation == applied.incarnation:
		return peerMember, latest, nil
	case h.Incarnation == latest.incarnation:
		return peerSuccessor, latest, nil
	}
	return peerRejected, latest, nil
}

// mayAdmit reports whether an unapplied membership change could overturn the rejection of a peer. The peer's own
// admission counts even if it looks uncommitted, because the leader may have confirmed it to the operator and crashed.
func (c *incarnations) mayAdmit(index uint64, h transport.Hello) bool {
	if index <= c.index.committed() {
		return true
	}
	entries, err := c.log.Entries(index, index+1, replayBytes)
	if err != nil { // a leader has just replaced the entry
		return true
	}
	change, _, err := decodeChange(entries[0].GetData())
	return err == nil && change.Op == OpReplace && change.Member.Incarnation == h.Incarnation
}

// checkHistory returns an error if another cluster has admitted this data directory although it bootstrapped a cluster
// of its own. A sole voter commits every membership change itself, so a peer that it has never heard of must belong to
// a different cluster.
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
		Detail:      "this node has bootstrapped another cluster with the same id",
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

// hasHistory reports whether an incarnation had log entries when this node rejected it. Raft would mistake them for
// this cluster's entries if their indexes and terms match.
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

// Two processes must never act as the same member, since each would acknowledge entries that the other lacks. This can
// happen when a data directory is cloned or rolled back to an older copy, because the copy has a valid ID and
// incarnation. Every process therefore draws a random run ID at startup, and a peer rejects a new run if any of the
// following holds:
//
//   - Its start count, which the data directory increments at each startup, is not higher than the one recorded in the
//     log.
//   - An earlier run still answers at the member's address.
//   - Its log is shorter than what the member has acknowledged to the leader.
//
// A rejected run stops permanently. An ordinary restart, even on another machine, meets none of these conditions.
//
// A virtual machine restored from a memory snapshot keeps its run ID, so peers admit it. They cannot check its log
// length either, because a known run may acknowledge more entries while its handshake is in flight. Such a process has
// to stop itself: when the leader expects entries that it lacks (validator.plausibleHeartbeat), or with errRolledBack
// when it finds a proposal that it does not remember making. It reuses sequence numbers, and would otherwise mistake
// its forgotten proposals for new ones.

var errRolledBack = errors.New("this process has forgotten that it proposed the entry, " +
	"as after its virtual machine has returned to a snapshot")

const (
	// runProbeTimeout is how long a peer waits for an earlier run of a node to answer. An address that is no longer in
	// use may not even refuse the connection.
	runProbeTimeout = 500 * time.Millisecond
	// silentRunTimeout is how long a new run is held back if the probe for an earlier run is inconclusive: either the
	// DNS lookup hangs, or something accepts the connection without answering, as a suspended process would.
	silentRunTimeout = 10 * time.Second
)

// asker is a Transport that can ask which node is at an address.
type asker interface {
	Ask(id uint64, addr string, limit time.Duration) (transport.Hello, error)
}

// runs tracks the peer processes that this node has admitted. It is safe for concurrent use.
type runs struct {
	mu    sync.Mutex
	peers map[uint64]*admitted
	// last holds each node's most recently admitted process. Only its frames are accepted, because a frozen predecessor
	// may resume with its connections still open. switching is read-locked while a frame is handled, so that no frame
	// from the old process is handled after one from the new.
	last      map[uint64]processID
	switching sync.RWMutex
}

func (r *runs) wire(*Group) {
	*r = runs{
		peers: map[uint64]*admitted{},
		last:  map[uint64]processID{},
	}
}

// processID identifies one process in a node's lifetime.
type processID struct{ incarnation, run, starts uint64 }

func processOf(h transport.Hello) processID { return processID{h.Incarnation, h.Run, h.Starts} }

// follows reports whether p is the immediate successor of last on the same data directory.
func (p processID) follows(last processID) bool {
	return p.incarnation == last.incarnation && p.starts == last.starts+1
}

// setCurrent makes the sender of a hello the only process of its node whose frames are accepted.
func (r *runs) setCurrent(h transport.Hello) {
	r.switching.RLock()
	known := r.last[h.From] == processOf(h)
	r.switching.RUnlock()
	if known {
		return
	}
	r.switching.Lock()
	defer r.switching.Unlock()
	r.last[h.From] = processOf(h)
}

// ifCurrent calls handle, unless another process of the same node has been admitted since the hello.
func (r *runs) ifCurrent(from transport.Hello, handle func()) bool {
	r.switching.RLock()
	defer r.switching.RUnlock()
	if last, ok := r.last[from.From]; ok && last != processOf(from) {
		return false
	}
	handle()
	return true
}

// current returns the process of a node that was admitted last. It may be called only from within ifCurrent.
func (r *runs) current(id uint64) processID { return r.last[id] }

// admitted is the last run of one peer. Its lock is held while a new one is checked.
type admitted struct {
	mu         await.Mutex
	run        uint64
	pendingRun uint64 // a new run that is not admitted yet, because an earlier run may be alive
	waited     time.Duration
}

func (r *runs) of(id uint64) *admitted {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.peers[id] == nil {
		r.peers[id] = &admitted{}
	}
	return r.peers[id]
}

// outdates reports whether the member's logged run supersedes the given run.
func (m Member) outdates(run, starts uint64) bool {
	return run != m.Run && starts <= m.Starts && m.Starts > 0
}

// admitRun rejects a process that runs on a copy of the member's data directory.
func (a *admission) admitRun(h transport.Hello) error {
	m, _ := a.peers.members().find(h.From)
	if m.Incarnation != h.Incarnation { // the runs of another data directory prove nothing
		m.Run = 0
		m.Starts = 0
	}
	if h.Run == m.Run {
		return nil
	}
	if m.outdates(h.Run, h.Starts) {
		return transport.Refuse(transport.RefusedCopy, h.From,
			"node %d comes with a copy of its data directory, and has run on "+
				"another one since (the other has started %d times, this copy %d)", h.From, m.Starts, h.Starts)
	}
	last := a.runs.of(h.From)
	last.mu.Lock()
	defer last.mu.Unlock()
	if h.Run == last.run {
		return nil
	}
	if match := a.matchOf(h.From, h.Term); match > h.Last {
		return transport.Refuse(transport.RefusedCopy, h.From,
			"node %d has acknowledged log entries up to %d, and comes with an "+
				"older copy of its data directory, which ends at %d", h.From, match, h.Last)
	}
	addr, silent := a.otherRun(h, m)
	if addr != "" {
		return transport.Refuse(transport.RefusedCopy, h.From,
			"node %d runs at %s, and comes a second time, with a copy of its "+
				"data directory", h.From, addr)
	}
	now := a.time.now()
	if last.pendingRun != h.Run {
		last.pendingRun = h.Run
		last.waited = now
	}
	if silent && now-last.waited < silentRunTimeout {
		return fmt.Errorf("node %d has to wait: an earlier run of it may be alive, as the program at its "+
			"address, or the name server, does not answer", h.From)
	}
	last.run = h.Run
	return nil
}

// otherRun probes a node's known addresses for a process other than the sender of h. It returns the address of that
// process, or "" if there is none. silent means that a process may be there but does not answer.
func (a *admission) otherRun(h transport.Hello, m Member) (at string, silent bool) {
	ask, can := a.peers.asker()
	if !can {
		return "", false
	}
	var asked sync.WaitGroup
	var mu sync.Mutex
	for _, addr := range []string{m.RaftAddr, a.addresses.movedTo(h.From)} {
		if addr == "" {
			continue
		}
		asked.Go(func() {
			other, err := ask.Ask(h.From, addr, runProbeTimeout)
			mu.Lock()
			defer mu.Unlock()
			silent = silent || errors.Is(err, transport.ErrSilent)
			if err == nil && other.From == h.From && other.Incarnation == h.Incarnation && other.Run != h.Run {
				at = addr
			}
		})
	}
	asked.Wait()
	return at, silent
}

// markCopy records durably that this data directory must not be used again, and returns the error to stop with.
func markCopy(log *raftlog.Log, id uint64, why string) error {
	if err := log.MarkCopy(why); err != nil {
		return err
	}
	return &CopyError{NodeID: id, Detail: why}
}

// CopyError reports that a node is running on a copied data directory, and that the original is in use or has been used
// since the copy was made.
type CopyError struct {
	NodeID uint64
	Detail string
}

func (e *CopyError) Error() string {
	return fmt.Sprintf("this is a copy of the data directory of node %d, which must not be used: %s. Two nodes "+
		"with one id, or one that has forgotten what it acknowledged, would lose writes. If the other one runs, "+
		"leave this one stopped. To move a node, stop it before its directory is copied. If the newest directory is "+
		"gone for good, move this one aside, and start the node on an empty one once the others have a leader: it "+
		"says how to replace its old self. If the others are not a majority, run `redoubt recover --plan` at one "+
		"of them",
		e.NodeID, e.Detail)
}
