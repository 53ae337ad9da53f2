package redoubt

import (
	"context"
	"net"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/node"
	"redoubt/internal/resp"
	"redoubt/raftnode"
)

// Engine is a Node in the form that package server needs:
//
//	srv := server.New(server.Config{}, node.Table(), node.Engine())
//
// Its methods are for the server. A program uses those of Node.
type Engine struct{ *Node }

// Engine returns the node for a server. A node can have one server at a time.
func (n *Node) Engine() Engine { return Engine{n} }

// Do executes the calls of a request and fills in the replies: see server.Engine.
func (e Engine) Do(req *fsm.Request) error { return e.node.Do(req) }

// TryRead is Do for reads that can be answered from memory. It does not wait: see server.Engine.
func (e Engine) TryRead(req *fsm.Request, passed bool, ready func(error)) command.Progress {
	return e.node.TryRead(req, passed, ready)
}

// BeginWrite is Do for a request with a write. It does not wait: see server.Engine.
func (e Engine) BeginWrite(req *fsm.Request, done func(error)) command.Progress {
	return e.node.BeginWrite(req, done)
}

// Awaited says how many more writes the next entry waits for: see server.Engine.
func (e Engine) Awaited() int { return e.node.Awaited() }

// Broadcast sends what a client has published to the other nodes, and to the subscribers in this program.
func (e Engine) Broadcast(message []byte) { e.node.BroadcastFromClient(message) }

// Opened, Started, Behind, Loading and Current say how far this node has caught up with its cluster: see server.Engine.

// Opened is closed once Load has opened the data.
func (e Engine) Opened() <-chan struct{} { return e.node.Opened() }

// Started is closed once the node knows whether it is behind.
func (e Engine) Started() <-chan struct{} { return e.node.Started() }

// Behind says that another node should serve the clients.
func (e Engine) Behind() bool { return e.node.Behind() }

// Loading is Behind of a node that was not up to date since its start.
func (e Engine) Loading() bool { return e.node.Loading() }

// Current says that this node can serve the clients of others.
func (e Engine) Current() bool { return e.node.Current() }

// Relay has another node serve a client: see server.Engine.
func (e Engine) Relay(to uint64, about []byte, secret bool) (carry func(client net.Conn), err error) {
	return e.node.Relay(to, about, secret)
}

// CanRelay says whether Relay has anybody to ask.
func (e Engine) CanRelay() bool { return e.node.CanRelay() }

// SetRelayed sets who serves the clients of other nodes.
func (e Engine) SetRelayed(take func(from uint64, about []byte, client net.Conn) error) {
	e.node.SetRelayed(take)
}

// HasSecret says whether the cluster has a secret that joining nodes prove.
func (e Engine) HasSecret() bool { return e.node.HasSecret() }

// View is Node.View.
func (e Engine) View() command.View { return e.node.View() }

// TimeOfDay returns the time that the cluster goes by, also if this node's clock is wrong.
func (e Engine) TimeOfDay() time.Time { return e.node.TimeOfDay() }

// Members is Node.Members.
func (e Engine) Members() []command.Member { return e.node.Members() }

// Progress is Node.Progress.
func (e Engine) Progress(ctx context.Context) ([]command.Member, error) { return e.node.Progress(ctx) }

// What packages server and metrics ask of a node.

// Table returns all commands of the node, for server.New.
func (n *Node) Table() *command.Table { return n.node.Table() }

// Status returns what INFO, ROLE and RAFT STATUS report. Only the leader knows how far the other members are.
func (n *Node) Status() command.Status { return n.node.Status() }

// Version returns the version of the cluster: what all nodes support.
func (n *Node) Version() uint32 { return n.node.Version() }

// Memory returns the size of the data set and its limit.
func (n *Node) Memory() fsm.Memory { return n.node.Memory() }

// Settings returns the parameters of the cluster.
func (n *Node) Settings() fsm.Settings { return n.node.Settings() }

// Users returns the users of the cluster.
func (n *Node) Users() *fsm.Users { return n.node.Users() }

// Raft executes a subcommand of RAFT. args[0] is RAFT itself.
func (n *Node) Raft(ctx context.Context, args [][]byte) resp.Reply { return n.node.Raft(ctx, args) }

// Observe makes the node report what it applies. An observer replaces the one before.
func (n *Node) Observe(o fsm.Observer) { n.node.Observe(o) }

// Broadcast sends a message to all other nodes outside the log. Each receives it at most once, and the
// messages of a node in their order. It does not wait.
func (n *Node) Broadcast(message []byte) { n.node.Broadcast(message) }

// Listen makes the node pass on what other nodes broadcast. A handler replaces the one before.
func (n *Node) Listen(h command.BroadcastHandler) { n.node.Listen(h) }

// Time makes the node report how long its background work takes. note must not wait, and may be called by
// several goroutines at a time.
func (n *Node) Time(note func(event Event, took time.Duration)) { n.node.Time(note) }

// Figures returns the counters and measurements of the node. It asks no other node.
func (n *Node) Figures() Figures { return n.node.Figures() }

// Types of Figures, which package metrics shows to Prometheus.
type (
	// Figures are the counters and measurements of a node since it was opened.
	Figures = node.Figures
	// EngineFigures are those of one of its two Pebble databases.
	EngineFigures = node.EngineFigures
	// Event is a kind of background work that takes time.
	Event = command.Event
	// Peer is the connection to another member.
	Peer = raftnode.Peer
)
