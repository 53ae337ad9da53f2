package server

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"

	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
	"redoubt/server/internal/clientstate"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/keywatch/blocking"
)

// A graceful stop has two stages.
//
// While the server is stopping, it is unready and ends each connection at a blocking call, but serves everything else.
// Workers thus get no further jobs, and can report those that they have. Some, such as rq's, survive the loss of a
// connection only while they wait for a job, and open new connections during a job.
//
// While the server is draining, it accepts no clients, and ends each connection after its pipeline or transaction.
// Redis replicas go last, so that they get the writes of all other clients.

const (
	// jobGrace is how long a worker has for a job, counted from the blocking call that has delivered it.
	jobGrace = 3 * time.Second
	// drainGrace is how long clients have to finish their pipelines and transactions.
	drainGrace = 3 * time.Second
	// drainInterval is how often a stopping server checks its clients.
	drainInterval = 20 * time.Millisecond
	// dismissDelay slows down the workers that reconnect to a stopping server without a pause.
	dismissDelay = 250 * time.Millisecond
)

// stopStages tells how far the stop of a server has come. A context is done from the start of its stage on.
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

// graceWithin shortens a period so that half of the time of ctx is left for what follows it.
func graceWithin(ctx context.Context, grace time.Duration) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(grace, time.Until(deadline)/2)
	}
	return grace
}

// awaitWorkers waits until no client works on a job, and the relayed clients have returned to their own nodes.
func (s *Server) awaitWorkers(ctx context.Context) {
	grace := graceWithin(ctx, s.stop.jobGrace)
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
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
// of the stop, unless they run an older release.
func (a *acceptor) drain(force bool) {
	for _, c := range a.clients.all() {
		c.Conn.Drain(force)
	}
	if force {
		a.handbacks.EndRelays()
	}
}

// jobs tells whether workers may be busy with jobs from this node. It does not tell workers apart, because a job is
// often reported on another connection than the one that has delivered it.
type jobs struct {
	taking atomic.Int64 // blocking calls in progress
	last   atomic.Int64 // when one has last delivered something, on the server's clock
}

func (j *jobs) takenAfter(t time.Duration) bool {
	return j.taking.Load() > 0 || j.last.Load() > max(int64(t), 0)
}

// isJob reports whether the reply to a blocking call delivers something.
func isJob(reply *resp.Reply) bool {
	return reply.Kind != resp.None && !reply.IsNull() && !reply.IsError()
}

// noteJob records the reply to a blocking call. Proxied workers are clients of other nodes.
func (s *session) noteJob(reply *resp.Reply) {
	if isJob(reply) && s.Class != clientstate.Proxied {
		s.stop.jobs.last.Store(int64(s.clock.now()))
	}
}

// blockUnlessStopping reports whether it has executed a blocking call.
func (s *session) blockUnlessStopping(e *commands.Entry, args [][]byte, what command.Waiting) bool {
	stop := s.stop
	stop.jobs.taking.Add(1) // first, so that a stop that begins now waits for this call
	defer stop.jobs.taking.Add(-1)
	if s.isStopping() {
		return false
	}
	s.blockOn(e, args, what)
	return true
}

// isStopping reports whether this node stops, or the node that relays the client.
func (s *session) isStopping() bool { return s.stop.isStopping() || s.Conn.Draining() }

// refusePipeline ends the session of a stopping node before a pipeline with a blocking call. The calls before that one
// must not be executed, because the client will repeat them. A proxied client is exempt: its router repeats only the
// blocking call.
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

// endsWithoutReply reports whether a blocking call has taken nothing because the node stops. Its connection is then
// closed, as in Redis: libraries reconnect after that, but pass an error on to the program. A proxied client does get
// the error, which tells its router that the wait can continue at another node.
func (s *session) endsWithoutReply(reply *resp.Reply) bool {
	if !reply.IsError() || s.Class == clientstate.Proxied {
		return false
	}
	return reply.Cause == resp.CauseClosing || reply.Cause == resp.CauseUnblocked && s.isStopping()
}
