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
	// entryTimeWindow is about the number of entries over which that time is averaged.
	entryTimeWindow = 1024
)

// logIndexes publishes how far the log is committed and applied, and wakes the reads that wait for an index. The
// loop sets the commit index and the applier the others. It is safe for concurrent use.
type logIndexes struct {
	commitIndex  atomic.Uint64
	appliedIndex atomic.Uint64
	markIndex    atomic.Uint64 // the last empty entry that was applied: see Group.SyncAll
	entryNanos   atomic.Int64  // see entryTime; 0 until an entry is applied

	mu      sync.Mutex
	waiters []*appliedWaiter
	closed  bool // nothing will be applied any more
}

type appliedWaiter struct {
	index uint64
	then  func() // called once, also when the group ends first; must not block
}

func (x *logIndexes) committed() uint64         { return x.commitIndex.Load() }
func (x *logIndexes) applied() uint64           { return x.appliedIndex.Load() }
func (x *logIndexes) marked() uint64            { return x.markIndex.Load() }
func (x *logIndexes) setCommitted(index uint64) { x.commitIndex.Store(index) }
func (x *logIndexes) setMarked(index uint64)    { x.markIndex.Store(index) }

// setApplied publishes the applied index and wakes the reads that wait for it.
func (x *logIndexes) setApplied(index uint64) {
	x.appliedIndex.Store(index)
	x.wake(index)
}

// lag returns how many entries are yet to be applied, up to index or the commit index, whichever is higher.
func (x *logIndexes) lag(index uint64) uint64 {
	applied := x.applied()
	return max(index, x.committed(), applied) - applied
}

// backlog estimates the time to apply the entries that lag counts. Their number alone says little, since an entry takes
// from microseconds to a second.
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
	x.wake(math.MaxUint64)
}

func (x *logIndexes) wake(index uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	keep := x.waiters[:0]
	for _, one := range x.waiters {
		if one.index <= index {
			one.then()
		} else {
			keep = append(keep, one)
		}
	}
	clear(x.waiters[len(keep):])
	x.waiters = keep
}

// remove forgets a waiter that has given up. Its index may never be reached.
func (x *logIndexes) remove(one *appliedWaiter) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.waiters = slices.DeleteFunc(x.waiters, func(other *appliedWaiter) bool { return other == one })
}

// wait implements Group.WaitApplied. It gives up after an interval in which nothing was applied.
func (x *logIndexes) wait(index uint64, interval time.Duration, stop <-chan struct{}) error {
	if x.applied() >= index {
		return nil
	}
	ready := make(chan struct{})
	waiter := &appliedWaiter{index, func() { close(ready) }}
	if !x.whenApplied(waiter) {
		close(ready)
	}
	timeout := time.NewTicker(interval)
	defer timeout.Stop()
	before := x.applied()
	for range hardTimeoutFactor {
		timedOut := false
		select {
		case <-ready:
		case <-stop:
		case <-timeout.C:
			timedOut = true
		}
		now := x.applied()
		if now >= index {
			return nil
		}
		if !timedOut {
			return ErrClosed
		}
		if now == before {
			break
		}
		before = now
	}
	x.remove(waiter)
	return ErrBehind
}
