package server

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"

	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/keywatch/blocking"
)

// A graceful shutdown has two stages.
//
// While stopping, the server reports itself unready and closes any connection that makes a blocking call, but serves
// all other calls. Workers therefore take no new jobs, but can acknowledge their current ones. This matters for
// libraries such as RQ, which only survive a disconnect while waiting for a job, and open new connections during one.
//
// While draining, the server accepts no connections, and closes each existing one after its current pipeline or
// transaction. Redis replicas are closed last, so that they receive all writes.

const (
	// jobGrace is how long a worker may take to finish a job, measured from the blocking call that delivered it.
	jobGrace = 3 * time.Second
	// redirectGrace is how long a node in cluster mode keeps redirecting its clients. After MOVED they reload the
	// topology from a working node, whereas go-redis may spend all its retries on a closed port.
	redirectGrace = time.Second
	// drainGrace is how long clients have to finish their pipelines and transactions.
	drainGrace = 3 * time.Second
	// drainInterval is how often a stopping server checks its clients.
	drainInterval = 20 * time.Millisecond
	// dismissDelay throttles workers that reconnect to a stopping server without backoff.
	dismissDelay = 250 * time.Millisecond
)

// stopStages tracks the progress of a graceful shutdown. Each context is cancelled when its stage begins.
type stopStages struct {
	stopping, draining           context.Context
	beginStopping, beginDraining context.CancelFunc
	jobs                         jobs
	// The periods are the constants with the same names. Tests override them.
	jobGrace, drainGrace time.Duration
}

// newStopStages returns the stages of a server that closes with ctx.
func newStopStages(ctx context.Context) *stopStages {
	s := &stopStages{jobGrace: jobGrace, drainGrace: drainGrace}
	s.draining, s.beginDraining = context.WithCancel(ctx)
	s.stopping, s.beginStopping = context.WithCancel(s.draining)
	return s
}

func (s *stopStages) isStopping() bool { return s.stopping.Err() != nil }
func (s *stopStages) isDraining() bool { return s.draining.Err() != nil }

// BeginShutdown makes the node unready, and disconnects the clients that wait for keys. All other calls are still
// served. Drain and Shutdown begin with it.
func (s *Server) BeginShutdown() { s.stop.beginStopping() }

// Drain ends all connections gracefully. It gives workers 3 s to finish the jobs that they have taken with blocking
// calls, closes the listeners, and gives clients 3 s to finish their pipelines and transactions. It returns when every
// executed command has been answered, or with the error of the context. A Caller keeps working until Close.
func (s *Server) Drain(ctx context.Context) error {
	stop := s.stop
	s.BeginShutdown()
	s.awaitWorkers(ctx)
	stop.beginDraining()
	err := s.acceptor.closeListeners()
	empty := s.clients.whenEmpty()
	for begun, grace := time.Now(), graceWithin(ctx, stop.drainGrace); ; {
		s.acceptor.drain(time.Since(begun) > grace)
		s.replicas.Finish(s.clients.count())
		select {
		case <-empty:
			return err
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		case <-time.After(drainInterval):
		}
	}
}

// graceWithin caps a grace period at half of ctx's remaining time, leaving the rest for later stages.
func graceWithin(ctx context.Context, grace time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(grace, time.Until(deadline)/2)
	}
	return grace
}

// awaitWorkers waits up to jobGrace for workers to finish their jobs, for relayed clients to be handed back, and for
// Cluster clients to be redirected.
func (s *Server) awaitWorkers(ctx context.Context) {
	grace := graceWithin(ctx, s.stop.jobGrace)
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	speaksCluster := func(c *session) bool { return c.Backends.SpeaksCluster() }
	if slices.ContainsFunc(s.clients.listed(), speaksCluster) && s.state.isOpen() && !s.isLeading() {
		await.Sleep(ctx, redirectGrace)
	}
	mayReturn := func(c *session) bool { return c.Relayed.IsReturnable() }
	for ctx.Err() == nil &&
		(s.stop.jobs.takenAfter(s.clock.now()-grace) || slices.ContainsFunc(s.clients.listed(), mayReturn)) {
		await.Sleep(ctx, drainInterval)
	}
}

