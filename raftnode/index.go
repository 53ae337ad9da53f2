package raftnode

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// assumedEntryTime is the time to apply an entry, before any was measured.
	assumedEntryTime = 500 * time.Microsecond
	// entryTimeWindow is roughly the number of entries over which that time is averaged.
	entryTimeWindow = 1024
)

// logIndexes publishes how far the log is committed and applied, and wakes the reads that wait for an index. The
// loop sets the commit index and the applier the others. It is safe for concurrent use.
type logIndexes struct {
	commitIndex  atomic.Uint64
	appliedIndex atomic.Uint64
	barrierIndex atomic.Uint64 // the last empty entry that was applied: see Group.SyncAll
	entryNanos   atomic.Int64  // see entryTime; 0 until an entry is applied

	mu      sync.Mutex
	waiters []*appliedWaiter
	closed  bool // nothing will be applied any more

	// The applied index at the last call to expire, and when that value was first seen.
	seen   uint64
	seenAt time.Duration
}

type appliedWaiter struct {
	index uint64
	then  func(error)   // called once, with nil, ErrBehind or ErrClosed; must not block
	since time.Duration // when expire first saw the waiter
}

func (x *logIndexes) committed() uint64           { return x.commitIndex.Load() }
func (x *logIndexes) applied() uint64             { return x.appliedIndex.Load() }
func (x *logIndexes) lastBarrier() uint64         { return x.barrierIndex.Load() }
func (x *logIndexes) setCommitted(index uint64)   { x.commitIndex.Store(index) }
func (x *logIndexes) setLastBarrier(index uint64) { x.barrierIndex.Store(index) }

// setApplied publishes the applied index and wakes the reads that wait for it.
func (x *logIndexes) setApplied(index uint64) {
	x.appliedIndex.Store(index)
	x.release(nil, func(w *appliedWaiter) bool { return w.index <= index })
}

// lag returns how many entries are yet to be applied, up to index or the commit index, whichever is higher.
func (x *logIndexes) lag(index uint64) uint64 {
	applied := x.applied()
	return max(index, x.committed(), applied) - applied
}

// backlog estimates how long it will take to apply the entries counted by lag. The count alone is a poor measure, since
// one entry can take anywhere from microseconds to a second.
func (x *logIndexes) backlog(index uint64) time.Duration {
	each := x.entryTime()
	return time.Duration(min(x.lag(index), uint64(math.MaxInt64/each))) * each
}

// entryTime returns the moving average of the time to apply an entry.
func (x *logIndexes) entryTime() time.Duration {
	return cmp.Or(time.Duration(x.entryNanos.Load()), assumedEntryTime)
}

// noteApplyTime records how long a number of entries took to apply. A single stall says little about the next entries,
// so its weight is limited.
func (x *logIndexes) noteApplyTime(entries int, took time.Duration) {
	average := (x.entryTime()*entryTimeWindow + min(took, maxApplyLag)) / time.Duration(entryTimeWindow+entries)
	x.entryNanos.Store(max(1, int64(average)))
}

// whenApplied registers a waiter. It returns false if the waiter's index is applied already or never will be.
func (x *logIndexes) whenApplied(w *appliedWaiter) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.closed || x.applied() >= w.index { // setApplied stores the index before it walks the list
		return false
	}
	x.waiters = append(x.waiters, w)
	return true
}

// close calls all waiters, because the group has ended.
func (x *logIndexes) close() {
	x.mu.Lock()
	x.closed = true
	x.mu.Unlock()
	x.release(ErrClosed, func(*appliedWaiter) bool { return true })
}

// expire fails the waiters that have seen no progress for the timeout, or have waited for hardTimeoutFactor times as
// long. Only one goroutine may call it.
func (x *logIndexes) expire(now, timeout time.Duration) {
	if applied := x.applied(); applied != x.seen {
		x.seen = applied
		x.seenAt = now
	}
	x.release(ErrBehind, func(w *appliedWaiter) bool {
		w.since = cmp.Or(w.since, now)
		return now-max(w.since, x.seenAt) >= timeout || now-w.since >= hardTimeoutFactor*timeout
	})
}

// release removes the waiters that match, and calls them with err.
func (x *logIndexes) release(err error, match func(*appliedWaiter) bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.waiters = slices.DeleteFunc(x.waiters, func(w *appliedWaiter) bool {
		matches := match(w)
		if matches {
			w.then(err)
		}
		return matches
	})
}

// wait implements Group.WaitApplied.
func (x *logIndexes) wait(index uint64) error {
	if x.applied() >= index {
		return nil
	}
	result := make(chan error, 1)
	switch {
	case x.whenApplied(&appliedWaiter{index: index, then: func(err error) { result <- err }}):
		return <-result
	case x.applied() < index:
		return ErrClosed
	}
	return nil
}
