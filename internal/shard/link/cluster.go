// Package link connects a node to the other shards, at their ports for nodes.
//
// A node watches one node of every other shard, the leader if it can be reached. The watch brings the shard's report,
// and shows that the node runs. Calls and routed clients go to that node.
//
//	cluster.go   the interface; off.go has it for nodes that cannot be shards
//	link.go      Link, and the view
//	report.go    the report of the own shard, and its watchers
//	peer.go      the watch of another shard
//	probe.go     finds shards that are heard, but do not answer
//	life.go      ends the streams to a node that falls silent
//	hello.go     how a stream begins, and who may open one; the streams of clients
//	trunks.go    the connections that clients share
//	call.go      requests and their handlers
//	found.go     how a cluster becomes the home, or a shard
//	orphan.go    how a cluster hears of shards whose home it has displaced, and adopts them
package link

import (
	"context"
	"errors"
	"net"
	"time"

	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// ErrUnreachable means that a request was not sent, because no node of the shard could be reached.
var ErrUnreachable = errors.New("the shard is unreachable")

// Handler answers a request of another shard. from is the sender. The text of an error goes back to the sender, which
// gets it as a shard.Refusal if it is one.
type Handler func(ctx context.Context, from shard.ID, request []byte) (reply []byte, err error)

// Cluster is a node's access to the sharded cluster. Its methods are safe for concurrent use.
type Cluster interface {
	// View returns what the node knows of all shards. It is nil while sharding is off, and before the node has opened
	// its data. It is called for each command, so it neither blocks nor allocates. Its Record is never older than what
	// a request that has already returned on this node has seen.
	View() *shard.View
	// Changed returns a channel that is closed when the record, a leader, a member or Report.Up changes.
	Changed() <-chan struct{}
	// IsDownFor reports whether Report.Up of a shard has been false for at least d.
	IsDownFor(id shard.ID, d time.Duration) bool
	// Joining reports whether the node was founded as a shard of another cluster, and is not in its map yet, or lacks
	// the users and settings of the home.
	Joining() bool
	// Stalled returns the shards whose reports arrive although requests to them fail, with the address in use.
	Stalled() map[shard.ID]string
	// SetCommands sets the function that counts the commands of the node's clients, for Report.Commands.
	SetCommands(count func() uint64)

	// Submit logs a step in a shard, which may be the node's own, and returns the record of that shard after the step.
	// A nil step only reads the record. The record is synced. A shard.Refusal means that the step was not executed.
	Submit(ctx context.Context, to shard.ID, step shard.Step) (*shard.Record, error)
	// Enable turns sharding on in the node's own cluster, with a rule unless that is nil. It does nothing if sharding
	// is on.
	Enable(ctx context.Context, rule *slots.Placement) error
	// Ask reads a page about the slots of a shard, which may be the node's own.
	Ask(ctx context.Context, to shard.ID, q shard.Query) (*shard.Page, error)

	// Handle registers the handler of a service. Call sends a request to that service at the leader of a shard, or at
	// another member while no leader is known. The shard may be the node's own. After an error other than
	// ErrUnreachable and shard.Refusal, the request may have been executed.
	Handle(service string, h Handler)
	Call(ctx context.Context, to shard.ID, service string, request []byte) (reply []byte, err error)
	// CallAt sends a request to RepairService at the node that listens for nodes at addr. The node must be of the same
	// sharded cluster, but neither side need be in the other's map. The handler gets the sender 0.
	CallAt(ctx context.Context, addr, service string, request []byte) (reply []byte, err error)
	// CallHere passes a request to a service of this node, also while sharding is off.
	CallHere(ctx context.Context, service string, request []byte) (reply []byte, err error)
	// Group returns the cluster id of the node's Raft group. After a restore it differs from Record.Group.
	Group() uint64

	// Connect returns a connection that the server of another shard serves as a client: the server of the leader, or of
	// another member while no leader is known. about describes the client to the function that AcceptProxied has set
	// there. The connection is closed when contact to the node is lost. From cluster version 4 on, it is a
	// router.Stream.
	Connect(ctx context.Context, to shard.ID, about []byte) (net.Conn, error)
	// ConnectAt is Connect to the member that listens for nodes at addr.
	ConnectAt(ctx context.Context, to shard.ID, addr string, about []byte) (net.Conn, error)
	// AcceptProxied sets the function that accepts such clients. take owns the connection unless it returns an error.
	AcceptProxied(take func(from shard.ID, about []byte, client net.Conn) error)
}
