package server

import (
	"context"
	"sync/atomic"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/await"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/faces"
	"redoubt/server/internal/commands"
)

// A starting node that finds no other node to serve its clients gives them sessions, and refuses most calls with
// LOADING. There are two stages. Until the node has started, the engine must not be asked anything and the users of
// the cluster are unknown. A session is then "early": it executes only INFO and commands about its own connection.
// Afterwards the node may still lack a part of the log, and executes what Redis executes while it loads its file.

// stateEngine is the part of Engine that nodeState needs.
type stateEngine interface {
	Opened() <-chan struct{}
	Started() <-chan struct{}
	Members() []nodeinfo.Member
	Behind() bool
	Loading() bool
	Version() uint32
	Settings() fsm.Settings
}

// nodeState tells how far the node has come since its start, and at which version its cluster is.
type nodeState struct {
	engine     stateEngine
	desk       command.Desk // nil unless the node waits to start
	extensions extensions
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

// mayLackUsers reports whether the cluster may have had users before this node's start that the node does not know yet.
// A node without a leader is not loading, but has not even applied the end of its own log.
func (n *nodeState) mayLackUsers(users *access.Users) bool {
	return n.isOpen() && !users.IsConfirmed() && len(n.engine.Members()) > 1
}

// authenticate is access.Users.Authenticate. It also reports whether a refusal may be due to outdated users.
func (n *nodeState) authenticate(
	users *access.Users, name string, password acl.PasswordHash,
) (now *acl.Users, user *acl.User, unsure bool) {
	unsure = n.mayLackUsers(users)
	now, user = users.Authenticate(name, password)
	return now, user, unsure && (n.mayLackUsers(users) || users.Current() != now)
}

// hasStarted reports whether the node has its data and knows whether it is behind. If so, the server has its users.
func (n *nodeState) hasStarted() bool {
	if !n.started.Load() && await.IsClosed(n.engine.Started()) {
		n.loadUsers()
		n.started.Store(true)
	}
	return n.started.Load()
}

// Version returns the version of the cluster as far as it is known, for command.Table.Admit.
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
	return n.extensions.IsGuest()
}

func (n *nodeState) awaitVersions(ctx context.Context) error { return n.extensions.AwaitVersions(ctx) }

// reaches reports whether the cluster is at a version. It waits if the version is about to be raised.
func (n *nodeState) reaches(ctx context.Context, version uint32) bool {
	return n.engine.Settings().Version >= version ||
		n.awaitVersions(ctx) == nil && n.engine.Settings().Version >= version
}

// isLoading reports whether the session has to treat the node as loading.
func (s *session) isLoading() bool {
	return s.early || s.engine.Loading() || s.node.isJoining()
}

// noteStart ends the early stage if the node has started. Protected mode has admitted the client by the initial
// users, and the users of the cluster may now exclude it.
func (s *session) noteStart() {
	s.early = !s.node.hasStarted()
	if !s.early && !s.Login.JoinOnly && s.protection.Refuses(s.Conn.Conn) {
		s.deny()
	}
}

// worksLoading reports whether a loading node executes a command for this session. A node that knows no users may
// just have joined a cluster that has some, so nobody may change that node yet.
func (s *session) worksLoading(e *commands.Entry, args [][]byte) bool {
	if command.Inquires(e.Spec, args) { // a new shard loads until its other founders have had an answer
		return !s.early || s.node.isWaiting()
	}
	if s.early {
		return e.WorksLoading() && !e.Guarded && !e.Slow && e.ConcernsConnection() ||
			e.Spec.Name == "INFO" && s.Options.Kind != faces.SentinelPort
	}
	users := s.Who.Users()
	return e.WorksLoading() && (!e.Guarded || e.ShowsNode || users.Version != 0 || !users.Default().NoPass())
}

// appliedVersion returns the version of the cluster in the state of this node.
func (n *nodeState) appliedVersion() uint32 {
	if !n.isOpen() {
		return gate.First
	}
	return n.engine.Settings().Version
}

// refusesWrite reports whether a call is a write, and this node a read-only learner. As in Redis, such a call is
// refused before it is queued or blocks. The engine would refuse it only when it is executed.
func (n *nodeState) refusesWrite(spec *command.Spec, args [][]byte) bool {
	if spec.Flags&command.Write == 0 {
		return false
	}
	_, refuses := n.extensions.ReplicaReadOnly()
	return refuses && spec.MayWrite(args)
}

// isJoining reports whether the node was founded as a shard, and lacks the users of its cluster. Such a node counts as
// loading. The node must have opened its data.
func (n *nodeState) isJoining() bool {
	if n.joined.Load() {
		return false
	}
	if n.shards.Joining() {
		return true
	}
	n.refreshUsers() // the state has them a moment before the server hears of them
	n.joined.Store(true)
	return false
}

// watchRemoval notes whether the node's shard has left its cluster, and dismisses its clients then, until ctx ends.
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