// Shutdown is Drain followed by Close. If the context is done first, Shutdown ends all connections at once and returns
// the error of the context.
func (s *Server) Shutdown(ctx context.Context) error {
	err := s.Drain(ctx)
	return errors.Join(err, s.Close())
}

// drain calls connection.Conn.Drain for all sessions. The nodes that serve relayed clients do the same when they learn
// of the stop.
func (a *acceptor) drain(force bool) {
	for _, c := range a.clients.all() {
		c.Conn.Drain(force)
	}
	if force {
		a.handbacks.EndRelays()
	}
}

// jobs tracks whether any worker may still be processing a job from this node. It is not per connection, because
// workers often acknowledge a job on a different connection from the one that delivered it.
type jobs struct {
	taking atomic.Int64 // blocking calls in progress
	last   atomic.Int64 // when one has last delivered something, on the server's clock
}

func (j *jobs) takenAfter(t time.Duration) bool {
	return j.taking.Load() > 0 || j.last.Load() > max(int64(t), 0)
}

// isJob reports whether a blocking call's reply carries data.
func isJob(reply *resp.Reply) bool {
	return reply.Kind != resp.None && !reply.IsNull() && !reply.IsError()
}

// noteJob records the reply to a blocking call. Proxied workers are clients of other nodes.
func (s *session) noteJob(reply *resp.Reply) {
	if isJob(reply) && s.Class != clientstate.Proxied {
		s.stop.jobs.last.Store(int64(s.clock.now()))
	}
}

// isStopping reports whether this node, or a relayed client's origin, is shutting down.
func (s *session) isStopping() bool { return s.stop.isStopping() || s.Conn.Draining() }

// refusePipeline closes the session during shutdown if the pipeline contains a blocking call. It does so before
// executing any of it, because the client will resend the whole pipeline. Proxied clients are exempt, since a router
// only resends the blocking call.
func (s *session) refusePipeline(commands []redcon.Command) {
	if s.Class == clientstate.Proxied || !s.mayBlock(commands) {
		return
	}
	if s.handback != nil && s.handback.Before(commands, true) {
		return
	}
	s.dismissWorker()
}

// mayBlock reports whether a pipeline has a blocking call outside of transactions.
func (s *session) mayBlock(commands []redcon.Command) bool {
	queued := s.Multi.Open
	for _, c := range commands {
		switch spec, _ := s.table.Resolve(c.Args); {
		case spec == nil:
		case spec.Name == "MULTI":
			queued = true
		case spec.Name == "EXEC" || spec.Name == "DISCARD" || spec.Name == "RESET":
			queued = false
		case !queued && s.entries.Of(spec).MayWait(c.Args):
			return true
		}
	}
	return false
}

// dismissWorker ends a session at a blocking call that was not executed.
func (s *session) dismissWorker() {
	if s.Class == clientstate.Proxied { // its router continues at another node
		refusal := blocking.Stopped
		s.Out.Emit(&refusal)
		return
	}
	s.Out.Flush()
	await.Sleep(s.Life.Ctx, dismissDelay)
	s.Leaving = true
}

// endsWithoutReply reports whether a blocking call was interrupted by shutdown and should end in a disconnect, as in
// Redis. Libraries reconnect after a disconnect, but would pass an error to the application. A proxied client does
// receive the error, which tells its router to resume the wait on another node.
func (s *session) endsWithoutReply(reply *resp.Reply) bool {
	if !reply.IsError() || s.Class == clientstate.Proxied {
		return false
	}
	return reply.Cause == resp.CauseClosing || reply.Cause == resp.CauseUnblocked && s.isStopping()
}
