package raftnode

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/system/await"
)

// lifecycle runs the goroutines of a group and stops them, after Close or after a failure. It is safe for
// concurrent use.
type lifecycle struct {
	logger *zap.Logger
	mail   *mailbox
	// stepped means that a Stepper drives the group, which then has no goroutines.
	stepped bool

	tasks     []func()        // what spawn has left for the Stepper
	running   sync.WaitGroup  // the long-running goroutines
	sending   sync.WaitGroup  // the goroutines of spawn, which end when the transport is closed
	ctx       context.Context // ends when the group has to stop
	beginStop context.CancelFunc
	ended     chan struct{} // closed when every waiting request has been answered
	failed    chan struct{} // closed when failure is set
	failure   atomic.Pointer[error]
}

// errStopping is the result of work that the end of the group has interrupted. Nothing may depend on that work.
var errStopping = errors.New("the group is stopping")

// fail stops the group because of an error. Only the first error is kept.
func (l *lifecycle) fail(err error) {
	if l.failure.CompareAndSwap(nil, &err) {
		l.logger.Error("the replica is stopping", zap.Error(err))
		close(l.failed)
		l.beginStop()
	}
}

// err returns why the group failed, or nil.
func (l *lifecycle) err() error {
	if e := l.failure.Load(); e != nil {
		return *e
	}
	return nil
}

// awaitStop waits until the long-running goroutines have ended, but no longer than limit.
func (l *lifecycle) awaitStop(limit time.Duration) {
	stopped := make(chan struct{})
	go func() {
		l.running.Wait()
		close(stopped)
	}()
	select {
	case <-stopped:
	case <-time.After(limit):
	}
}

// onLoop runs f on the loop and waits for it. It returns false if the group stops first.
func (l *lifecycle) onLoop(f func()) bool {
	if l.stepped {
		f() // no goroutine competes
		return true
	}
	done := make(chan struct{})
	l.mail.call(func() {
		f()
		close(done)
	})
	return await.Receive(l.ctx, done)
}

// spawn runs f, which may wait for a peer or the disk, on a goroutine of its own.
func (l *lifecycle) spawn(f func()) {
	if l.stepped {
		l.tasks = append(l.tasks, f)
		return
	}
	l.sending.Go(f)
}

// sleep waits for d. It returns false if the group stops first.
func (l *lifecycle) sleep(d time.Duration) bool {
	if l.stepped {
		return true // simulated time passes only between steps
	}
	return await.Sleep(l.ctx, d)
}

// signal is a wakeup for one goroutine. Wakeups that arrive while the goroutine is busy are coalesced.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) notify() { await.Notify(s) }

// serve calls work after every wakeup, until ctx ends.
func (s signal) serve(ctx context.Context, work func()) {
	for await.Receive(ctx, s) {
		work()
	}
}
