package connection

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// BudgetDefault is the size of the budget for large requests, in bytes, unless maxmemory-clients says
	// otherwise.
	BudgetDefault = 512 << 20
	// budgetWait is how long a large request waits for memory, unread, before it is refused.
	budgetWait = 5 * time.Second
	// TooBusy is the error for a request that found no memory. It was not executed.
	TooBusy = "OOM the requests of other clients take all of maxmemory-clients, try again later"
)

// Budget limits the memory of all large requests together, from their first bytes until they are executed. A
// request that finds no room is not read any further, so that it waits in the socket and in its client. Small
// requests do not count: there are no more of them than connections.
type Budget struct {
	size  int64
	free  *semaphore.Weighted // first come, first served, so that large requests do not starve
	taken atomic.Int64
	wait  time.Duration
}

// NewBudget returns a budget of size bytes.
func NewBudget(size int64) *Budget {
	return &Budget{size: size, free: semaphore.NewWeighted(size), wait: budgetWait}
}

// Size returns all bytes of the budget.
func (b *Budget) Size() int64 { return b.size }

// Taken returns how many bytes are in use.
func (b *Budget) Taken() int64 { return b.taken.Load() }

// SetWait changes how long Take waits.
func (b *Budget) SetWait(d time.Duration) { b.wait = d }

// Take waits a little for n bytes, and reports whether it got them.
func (b *Budget) Take(n int64) bool {
	ctx, cancel := context.WithTimeout(context.Background(), b.wait)
	defer cancel()
	if b.free.Acquire(ctx, n) != nil {
		return false
	}
	b.taken.Add(n)
	return true
}

// TryTake is Take without waiting. It fails while others wait.
func (b *Budget) TryTake(n int64) bool {
	if !b.free.TryAcquire(n) {
		return false
	}
	b.taken.Add(n)
	return true
}

// Give gives back bytes that were taken.
func (b *Budget) Give(n int64) {
	if n > 0 {
		b.taken.Add(-n)
		b.free.Release(n)
	}
}
