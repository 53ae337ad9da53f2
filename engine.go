package redoubt

import (
	"context"
	"net"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/node"
	"redoubt/internal/node/replica"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

// Engine adapts a Node for package server:
//
//	srv := server.New(server.Config{}, node.Table(), node.Engine())
//
// Its methods are meant for the server. Applications should use the methods of Node.
type Engine struct{ *Node }

// Engine returns the adapter to pass to server.New. A node supports one server at a time.
func (n *Node) Engine() Engine { return Engine{n} }

// Table returns the node's built-in and custom commands, to pass to server.New.
func (n *Node) Table() *command.Table { return n.node.Table() }

// Do executes a request and fills in its replies. See server.Engine.
func (e Engine) Do(req *fsm.Request) error { return e.node.Requests().Do(req) }

// TryRead is a non-blocking Do for reads that can be served from memory. See server.Engine.
func (e Engine) TryRead(req *fsm.Request, passed bool, ready func(error)) nodeinfo.Progress {
	return e.node.Requests().TryRead(req, passed, ready)
}

// BeginWrite is a non-blocking Do for requests that contain a write. See server.Engine.
func (e Engine) BeginWrite(req *fsm.Request, done func(error)) nodeinfo.Progress {
	return e.node.Requests().BeginWrite(req, done)
}

// AwaitVersions waits for an imminent cluster version increase, so that a command that depends on it is not rejected.
func (e Engine) AwaitVersions(ctx context.Context) error { return e.node.AwaitVersions(ctx) }

// OfferSettings supplements the cluster-wide settings in Config. Values use the format of CONFIG GET.
// Pass all in one call: a setting that is left out and then added counts as edited. A server adds its users.
func (e Engine) OfferSettings(values map[string]string) { e.node.OfferSettings(values) }

// IsGuest reports whether the node joined an existing cluster and is not its only member.
func (e Engine) IsGuest() bool { return e.node.HasJoined() }

// Shards returns the node's links to the other shards.
func (e Engine) Shards() link.Cluster { return e.node.Shards() }

// Broadcast sends a client's published message to the other nodes and to in-process subscribers.
func (e Engine) Broadcast(message []byte) { e.node.BroadcastFromClient(message) }

// Deliveries returns the interface for confirming that messages have reached the other nodes.
func (e Engine) Deliveries() nodeinfo.Deliveries { return e.node.Deliveries() }

// Opened is closed once Load has opened the data.
func (e Engine) Opened() <-chan struct{} { return e.node.Opened() }

// Started is closed once the node knows whether it is behind its cluster.
func (e Engine) Started() <-chan struct{} { return e.node.CatchUp().Started() }

// Behind reports whether this node lags so far that another should serve its clients.
func (e Engine) Behind() bool { return e.node.CatchUp().Behind() }

// Loading reports whether the node is behind and has not caught up since startup.
func (e Engine) Loading() bool { return e.node.CatchUp().Loading() }

// Current reports whether this node can serve clients relayed by other nodes.
func (e Engine) Current() bool { return e.node.Current() }

// Relay asks another node to serve a client connection. See server.Engine.
func (e Engine) Relay(to uint64, about []byte, secret bool) (carry func(client net.Conn), err error) {
	return e.node.Relay(to, about, secret)
}

// CanRelay reports whether another node is likely to accept a client that this node relays.
func (e Engine) CanRelay() bool { return e.node.CanRelay() }

// SetRelayed sets the handler for client connections relayed to this node.
func (e Engine) SetRelayed(take func(from uint64, about []byte, client net.Conn) error) {
	e.node.SetRelayed(take)
}

// Synced returns a function that reports whether this node has synced all writes acknowledged before Synced was called.
func (e Engine) Synced() func() bool { return e.node.Synced() }

// HasSecret reports whether joining nodes must authenticate with a cluster secret.
func (e Engine) HasSecret() bool { return e.node.HasSecret() }

// PeerTLS returns the current peer TLS mode.
func (e Engine) PeerTLS() PeerTLS { return PeerTLS(e.node.PeerTLS()) }

// SetPeerTLS changes the peer TLS mode. It cannot turn TLS on or off.
func (e Engine) SetPeerTLS(mode PeerTLS) { e.node.SetPeerTLS(transport.TLSMode(mode)) }

// ReplicaReadOnly returns the replica-read-only setting, and whether it currently makes the node reject writes.
func (e Engine) ReplicaReadOnly() (set, refuses bool) { return e.node.ReplicaReadOnly() }

// View is Node.View.
func (e Engine) View() nodeinfo.View { return e.node.View() }

// TimeOfDay returns the cluster's wall-clock time, even if this node's own clock is wrong.
func (e Engine) TimeOfDay() time.Time { return e.node.TimeOfDay() }

// Members is Node.Members.
func (e Engine) Members() []nodeinfo.Member { return e.node.Members() }

// Progress is Node.Progress.
func (e Engine) Progress(ctx context.Context) ([]nodeinfo.Member, error) { return e.node.Progress(ctx) }

// Internal holds additional methods for Redoubt's own server. It may change in any release.
type Internal interface {
	// BriefStatus is cheap enough to poll. It omits state machine statistics and replication progress.
	BriefStatus() nodeinfo.Status
	// Stalls reports what delayed the node during a wait that has just ended.
	Stalls(wait time.Duration) phase.Times
	// RecentLoad reports the costliest calls and their clients.
	RecentLoad() load.Report
	// OpeningStall returns the node's id, and how long disk writes have been stalled while it opens its data.
	OpeningStall() (id uint64, stalled time.Duration)
	// Durable returns the index of the last applied entry that a majority has synced.
	Durable() uint64
	// Published returns the last entry that readers see, and the highest key version after it.
	Published() (index, version uint64)
	// LastWrite returns an index at or after the last entry that is more than upkeep, such as a sweep of expired keys.
	// It does not look at the entries up to after.
	LastWrite(after uint64) uint64
	// PaceBulk charges bytes to the bulk I/O budget, and waits until they are within it.
	PaceBulk(bytes int64)
}

// Internal returns methods that are not part of the API.
func (e Engine) Internal() Internal { return e.node }

// Version returns the cluster version, which every node supports.
func (e Engine) Version() uint32 { return e.node.Version() }

// Memory returns the size of the data set and its limit.
func (e Engine) Memory() fsm.Memory { return e.node.Memory() }

// Settings returns the cluster-wide settings.
func (e Engine) Settings() fsm.Settings { return e.node.Settings() }

// Users returns the cluster's ACL users.
func (e Engine) Users() *fsm.Users { return e.node.Users() }

// Raft executes a RAFT subcommand. args[0] is "RAFT".
func (e Engine) Raft(ctx context.Context, args [][]byte) resp.Reply { return e.node.Raft(ctx, args) }

// Observe sets the observer of applied changes, replacing any previous one.
func (e Engine) Observe(o fsm.Observer) { e.node.Observe(o) }

// Listen sets the handler for broadcasts from other nodes, replacing any previous one.
func (e Engine) Listen(h nodeinfo.BroadcastHandler) { e.node.Listen(h) }

// Time registers note to receive the duration of each background operation. note must not block, and must be safe for
// concurrent use.
func (e Engine) Time(note func(event Event, took time.Duration)) { e.node.Time(note) }

// Figures returns this node's metrics without contacting any other node.
func (n *Node) Figures() Figures { return n.node.Figures() }

// These types describe the metrics that package metrics exports to Prometheus.
type (
	// Figures holds a node's metrics since it was opened.
	Figures = node.Figures
	// EngineFigures holds the metrics for one of the node's two Pebble databases.
	EngineFigures = replica.EngineFigures
	// Event identifies a kind of timed background operation.
	Event = nodeinfo.Event
	// Peer describes the connection to another member.
	Peer = raftnode.Peer
)

// Awaited always returns 0.
//
// Deprecated: Nothing uses the result.
func (Engine) Awaited() int { return 0 }

// Broadcast sends a message to all other nodes, bypassing the log. Delivery is at most once and ordered per sender.
// Broadcast does not block.
//
// Deprecated: Send PUBLISH with Node.Do.
func (n *Node) Broadcast(message []byte) { n.node.Broadcast(message) }

// Version forwards to Engine.
//
// Deprecated: Use [Engine.Version].
func (n *Node) Version() uint32 { return n.Engine().Version() }

// Memory forwards to Engine.
//
// Deprecated: Use [Engine.Memory].
func (n *Node) Memory() fsm.Memory { return n.Engine().Memory() }

// Settings forwards to Engine.
//
// Deprecated: Use [Engine.Settings].
func (n *Node) Settings() fsm.Settings { return n.Engine().Settings() }

// Users forwards to Engine.
//
// Deprecated: Use [Engine.Users].
func (n *Node) Users() *fsm.Users { return n.Engine().Users() }

// Raft forwards to Engine.
//
// Deprecated: Use [Engine.Raft].
func (n *Node) Raft(ctx context.Context, args [][]byte) resp.Reply { return n.Engine().Raft(ctx, args) }

// Observe forwards to Engine.
//
// Deprecated: Use [Engine.Observe].
func (n *Node) Observe(o fsm.Observer) { n.Engine().Observe(o) }

// Listen forwards to Engine.
//
// Deprecated: Use [Engine.Listen].
func (n *Node) Listen(h nodeinfo.BroadcastHandler) { n.Engine().Listen(h) }

// Time forwards to Engine.
//
// Deprecated: Use [Engine.Time].
func (n *Node) Time(note func(event Event, took time.Duration)) { n.Engine().Time(note) }
