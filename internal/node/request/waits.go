package request

import (
	"context"
	"sync"
	"time"

	"redoubt/fsm"
	"redoubt/internal/node/maxmemory"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

// Waits are all the ways in which a request blocks. The simulation has its own implementation, and so runs the same
// code for requests as a real node.
type Waits interface {
	// Propose is raftnode.Group.Propose.
	Propose(p *raftnode.Proposal) error
	// ReadBarrier is raftnode.Group.ReadBarrier.
	ReadBarrier() error
	// Receive waits until it can receive from c. It returns false after the timeout, and when the node closes.
	Receive(c <-chan struct{}, timeout time.Duration) bool
	// Reserve is maxmemory.Budget.Reserve.
	Reserve(b *maxmemory.Budget, size int64, memory func() fsm.Memory, timeout time.Duration) bool
	// Repeat calls f at intervals until stop has returned.
	Repeat(interval time.Duration, f func()) (stop func())
}

// Blocking implements Waits by blocking the goroutine of the request.
type Blocking struct {
	Group interface {
		Propose(p *raftnode.Proposal) error
		ReadBarrier() error
	}
	Closing <-chan struct{} // closed when the node closes
}

// Propose implements Waits.
func (w Blocking) Propose(p *raftnode.Proposal) error { return w.Group.Propose(p) }

// ReadBarrier implements Waits.
func (w Blocking) ReadBarrier() error { return w.Group.ReadBarrier() }

// Receive implements Waits.
func (w Blocking) Receive(c <-chan struct{}, timeout time.Duration) bool {
	select {
	case <-c:
		return true
	case <-time.After(timeout):
	case <-w.Closing:
	}
	return false
}

// Reserve implements Waits.
func (w Blocking) Reserve(b *maxmemory.Budget, size int64, memory func() fsm.Memory, timeout time.Duration) bool {
	return b.Reserve(size, memory, timeout, w.Closing)
}

// Repeat implements Waits.
func (Blocking) Repeat(interval time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for await.Sleep(ctx, interval) {
			f()
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
