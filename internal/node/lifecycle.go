package node

import (
	"context"
	"sync"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/system/await"
)

// task is background work. It returns when its context ends.
type task func(ctx context.Context)

// every returns a task that calls f at intervals.
func every(interval time.Duration, f func()) task {
	return func(ctx context.Context) {
		for range await.Every(ctx, interval) {
			f()
		}
	}
}

// lifecycle serializes a node's startup and shutdown, and tracks its background tasks.
type lifecycle struct {
	ctx    context.Context // ends when the node begins to close
	cancel context.CancelFunc
	close  func() error // waits for start, and releases the node's resources once

	opened     context.Context // ends when start has succeeded, and only then
	markOpened context.CancelFunc

	mu      await.Mutex // held during start and close
	tasks   sync.WaitGroup
	failure chan error
}

// newLifecycle returns a lifecycle that calls release once, on close.
func newLifecycle(release func() error) *lifecycle {
	l := &lifecycle{failure: make(chan error, 1)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.opened, l.markOpened = context.WithCancel(context.Background())
	release = sync.OnceValue(release)
	l.close = func() error {
		l.mu.Lock() // wait for start, which cannot be interrupted while it opens a database
		defer l.mu.Unlock()
		return release()
	}
	return l
}

// start calls load unless the node is closing, and runs the tasks that load returns.
func (l *lifecycle) start(load func() ([]task, error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		return nodeinfo.ErrClosed
	}
	tasks, err := load()
	if err != nil {
		return err
	}
	for _, t := range tasks {
		l.tasks.Go(func() { t(l.ctx) })
	}
	l.markOpened()
	return nil
}

// run runs f as one more task, unless the node is closing.
func (l *lifecycle) run(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() == nil {
		l.tasks.Go(f)
	}
}

// fail records a background error from the log or the state, such as a failed compaction. Only the first is kept.
func (l *lifecycle) fail(err error) {
	select {
	case l.failure <- err:
	default:
	}
}

// awaitFailure calls stop with the first error passed to fail, unless the node closes first.
func (l *lifecycle) awaitFailure(stop func(error)) {
	select {
	case err := <-l.failure:
		stop(err)
	case <-l.ctx.Done():
	}
}

// signal wakes all goroutines that wait for something to change.
type signal struct {
	mu sync.Mutex
	ch chan struct{}
}

// next returns a channel that the next fire closes.
func (s *signal) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

func (s *signal) fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}
