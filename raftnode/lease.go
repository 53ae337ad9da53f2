package raftnode

import (
	"sync/atomic"
	"time"
)

const (
	// leaseSlackTicks is how many ticks a follower may count beyond the time that has passed: a heartbeat may
	// arrive just before a tick, and a goroutine that was suspended gets one tick immediately and the next on
	// schedule.
	leaseSlackTicks = 2
	// leaseDrift is the part of the lease given up for clocks that run at different speeds.
	leaseDrift = 0.1
)

// lease is the time in which no other node can become the leader. See promise.go for why it is safe. The loop
// extends and ends it; readIndex and remaining may be called from any goroutine.
type lease struct {
	time     *timing
	index    *logIndexes
	forReads bool   // reads may rely on the lease
	changed  func() // called when the lease ends early

	until atomic.Int64 // when the lease ends, on the monotonic clock, in ns; 0 means no lease
	// assumedUntil is like until, but also counts on voters that announce no promise. Only leader-only work uses it.
	assumedUntil atomic.Int64

	barredTerm uint64        // the term in which this node began to transfer leadership, and so takes no lease
	notBefore  time.Duration // rounds that began earlier grant no lease, because the members have changed since
}

// readIndex returns the commit index, and whether the lease allows a read at that index.
//
// It reads the commit index first, then the clock, and then checks that the lease was not ended early. If the lease
// still holds, no other node had committed anything by then, so the index misses nothing. This is true however long
// the process or the goroutine is suspended between the steps.
func (l *lease) readIndex() (uint64, bool) {
	until := l.until.Load()
	if until == 0 || !l.forReads {
		return 0, false
	}
	index := l.index.committed()
	return index, int64(l.time.now()) < until && l.until.Load() == until
}

// remaining returns how much longer the lease lasts. The result is not positive if there is no lease.
func (l *lease) remaining() time.Duration {
	if until := max(l.until.Load(), l.assumedUntil.Load()); until != 0 {
		return time.Duration(until) - l.time.now()
	}
	return 0
}

// extend is called when a majority has answered a round of heartbeats that began at start, and withholds its votes for
// at least promise. It never shortens the lease, because earlier promises still hold.
func (l *lease) extend(term uint64, start, promise time.Duration, assumed bool) {
	end := &l.until
	if assumed {
		end = &l.assumedUntil
	}
	if promise > 0 && !l.isBarred(term) && start >= l.notBefore {
		until := int64(start) + int64(float64(promise)*(1-leaseDrift))
		end.Store(max(end.Load(), until))
	}
}

// end ends the lease, because another node may lead from now on. Work that runs only on the leader is notified at
// once: the new leader may start the same work before the view of this node changes.
func (l *lease) end() {
	if max(l.until.Swap(0), l.assumedUntil.Swap(0)) != 0 {
		l.changed()
	}
}

// bar ends the lease for the rest of a term.
func (l *lease) bar(term uint64) {
	l.barredTerm = term
	l.end()
}

func (l *lease) isBarred(term uint64) bool { return l.barredTerm == term }

// needsRenewal reports whether the leader should confirm the lease with every heartbeat, even without reads.
func (l *lease) needsRenewal(term uint64) bool { return l.forReads && !l.isBarred(term) }

// membersChanged ends the lease. The majority that granted it intersects every majority after one change of
// members, but not after two.
func (l *lease) membersChanged() {
	l.end()
	l.notBefore = l.time.now()
}
