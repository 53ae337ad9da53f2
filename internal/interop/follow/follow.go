// Package follow makes a cluster act as a replica of a Redis or Valkey server (the source), for live migration.
//
// Redis replicates to a single process, but a cluster must keep following when any one node fails. The replication ID
// and offset are therefore part of the replicated state (package following), and any node can resume from them:
//
//  1. A node claims the connection through the log, which starts a new turn and invalidates the previous owner's calls.
//  2. It sends PSYNC to each of the source's masters. Unless all of them accept a partial resync, it performs a full
//     sync, which replaces the cluster's keys only once it is complete.
//  3. It batches the command stream into logged calls. Each call names the offset it starts from, so retrying a call
//     with an unknown outcome cannot apply a command twice.
//  4. It acknowledges to the master only offsets that are durable in the cluster.
//
// If the owner stops logging, another node claims the connection after a timeout. See
// docs/internals/design/following.md.
//
//	follow.go    connection ownership and takeover
//	turn.go      the owner's main loop and status reports
//	source.go    authenticating with and identifying a server
//	cluster.go   discovering the masters of a Redis Cluster
//	link.go      the connection to one master: PSYNC and acknowledgements
//	lag.go       measuring the replication lag
//	load.go      full sync
//	commands.go  the command stream
//	batch.go     batching steps into the log
//	cutover.go   draining the stream before a cutover
//	fence.go     checking that the source no longer accepts writes
//	guard.go     rejecting a full sync from a source that lost its data
package follow

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
	"redoubt/internal/system/dial"
)

// Engine is the follower's interface to the node. See server.Engine; ForNode wraps its Do method.
type Engine interface {
	ForNode(req *fsm.Request) error
	Settings() fsm.Settings
	Status() nodeinfo.Status
	View() nodeinfo.View
}

// Login holds the credentials and options with which a node connects to a source.
type Login struct {
	User, Password string
	TLS            *tls.Config // nil: without TLS
	Port           int         // at which the source's Sentinels find this node; 0: they must not
}

// Follower is one node's part in following a source. Its fields must be set before any method is called.
type Follower struct {
	Node   uint64
	Engine Engine
	Table  *command.Table
	Login  func() Login // called for each connection
	Log    *zap.Logger
	Dialer dial.Dialer

	lastProblem string   // the last problem that this node logged
	masterIDs   []string // the replication IDs that this node was last connected to
}

const (
	// watchInterval is the interval at which a node checks whether it should take over the connection.
	watchInterval = 50 * time.Millisecond
	// idleInterval replaces it while the cluster has no source.
	idleInterval = 250 * time.Millisecond
	// silenceMax is how long the connection's owner may go without logging anything, while there is a leader, before
	// another node takes over. The timeout is longer during a full sync, which a new owner would have to restart.
	silenceMax, silenceMaxLoading = time.Second, 10 * time.Second
	// takeoverJitter is the jitter of that timeout, so that every node eventually gets a turn. It may be that only one
	// node knows the password or can reach the source.
	takeoverJitter = 250 * time.Millisecond
)

// Run connects to the source whenever the cluster has one and no other node does, until ctx ends.
func (f *Follower) Run(ctx context.Context) {
	var calls, term uint64
	var since time.Time // no following activity has been logged since this time
	var jitter time.Duration
	for interval := watchInterval; sleep(ctx, interval); {
		state := f.Engine.Settings().Following
		if !state.Active {
			interval = idleInterval
			continue
		}
		interval = watchInterval
		now := following.RecordOf(state)
		view := f.Engine.View()
		if now.Halted {
			if now.Calls != calls {
				f.Log.Error("following has halted", zap.String("source", now.Addr), zap.String("why", now.Link.Problem))
			}
			calls = now.Calls
			continue
		}
		if now.Calls != calls || view.Term != term || !view.Live {
			calls = now.Calls
			term = view.Term
			since = time.Now()
			jitter = rand.N(takeoverJitter)
		}
		if now.Node != f.Node && time.Since(since) < takeoverTimeout(now)+jitter {
			continue
		}
		if reply, err := f.do(following.ClaimCall(f.Node, now.Calls)); err == nil && !reply.IsError() {
			f.takeTurn(ctx, uint64(reply.Int))
		}
		since = time.Now()
	}
}

// takeoverTimeout returns the time after which this node takes the connection from a silent owner.
func takeoverTimeout(now *following.Following) time.Duration {
	switch {
	case now.Node == 0:
		return 0
	case now.Load != nil:
		return silenceMaxLoading
	}
	return silenceMax
}

// state returns the progress record as of this node's applied index.
func (f *Follower) state() *following.Following {
	return following.RecordOf(f.Engine.Settings().Following)
}

// do logs a call.
func (f *Follower) do(call fsm.Call) (resp.Reply, error) {
	req := &fsm.Request{Calls: []fsm.Call{call}, Users: fsm.Unchecked}
	if err := f.Engine.ForNode(req); err != nil {
		return resp.Reply{}, err
	}
	if len(req.Replies) != 1 {
		return resp.Reply{}, errors.New("the call was not answered")
	}
	return req.Replies[0], nil
}

// sleep waits for d. It returns false if ctx is done.
func sleep(ctx context.Context, d time.Duration) bool { return await.Sleep(ctx, d) && ctx.Err() == nil }
