// Package roles implements the commands that show or change which node is the master: CLUSTER, SENTINEL, ROLE,
// REPLICAOF and FAILOVER.
package roles

import (
	"context"
	"strconv"

	"go.uber.org/zap"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/admin"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/network"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/remote/source"
	"redoubt/server/internal/remote/topology"
	"redoubt/server/internal/socket/output"
)

// Client is this family's view of the calling client.
type Client interface {
	commands.Client
	Kind() emulation.Kind
	Output() *output.Writer
	Profile() *clientlist.Profile
	// ReadsLocally reports whether reads may be served from this node's possibly stale state.
	ReadsLocally() bool
	SetReadOnly(on bool)
	// HasQueuedCalls reports whether the client has a transaction with calls.
	HasQueuedCalls() bool
	// MarkForeignSentinel notes that the client is a Sentinel of another server.
	MarkForeignSentinel()
}

// Engine is the part of the node that the handlers use.
type Engine interface {
	Raft(ctx context.Context, args [][]byte) resp.Reply
	View() nodeinfo.View
	Members() []nodeinfo.Member
	Status() nodeinfo.Status
}

// Family holds the handlers' dependencies.
type Family struct {
	Network network.Network
	Engine  Engine
	Tracker *topology.Tracker
	Source  *source.Source
	Modes   *emulation.Modes
	Shards  link.Cluster
	Log     *zap.Logger

	ClusterID, NodeID uint64
	MasterName        string   // of the leader, for clients of Sentinel
	Listeners         []string // the addresses that this node listens on

	scan *admin.ScanCache
}

// Register registers the family's commands.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	f.scan = admin.NewScanCache()
	registerCluster(r, f, func(_ Client, args [][]byte) resp.Reply { return handlers.Help(args) })
	registerSentinel(r, f)
	registerReplication(r, f)
}

// cluster returns the topology as a client sees it.
func (f *Family) cluster(c Client) *topology.Cluster {
	return f.Tracker.Cluster(c.Conn().IsTLS())
}

// answer returns a handler that answers from the current topology.
func (f *Family) answer(reply func(*topology.Cluster, [][]byte) resp.Reply) commands.Handler[Client] {
	return func(c Client, args [][]byte) resp.Reply {
		return reply(f.Tracker.Settled(c.Context(), c.Conn().IsTLS()), args)
	}
}

// nameOf returns a handler that answers with the name of a node.
func (f *Family) nameOf(node uint64) commands.Handler[Client] {
	return func(Client, [][]byte) resp.Reply { return resp.NewBulkString(topology.NodeName(f.ClusterID, node)) }
}

// transfer executes RAFT TRANSFER to the given node, or without one to the best candidate.
func (f *Family) transfer(c Client, to ...uint64) resp.Reply {
	args := [][]byte{[]byte("RAFT"), []byte("TRANSFER")}
	for _, id := range to {
		args = append(args, strconv.AppendUint(nil, id, 10))
	}
	defer c.BeginWait()()
	return f.Engine.Raft(c.Context(), args)
}
