// Package follow connects a cluster to a Redis or Valkey server as its replica, and logs what that sends. What the log makes of
// it is in package command (follow.go, follow_steps.go). See docs/adr/0026-following.md.
//
//	follow.go    which node has the connection
//	turn.go      what it does then, and what it reports
//	source.go    log in at a server, and find out what it is; cluster.go finds the masters of a Redis Cluster
//	link.go      the connection to one master: PSYNC, acknowledgements, lag
//	load.go      the copy of its keys
//	commands.go  the commands that follow
//	cutover.go   the last commands before following ends
//	batch.go     steps on their way into the log
package follow

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/dial"
	"redoubt/internal/resp"
)

// Engine is the node: see server.Engine.
type Engine interface {
	Do(req *fsm.Request) error
	Settings() fsm.Settings
	View() command.View
}

// Login is how a node presents itself to a source.
type Login struct {
	User, Password string
	TLS            *tls.Config // nil: without TLS
	Port           int         // at which the source's Sentinels find this node; 0: they must not
}

// Follower takes part for one node in following a source. The fields have to be set before a method is called.
type Follower struct {
	Node   uint64
	Engine Engine
	Table  *command.Table
	Login  func() Login // is asked for each connection
	Log    *zap.Logger

	dialer dial.Dialer
	logged string // the last problem in the log of this node
}

const (
	// watchEvery is how often a node looks whether it should connect.
	watchEvery = 50 * time.Millisecond
	// silenceMax is how long the node with the connection may log nothing, though there is a leader. While it loads a copy it gets
	// more time, since another node would have to begin again.
	silenceMax, silenceMaxLoading = time.Second, 10 * time.Second
	// spreadMax is the random part of the time that a node waits, so that each gets a turn in the end. Only one of them may
	// know the password, or reach the source.
	spreadMax = 250 * time.Millisecond
)

// Run connects to the source whenever the cluster has one and no other node does, until ctx ends.
func (f *Follower) Run(ctx context.Context) {
	var calls, term uint64
	var since time.Time // nothing was logged about following since then
	var spread time.Duration
	for sleep(ctx, watchEvery) {
		state := f.Engine.Settings().Following
		if !state.Active {
			continue
		}
		now, view := command.FollowingOf(state), f.Engine.View()
		if now.Halted {
			if now.Calls != calls {
				f.Log.Error("following has halted", zap.String("source", now.Addr), zap.String("why", now.Link.Problem))
			}
			calls = now.Calls
			continue
		}
		if now.Calls != calls || view.Term != term || !view.Live {
			calls, term, since, spread = now.Calls, view.Term, time.Now(), rand.N(spreadMax)
		}
		if now.Node != f.Node && time.Since(since) < patience(now)+spread {
			continue
		}
		if reply, err := f.do(command.FollowClaimCall(f.Node, now.Calls)); err == nil && !reply.IsError() {
			f.takeTurn(ctx, uint64(reply.Int))
		}
		since = time.Now()
	}
}

// patience returns how long a node leaves the connection to another one that is silent.
func patience(now *command.Following) time.Duration {
	switch {
	case now.Node == 0:
		return 0
	case now.Load != nil:
		return silenceMaxLoading
	}
	return silenceMax
}

// state returns what the cluster follows, as far as this node has applied the log.
func (f *Follower) state() *command.Following {
	return command.FollowingOf(f.Engine.Settings().Following)
}

// do logs a call.
func (f *Follower) do(call fsm.Call) (resp.Reply, error) {
	req := &fsm.Request{Calls: []fsm.Call{call}, Users: fsm.Unchecked}
	if err := f.Engine.Do(req); err != nil {
		return resp.Reply{}, err
	}
	if len(req.Replies) != 1 {
		return resp.Reply{}, errors.New("the call was not answered")
	}
	return req.Replies[0], nil
}

// sleep waits for some time. It returns false if ctx ends before.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
