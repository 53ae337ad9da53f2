// Package link connects a node to the other shards through their peer ports.
//
// Each node keeps a watch stream open to one node of every other shard, preferably the leader. The stream delivers that
// shard's status reports and doubles as a failure detector. Requests and routed clients go to the watched node.
//
//	cluster.go    the Cluster interface
//	off.go        its implementation for nodes that cannot be shards
//	link.go       Link, which maintains the view of all shards
//	report.go     publishes this shard's status to watchers
//	peer.go       watches another shard and detects failures
//	hello.go      the stream handshake and authorization
//	trunks.go     shared connections for routed clients
//	call.go       requests and their handlers
//	bootstrap.go  turns a cluster into the home shard, or joins it to one
//	orphan.go     detects and adopts shards that have lost their home shard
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

// Handler handles a request from another shard. The text of an error is returned to the sender, and a shard.Refusal
// keeps its type.
type Handler func(ctx context.Context, from shard.ID, request []byte) (reply []byte, err error)

// Cluster is a node's interface to the sharded cluster. It is safe for concurrent use.
type Cluster interface {
	// View returns the node's view of all shards, or nil if sharding is off or the node has not loaded yet. It is
	// called for every command, so it neither blocks nor allocates. Its Record is at least as new as the state seen by
	// any request that has completed on this node.
	View() *shard.View
	// Changed returns a channel that is closed when the record, a leader, a member or Report.Up changes.
	Changed() <-chan struct{}
	// IsDownFor reports whether Report.Up of a shard has been false for at least d.
	IsDownFor(id shard.ID, d time.Duration) bool
	// Joining reports whether the node was started as a new shard, and is not yet in the map or has not yet copied the
	// home shard's users and settings.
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
	// CallAt sends a request to RepairService at a peer address. The node there must belong to the same sharded
	// cluster, but neither side needs to be in the other's map. The handler sees sender 0.
	CallAt(ctx context.Context, addr, service string, request []byte) (reply []byte, err error)
	// CallHere calls a service on this node, even if sharding is off.
	CallHere(ctx context.Context, service string, request []byte) (reply []byte, err error)
	// Group returns the cluster ID of the node's Raft group. After a restore it differs from Record.Group.
	Group() uint64

	// Connect opens a client connection to another shard's leader, or to any member while no leader is known. about is
	// passed to the function set there with AcceptProxied. The connection closes when contact with the node is lost.
	// From cluster version 4 on, it is a router.Stream.
	Connect(ctx context.Context, to shard.ID, about []byte) (net.Conn, error)
	// ConnectAt is like Connect, but connects to the member with the given peer address.
	ConnectAt(ctx context.Context, to shard.ID, addr string, about []byte) (net.Conn, error)
	// AcceptProxied sets the function that accepts such clients. take owns the connection unless it returns an error.
	AcceptProxied(take func(from shard.ID, about []byte, client net.Conn) error)
}
