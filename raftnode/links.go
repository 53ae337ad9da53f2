package raftnode

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/gate"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
)

// links tracks the connection to each peer, including why it is down. It stops the node if a peer's rejection proves
// that it must not run. It is called from the transport's goroutines.
type links struct {
	shared
	addresses      *addressBook
	bootstrapGuard *bootstrapGuard
	yieldTo        func(id uint64) // queues leaderTransfer.yieldTo for the loop
	lost           func(id uint64) // tells the loop that a stream has broken

	states     linkStates
	roundTrips roundTrips
}

func (k *links) wire(g *Group) {
	*k = links{
		shared:         g.shared(),
		addresses:      &g.addresses,
		bootstrapGuard: &g.bootstrapGuard,
		yieldTo:        func(id uint64) { g.mail.call(func() { g.loop.transfer.yieldTo(id) }) },
		lost:           g.loop.peerLost,
		states:         linkStates{peers: map[uint64]linkState{}},
	}
}

func (k *links) forget(id uint64)           { k.states.forget(id) }
func (k *links) isConnected(id uint64) bool { return k.states.get(id).connected }

// peerUp records that a peer and this node have admitted each other.
func (k *links) peerUp(id uint64) {
	k.states.update(id, func(s *linkState) { *s = linkState{connected: true} })
	k.bootstrapGuard.noteAccepted(id)
	k.logger.Info("peer connected", zap.Uint64("peer", id))
}

// peerDown records that the stream to a peer has broken.
func (k *links) peerDown(id uint64, err error) {
	k.states.update(id, func(s *linkState) { s.connected = false })
	k.logger.Warn("peer lost", zap.Uint64("peer", id), zap.Error(err))
	k.lost(id)
}

// dialFailed records a failed attempt to reach a peer.
func (k *links) dialFailed(id uint64, addr string, err error) {
	k.states.update(id, func(s *linkState) {
		s.portClosed = errors.Is(err, syscall.ECONNREFUSED)
		s.hangsUp = errors.Is(err, io.EOF)
		s.refusal = ""
	})
	if k.states.noteFailure(id, addr+": "+err.Error(), k.time.now()) {
		k.logger.Warn("peer not reached", zap.Uint64("peer", id), zap.String("address", addr), zap.Error(err))
	}
	k.addresses.tryAlternative(id)
}

// refused handles a rejected handshake, and stops this node if the refusal shows that it must not run.
func (k *links) refused(id uint64, err *transport.RefusedError) {
	first, lasted := k.states.noteRefusal(id, k.time.now())
	k.states.noteFailure(id, err.Detail, k.time.now())
	k.states.update(id, func(s *linkState) { s.refusal = err.Detail })
	switch err.Code {
	case transport.RefusedCluster:
		k.bootstrapGuard.failOnForeignCluster(id, k.peers.self, err)
	case transport.RefusedProgram: // an initial member of the same cluster, since the cluster is checked first
		k.bootstrapGuard.noteAccepted(id)
	}
	if err.Code == transport.RefusedNode || err.Code == transport.RefusedCluster { // another node has the address
		k.addresses.tryAlternative(id)
	}
	if first {
		k.logRefusal(id, err)
	}
	if err.Node != k.peers.self { // this node rejects the peer
		return
	}
	switch err.Code {
	case transport.RefusedRemoved:
		if k.trustsRemoval(id, err) {
			k.life.fail(markRemoved(k.log, k.peers.self, fmt.Sprintf("as reported by node %d", id)))
		}
	case transport.RefusedCopy:
		k.life.fail(markCopy(k.log, k.peers.self, fmt.Sprintf("node %d says: %s", id, err.Detail)))
	case transport.RefusedIncarnation:
		if !k.isFromStranger(id, err) {
			k.yieldTo(id)
		}
		if fatal := k.fatalRefusal(id, err, lasted); fatal != nil {
			k.life.fail(fatal)
		}
	}
}

func (k *links) logRefusal(id uint64, err *transport.RefusedError) {
	logger := k.logger.With(zap.Uint64("peer", id), zap.Error(err))
	switch rejectsPeer := err.Node != k.peers.self; {
	case rejectsPeer && err.Code == transport.RefusedIncarnation:
		logger.Warn("peer refused: its data directory has changed, as after a restore or a failed mount. " +
			"Keep this node's directory, which may be the last copy of the data, and check the peer's volume")
	case rejectsPeer:
		logger.Warn("peer refused")
	case err.Code == transport.RefusedCluster:
		logger.Error("peer belongs to another cluster: a new node joins that one by --join, on an empty data " +
			"directory. After a restore, keep the restored directory instead: the peer was restored differently, " +
			"or has bootstrapped an empty cluster. Keep any directory with data, which may be the last copy")
	default:
		logger.Error("peer refuses this node")
	}
}

