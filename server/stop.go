package server

import (
	"context"
	"errors"
	"math"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"redoubt/internal/await"
	"redoubt/internal/command"
	"redoubt/internal/shard/router"
)

// A graceful stop has two stages.
//
// While the server is stopping, it is unready and ends each connection at a blocking call, but serves everything else. Workers
// thus get no further jobs, and can report those that they have. Some, such as rq's, survive the loss of a connection only
// while they wait for a job, and open new connections during a job.
//
// While the server is draining, it accepts no clients, and ends each connection after its pipeline or transaction.

const (
	// jobGrace is how long a worker has for a job, counted from the blocking call that has delivered it.
	jobGrace = 3 * time.Second
	// drainGrace is how long clients have to finish their pipelines and transactions.
	drainGrace = 3 * time.Second
	// drainInterval is how often a stopping server checks its clients.
	drainInterval = 20 * time.Millisecond
	// turnAwayDelay slows down the workers that reconnect to a stopping server without a pause.
	turnAwayDelay = 250 * time.Millisecond
)

// stopStages tells how far the stop of a server has come. A context is done from the start of its stage on.
type stopStages struct {
	stopping, draining           context.Context
	beginStopping, beginDraining context.CancelFunc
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

// BeginShutdown makes the node unready, and disconnects the clients that wait for keys. All other calls are still served.
// Drain and Shutdown begin with it.
func (s *Server) BeginShutdown() { s.state.stop.beginStopping() }

// Drain ends all connections gracefully. It gives workers 3 s to finish the jobs that they have taken with blocking calls,
// closes the listeners, and gives clients 3 s to finish their pipelines and transactions. It returns when every executed
// command has been answered, or with the error of the context. A Caller keeps working until Close.
func (s *Server) Drain(ctx context.Context) error {
	stop := s.state.stop
	s.BeginShutdown()
	s.awaitWorkers(ctx)
	stop.beginDraining()
	err := s.acceptor.closeListeners()
	empty := s.clients.whenEmpty()
	for begun := time.Now(); ; {
		s.clients.drain(time.Since(begun) > stop.drainGrace)
		select {
		case <-empty:
			return err
		case <-ctx.Done():
			return errors.Join(err, ctx.Err())
		case <-time.After(drainInterval):
		}
	}
}

// awaitWorkers waits until no client works on a job. It leaves at least half of the time of ctx to the next stage.
func (s *Server) awaitWorkers(ctx context.Context) {
	grace := s.state.stop.jobGrace
	if deadline, ok := ctx.Deadline(); ok {
		grace = min(grace, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	works := func(c *session) bool { return c.job.takenAfter(s.clock.now() - grace) }
	for ctx.Err() == nil && slices.ContainsFunc(s.clients.listed(), works) {
		await.Sleep(ctx, drainInterval)
	}
}

// Shutdown is Drain followed by Close. If the context is done first, Shutdown ends all connections at once and returns
// the error of the context.
func (s *Server) Shutdown(ctx context.Context) error {
	err := s.Drain(ctx)
	return errors.Join(err, s.Close())
}

// drain calls connection.Conn.Drain for all clients.
func (r *registry) drain(force bool) {
	r.eachUnplaced(func(conn net.Conn) { _ = conn.SetReadDeadline(time.Unix(1, 0)) })
	for _, c := range r.all() {
		c.conn.Drain(force)
	}
}

// jobClock has the time, on the server's clock, at which the last blocking call of a session has returned. It is shared.
type jobClock struct{ at atomic.Int64 }

func (j *jobClock) beginTaking()            { j.at.Store(math.MaxInt64) }
func (j *jobClock) taken(now time.Duration) { j.at.Store(int64(now)) }
func (j *jobClock) clear()                  { j.at.Store(0) }

func (j *jobClock) takenAfter(t time.Duration) bool { return j.at.Load() > max(int64(t), 0) }

// mayBlock reports whether a blocking call may be executed. If not, it has turned the client away.
func (s *session) mayBlock() bool {
	s.job.beginTaking() // first, so that a stop that begins now waits for this call
	if !s.gateway.state.stop.isStopping() {
		return true
	}
	s.job.clear()
	if s.relayed.IsGuest() { // its router continues at another node
		refusal := command.ErrorReply(command.ErrClosed)
		s.out.Emit(&refusal)
		return false
	}
	s.out.Flush()
	await.Sleep(s.life.ctx, turnAwayDelay)
	s.leaving = true
	return false
}

// inTransaction reports whether the client is between WATCH or MULTI and EXEC.
func (s *session) inTransaction() bool {
	return s.multi.open || s.multi.watched != nil || s.multi.router.Watches()
}

// drained ends the pushes of a session that has answered its last call.
func (s *session) drained() {
	s.subs.end()
	s.cache.disable()
	if s.relayed.IsGuest() && s.relayed.Guest.Farewell && !s.life.killed.Load() {
		s.conn.Out.Queue(router.Farewell())
	}
}
