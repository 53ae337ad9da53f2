package redoubt

import (
	"context"
	"net"
	"time"

	"redoubt/fsm"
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

// Engine is a Node in the form that package server needs:
//
//	srv := server.New(server.Config{}, node.Table(), node.Engine())
//
// Its methods are for the server. A program uses those of Node.
type Engine struct{ *Node }

// Engine returns the node for a server. A node can have one server at a time.
func (n *Node) Engine() Engine { return Engine{n} }

// Table returns all commands of the node, for server.New.
func (n *Node) Table() *command.Table { return n.node.Table() }

// Do executes the calls of a request and fills in the replies: see server.Engine.
func (e Engine) Do(req *fsm.Request) error { return e.node.Requests().Do(req) }

// TryRead is Do for reads that can be answered from memory. It does not wait: see server.Engine.
func (e Engine) TryRead(req *fsm.Request, passed bool, ready func(error)) nodeinfo.Progress {
	return e.node.Requests().TryRead(req, passed, ready)
}

// BeginWrite is Do for a request with a write. It does not wait: see server.Engine.
func (e Engine) BeginWrite(req *fsm.Request, done func(error)) nodeinfo.Progress {
	return e.node.Requests().BeginWrite(req, done)
}

// AwaitVersions waits while the version of the cluster is about to be raised, for a call that would be refused until
// then.
func (e Engine) AwaitVersions(ctx context.Context) error { return e.node.AwaitVersions(ctx) }

// OfferSettings adds values of cluster-wide settings, as CONFIG GET shows them, to those of Config.
func (e Engine) OfferSettings(values map[string]string) { e.node.OfferSettings(values) }

// IsGuest reports whether the node has joined a cluster that other nodes had founded, and is not its only member.
func (e Engine) IsGuest() bool { return e.node.HasJoined() }

// Shards returns the node's access to the other shards.
func (e Engine) Shards() link.Cluster { return e.node.Shards() }

// Broadcast sends what a client has published to the other nodes, and to the subscribers in this program.
func (e Engine) Broadcast(message []byte) { e.node.BroadcastFromClient(message) }

// Deliveries returns the node's means to confirm that messages reach the other nodes.
func (e Engine) Deliveries() nodeinfo.Deliveries { return e.node.Deliveries() }

// Opened is closed once Load has opened the data.
func (e Engine) Opened() <-chan struct{} { return e.node.Opened() }

// Started is closed once the node knows whether it is behind its cluster.
func (e Engine) Started() <-chan struct{} { return e.node.CatchUp().Started() }

// Behind reports whether another node should serve the clients.
func (e Engine) Behind() bool { return e.node.CatchUp().Behind() }

// Loading reports whether the node is behind and has not caught up since its start.
func (e Engine) Loading() bool { return e.node.CatchUp().Loading() }

// Current reports whether this node can serve the clients of others.
func (e Engine) Current() bool { return e.node.Current() }

// Relay has another node serve a client: see server.Engine.
func (e Engine) Relay(to uint64, about []byte, secret bool) (carry func(client net.Conn), err error) {
	return e.node.Relay(to, about, secret)
}

// CanRelay reports whether another node is likely to accept a client that this node relays.
func (e Engine) CanRelay() bool { return e.node.CanRelay() }

// SetRelayed sets the receiver of the clients that other nodes relay to this one.
func (e Engine) SetRelayed(take func(from uint64, about []byte, client net.Conn) error) {
	e.node.SetRelayed(take)
}

// Synced returns a function that reports whether this node has on disk the writes that it had acknowledged before the
// call.
func (e Engine) Synced() func() bool { return e.node.Synced() }

// HasSecret reports whether the cluster has a secret that joining nodes prove.
func (e Engine) HasSecret() bool { return e.node.HasSecret() }

// PeerTLS returns Config.PeerTLS as it was last set.
func (e Engine) PeerTLS() PeerTLS { return PeerTLS(e.node.PeerTLS()) }

// SetPeerTLS changes Config.PeerTLS. It turns TLS neither on nor off.
func (e Engine) SetPeerTLS(mode PeerTLS) { e.node.SetPeerTLS(transport.TLSMode(mode)) }

// ReplicaReadOnly returns the setting replica-read-only, and whether the node refuses writes because of it.
func (e Engine) ReplicaReadOnly() (set, refuses bool) { return e.node.ReplicaReadOnly() }

// View is Node.View.
func (e Engine) View() nodeinfo.View { return e.node.View() }

// TimeOfDay returns the time that the cluster goes by, also if this node's clock is wrong.
func (e Engine) TimeOfDay() time.Time { return e.node.TimeOfDay() }

// Members is Node.Members.
func (e Engine) Members() []nodeinfo.Member { return e.node.Members() }

// Progress is Node.Progress.
func (e Engine) Progress(ctx context.Context) ([]nodeinfo.Member, error) { return e.node.Progress(ctx) }

// Status returns what INFO, ROLE and RAFT STATUS report. Only the leader knows the progress of the other members.
func (e Engine) Status() nodeinfo.Status { return e.node.Status() }

// Internal is what Redoubt's own server needs beyond the API. It may change in any release.
type Internal interface {
	// BriefStatus is cheap enough for polling. It lacks the figures of the state and the members' progress.
	BriefStatus() nodeinfo.Status
	// Stalls returns what has held up the node during a wait that ends now.
	Stalls(wait time.Duration) phase.Times
	// OpeningStall returns the id of the node, and how long the writes that open its data have made no progress.
	OpeningStall() (id uint64, stalled time.Duration)
	// Durable returns the index of the last applied entry that a majority has synced.
	Durable() uint64
}

// Internal returns the methods that are no part of the API.
func (e Engine) Internal() Internal { return e.node }

// Version returns the version of the cluster, which is the newest version that all nodes support.
func (e Engine) Version() uint32 { return e.node.Version() }

// Memory returns the size of the data set and its limit.
func (e Engine) Memory() fsm.Memory { return e.node.Memory() }

// Settings returns the parameters of the cluster.
func (e Engine) Settings() fsm.Settings { return e.node.Settings() }

// Users returns the users of the cluster.
func (e Engine) Users() *fsm.Users { return e.node.Users() }

// Raft executes a subcommand of RAFT. args[0] is RAFT itself.
func (e Engine) Raft(ctx context.Context, args [][]byte) resp.Reply { return e.node.Raft(ctx, args) }

// Observe sets the observer of what the node applies, and replaces the previous observer.
func (e Engine) Observe(o fsm.Observer) { e.node.Observe(o) }

// Listen sets the receiver of what other nodes broadcast, and replaces the previous receiver.
func (e Engine) Listen(h nodeinfo.BroadcastHandler) { e.node.Listen(h) }

// Time makes the node call note with the duration of each piece of background work. note must not block, and must be
// safe for concurrent use.
func (e Engine) Time(note func(event Event, took time.Duration)) { e.node.Time(note) }

// Figures returns the counters and measurements of the node. It asks no other node.
func (n *Node) Figures() Figures { return n.node.Figures() }

// Types of Figures, which package metrics shows to Prometheus.
type (
	// Figures are the counters and measurements of a node since it was opened.
	Figures = node.Figures
	// EngineFigures are the figures of one of the two Pebble databases of a node.
	EngineFigures = replica.EngineFigures
	// Event is a kind of background work that takes time.
	Event = nodeinfo.Event
	// Peer is the connection to another member.
	Peer = raftnode.Peer
)

// The names in this file were released, and Redoubt itself no longer uses them.

// Awaited returns 0. It remains for programs that were written against an earlier release.
func (Engine) Awaited() int { return 0 }

// Broadcast sends a message to all other nodes outside the log. Each receives it at most once, and the
// messages of a node in their order. It does not wait.
func (n *Node) Broadcast(message []byte) { n.node.Broadcast(message) }

// Status is Engine.Status.
func (n *Node) Status() nodeinfo.Status { return n.Engine().Status() }

// Version is Engine.Version.
func (n *Node) Version() uint32 { return n.Engine().Version() }

// Memory is Engine.Memory.
func (n *Node) Memory() fsm.Memory { return n.Engine().Memory() }

// Settings is Engine.Settings.
func (n *Node) Settings() fsm.Settings { return n.Engine().Settings() }

// Users is Engine.Users.
func (n *Node) Users() *fsm.Users { return n.Engine().Users() }

// Raft is Engine.Raft.
func (n *Node) Raft(ctx context.Context, args [][]byte) resp.Reply { return n.Engine().Raft(ctx, args) }

// Observe is Engine.Observe.
func (n *Node) Observe(o fsm.Observer) { n.Engine().Observe(o) }

// Listen is Engine.Listen.
func (n *Node) Listen(h nodeinfo.BroadcastHandler) { n.Engine().Listen(h) }

// Time is Engine.Time.
func (n *Node) Time(note func(event Event, took time.Duration)) { n.Engine().Time(note) }