// isFromThisCluster reports whether a rejection provably comes from this node's cluster. The cluster ID is not enough,
// because it may be derived from names that another installation also uses.
func (k *links) isFromThisCluster(id uint64, err *transport.RefusedError) bool {
	return err.Former || err.By != 0 && err.By == k.knownIncarnation(id)
}

// isFromStranger reports whether a rejection comes from a different incarnation than the known member.
func (k *links) isFromStranger(id uint64, err *transport.RefusedError) bool {
	known := k.knownIncarnation(id)
	return err.By != 0 && known != 0 && err.By != known
}

// knownIncarnation returns a member's incarnation, or 0. An incarnation recorded on first contact proves nothing for a
// non-member, because any peer with an unknown ID is admitted.
func (k *links) knownIncarnation(id uint64) uint64 {
	m, isMember := k.peers.members().find(id)
	if isMember && m.Incarnation == 0 {
		return k.log.AdmittedPeers()[id]
	}
	return m.Incarnation
}

// trustsRemoval reports whether this node takes a peer's word for its removal, which is permanent.
func (k *links) trustsRemoval(id uint64, err *transport.RefusedError) bool {
	ms := k.peers.members()
	nothingToLose := ms.incarnationOf(id) == 0 && ms.incarnationOf(k.peers.self) != k.peers.process.incarnation &&
		!k.hasEntries()
	return k.isFromThisCluster(id, err) || nothingToLose
}

func (k *links) hasEntries() bool { return lastIndex(k.log) > raftlog.InitialPosition.Index }

// fatalRefusal decides whether this node must stop because a peer rejects its incarnation, and returns the error if so.
//
// A single rejection is conclusive if it is based on a later membership of the same log than the one that lists this
// node. Otherwise the peer may be lagging or belong to another cluster, so a previously admitted node only stops after
// all members have rejected it for some time. A fresh data directory gives up sooner, especially while it could
// bootstrap a second cluster with other wiped nodes.
func (k *links) fatalRefusal(id uint64, err *transport.RefusedError, lasted time.Duration) error {
	self := k.peers.self
	incarnation := k.peers.process.incarnation
	ms, index := k.peers.membersAsOf(k.index.applied())
	listed := ms.incarnationOf(self) == incarnation
	decisive := listed && index > 0 && k.isFromThisCluster(id, err)
	// A peer without a logged incarnation may be the survivor of an earlier cluster with this ID. Its index then counts
	// another log, and stopping would preempt the halt that records the loss. Before gate.Clones, nothing would halt.
	maySurvive := ms.incarnationOf(id) == 0 && ms.version() >= gate.Clones
	replaced := &ReplacedError{NodeID: self, Incarnation: incarnation, Peer: id, Detail: err.Detail}
	switch {
	case decisive && err.Index <= index: // the peer has yet to apply this node's admission
		return nil
	case decisive && !maySurvive || err.Former:
		return replaced
	}
	k.states.update(id, func(s *linkState) { s.rejects = true })
	mayAccept := func(m Member) bool { return m.ID != self && !k.states.get(m.ID).rejects }
	allReject := !slices.ContainsFunc(ms.Members, mayAccept)
	isolated := lasted > k.time.requestTimeout && !k.states.anyConnected()
	isNew := !listed && !k.hasEntries()
	switch {
	case isNew && (allReject || isolated || lasted > bootstrapRefusalMax && k.bootstrapGuard.isWaiting()):
		return &WipedError{NodeID: self, Incarnation: incarnation, Peer: id, Detail: err.Detail}
	case len(k.log.Changes(index)) > 0 && index < k.index.committed(): // the applied membership is stale
		return nil
	case listed && len(ms.Members) == 1: // a second cluster that accepts writes
		return replaced
	case allReject && isolated:
		replaced.Presumed = true
		return replaced
	}
	return nil
}

// describe returns the statistics of all other members.
func (k *links) describe() map[uint64]Peer {
	known := k.peers.stats()
	peers := make(map[uint64]Peer, len(known))
	for _, m := range k.peers.members().Members {
		if m.ID != k.peers.self {
			peers[m.ID] = Peer{known[m.ID], k.roundTrips.read(m.ID), k.states.get(m.ID).why}
		}
	}
	return peers
}

// markRemoved records durably that this node was removed, and returns the error to stop with.
func markRemoved(log *raftlog.Log, id uint64, how string) error {
	if err := log.MarkRemoved(); err != nil {
		return err
	}
	return &RemovedError{NodeID: id, Detail: how}
}

