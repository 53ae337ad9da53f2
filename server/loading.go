package server

import (
	"context"
	"sync/atomic"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/await"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/commands"
)

// If a starting node cannot relay its clients, it serves them itself and answers most calls with LOADING. This happens
// in two stages. Until Engine.Started, the engine cannot execute requests and the cluster's users are unknown, so
// sessions are "early": they only execute INFO and connection commands. After that the node may still be catching up
// with the log, and accepts the commands that Redis accepts while loading its data set.

// stateEngine is the part of Engine that nodeState needs.
type stateEngine interface {
	Opened() <-chan struct{}
	Started() <-chan struct{}
	Behind() bool
	Loading() bool
	Version() uint32
	Settings() fsm.Settings
	HasJoined() bool
	AwaitVersions(ctx context.Context) error
	ReplicaReadOnly() (set, refuses bool)
}

// nodeState tracks the node's startup progress and the cluster version.
type nodeState struct {
	engine  stateEngine
	startup command.Desk // nil unless the node waits to start
	// loadUsers adopts the users of the node once its data is open. Only the first call has an effect.
	loadUsers func()
	started   atomic.Bool // hasStarted has returned true

	shards       link.Cluster
	refreshUsers func()
	joined       atomic.Bool // isJoining has returned false
	removed      atomic.Bool // the node's shard has left its cluster

	headStart atomic.Pointer[chan struct{}] // closed at the end of mirror.HeadStart; nil unless the shard is new
}

func (n *nodeState) isOpen() bool  { return await.IsClosed(n.engine.Opened()) }
func (n *nodeState) isReady() bool { return n.hasStarted() && !n.engine.Behind() && !n.isJoining() }

// isLoading reports whether the node has not been up to date since it started.
func (n *nodeState) isLoading() bool { return !n.hasStarted() || n.engine.Loading() || n.isJoining() }

// hasStarted reports whether the node has opened its data and knows whether it is behind. It loads the users before it
// first returns true.
func (n *nodeState) hasStarted() bool {
	if !n.started.Load() && await.IsClosed(n.engine.Started()) {
		n.loadUsers()
		n.started.Store(true)
	}
	return n.started.Load()
}

// Version returns the cluster version as far as it is known, for command.Table.Admit.
func (n *nodeState) Version() uint32 {
	if !n.isOpen() {
		return gate.First
	}
	return n.engine.Version()
}

// hasJoined reports whether the node has joined a cluster of other nodes, or belongs to a shard other than the home.
// The node must have opened its data.
func (n *nodeState) hasJoined() bool {
	if joining, v := n.shards.Joining(), n.shards.View(); joining || v != nil && v.Self != shard.Home {
		return true
	}
	return n.engine.HasJoined()
}

func (n *nodeState) awaitVersions(ctx context.Context) error { return n.engine.AwaitVersions(ctx) }

// reaches reports whether the cluster is at a version. It waits if the version is about to be raised.
func (n *nodeState) reaches(ctx context.Context, version uint32) bool {
	return n.engine.Settings().Version >= version ||
		n.awaitVersions(ctx) == nil && n.engine.Settings().Version >= version
}

// isLoading reports whether the session has to treat the node as loading.
func (s *session) isLoading() bool {
	return s.early || s.engine.Loading() || s.node.isJoining()
}

// noteStart ends the early stage once the node has started. It repeats the protected mode check, which was made against
// the initial users rather than the cluster's.
func (s *session) noteStart() {
	s.early = !s.node.hasStarted()
	if !s.early && !s.Login.JoinOnly && s.protection.Refuses(s.Conn.Conn) {
		s.deny()
	}
}

// worksLoading reports whether the session may run a command while the node is loading. A node without users may just
// have joined a cluster that has some, so it does not let anyone reconfigure it yet.
func (s *session) worksLoading(e *commands.Entry, args [][]byte) bool {
	if command.Inquires(e.Spec, args) { // a new shard loads until its other initial members are answered
		return !s.early || s.node.isWaiting()
	}
	if s.early {
		return e.WorksLoading() && !e.Guarded && !e.Slow && e.ConcernsConnection() ||
			e.Spec.Name == "INFO" && s.Options.Kind != emulation.SentinelPort
	}
	users := s.Who.Users()
	return e.WorksLoading() && (!e.Guarded || e.ShowsNode || users.Version != 0 || !users.Default().NoPass())
}

// appliedVersion returns the cluster version in this node's state.
func (n *nodeState) appliedVersion() uint32 {
	if !n.isOpen() {
		return gate.First
	}
	return n.engine.Settings().Version
}

// refusesWrite reports whether a call is a write to a read-only learner. The engine would also reject it, but Redis
// does so earlier, before the call is queued or blocks.
func (n *nodeState) refusesWrite(spec *command.Spec, args [][]byte) bool {
	if spec.Flags&command.Write == 0 {
		return false
	}
	_, refuses := n.engine.ReplicaReadOnly()
	return refuses && spec.MayWrite(args)
}

// isJoining reports whether the node was bootstrapped as a new shard and has not received the cluster's users yet. Such
// a node counts as loading. The node's data must be open.
func (n *nodeState) isJoining() bool {
	if n.joined.Load() {
		return false
	}
	if n.shards.Joining() {
		return true
	}
	n.refreshUsers() // the users reach the state just before the server is notified
	n.joined.Store(true)
	return false
}

// watchRemoval disconnects the clients when the node's shard is removed from the cluster. It runs until ctx is done.
func (n *nodeState) watchRemoval(ctx context.Context, clients *registry, log *zap.Logger) {
	for {
		changed, v := n.shards.Changed(), n.shards.View()
		if removed := v != nil && v.Removed(); n.removed.Swap(removed) != removed && removed {
			log.Warn("this shard was removed from its cluster: it has no slots, and its nodes can be stopped",
				zap.Uint32("shard", uint32(v.Self)))
			go dismissAll(ctx, clients)
		}
		if !await.Receive(ctx, changed) {
			return
		}
	}
}