// A peer may be unreachable for unreachedQuiet before that is logged, because the nodes of a cluster do not all start
// at once. It is then logged again after every unreachedAgain.
const (
	unreachedQuiet = 5 * time.Second
	unreachedAgain = time.Hour
)

// linkStates holds the connection state for each peer. It is safe for concurrent use.
type linkStates struct {
	mu    sync.Mutex
	peers map[uint64]linkState
}

// linkState is the state of a peer connection since the last successful handshake.
type linkState struct {
	connected  bool
	portClosed bool          // its host refused the last attempt to connect
	hangsUp    bool          // see health.Member
	why        string        // why the last dial failed
	refusal    string        // see health.Member
	logAt      time.Duration // when to log a failed attempt; 0 before the first one

	refused      bool // one of the two nodes has rejected the other
	refusedSince time.Duration
	rejects      bool // the last attempt failed because the peer rejects this node's incarnation
	yielded      bool // this node has transferred leadership because of the refusal: see leaderTransfer.yieldTo
}

func (l *linkStates) get(id uint64) linkState {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.peers[id]
}

// update calls change with the lock held.
func (l *linkStates) update(id uint64, change func(*linkState)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.peers[id]
	change(&s)
	l.peers[id] = s
}

func (l *linkStates) hasYielded(id uint64) bool { return l.get(id).yielded }
func (l *linkStates) noteYielded(id uint64)     { l.update(id, func(s *linkState) { s.yielded = true }) }

// forget is called when a member is removed or replaced. It keeps only the reason of the last failed attempt.
func (l *linkStates) forget(id uint64) {
	l.update(id, func(s *linkState) { *s = linkState{why: s.why, logAt: s.logAt} })
}

// noteFailure records a failed attempt to connect, and reports whether to log it.
func (l *linkStates) noteFailure(id uint64, why string, now time.Duration) (log bool) {
	l.update(id, func(s *linkState) {
		s.connected = false
		s.rejects = false
		s.why = why
		if s.logAt == 0 {
			s.logAt = now + unreachedQuiet
		}
		log = now >= s.logAt
		if log {
			s.logAt = now + unreachedAgain
		}
	})
	return log
}

// noteRefusal records a refusal. It returns whether it is the first one, and how long the refusals have lasted.
func (l *linkStates) noteRefusal(id uint64, now time.Duration) (first bool, lasted time.Duration) {
	l.update(id, func(s *linkState) {
		first = !s.refused
		if first {
			s.refused = true
			s.refusedSince = now
		}
		s.connected = false
		lasted = now - s.refusedSince
	})
	return first, lasted
}

func (l *linkStates) anyConnected() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.peers {
		if s.connected {
			return true
		}
	}
	return false
}

// ReplacedError reports that this data directory no longer represents the member: it was replaced, or its history has
// diverged. It must never be admitted in the member's place.
type ReplacedError struct {
	NodeID, Incarnation uint64
	Peer                uint64 // the node from which this one has learned it
	Detail              string
	// Presumed indicates that no refusal was a proof. The addresses may have led to another installation, so a later
	// start may succeed.
	Presumed bool
}

func (e *ReplacedError) Error() string {
	return fmt.Sprintf("node %d is refused by node %d: %s. Another data directory has taken the place of this one, "+
		"or this one has a history of its own. If node %d runs elsewhere, leave this process stopped. Otherwise "+
		"check the addresses of the peers, and start the node on its newest data directory, or on an empty one "+
		"once the others have a leader and you have checked their data. Keep this directory: if they have lost "+
		"theirs, it may be the last copy",
		e.NodeID, e.Peer, e.Detail, e.NodeID)
}

// WipedError reports that this node has come back under its id without its data.
type WipedError struct {
	NodeID, Incarnation uint64
	Peer                uint64 // the node that rejected this one
	Detail              string
}

func (e *WipedError) Error() string {
	return fmt.Sprintf("node %d is refused by node %d: %s. A node that has lost its data directory may have "+
		"forgotten votes and acknowledged writes, so it must not return under its old id. Put the old directory "+
		"back; or, if it is gone for good, send RAFT REPLACE %d %016x to another node and start this one again. "+
		"If a majority has lost its data, run `redoubt recover --plan` at a node that has not",
		e.NodeID, e.Peer, e.Detail, e.NodeID, e.Incarnation)
}

// RemovedError reports that this node was removed from its cluster.
type RemovedError struct {
	NodeID uint64
	Detail string
}

func (e *RemovedError) Error() string {
	return fmt.Sprintf("node %d was removed from the cluster (%s). To add it again under a new id, start it with "+
		"redoubt.Join on an empty data directory", e.NodeID, e.Detail)
}
