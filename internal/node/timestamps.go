package node

import (
	"slices"
	"sync/atomic"

	"redoubt/raftnode"
)

// clockPollsMax bounds the spin for a timestamp to about 100 µs, even if the clock is frozen.
const clockPollsMax = 2000

// readTimestamps issues timestamps to read-only scripts. The odd microseconds are partitioned among the members, so
// that no two issue the same timestamp.
type readTimestamps struct {
	self  uint64
	group interface { // set before the first read
		LogMicros() int64
		Members() []raftnode.Member
	}
	last atomic.Int64
}

// next implements fsm.Options.ReadTimestamp. It spins for a few microseconds until the clock reaches the timestamp, so
// that later entries and reads on other nodes get later ones.
func (t *readTimestamps) next(after int64) (micros int64, early bool) {
	micros = t.take(max(after, t.group.LogMicros()))
	for range clockPollsMax {
		if t.group.LogMicros() >= micros {
			return micros, false
		}
	}
	return micros, true
}

// take returns this node's first unused microsecond after the given time.
func (t *readTimestamps) take(after int64) int64 {
	members := t.group.Members()
	rank := slices.IndexFunc(members, func(m raftnode.Member) bool { return m.ID == t.self })
	own := int64(2*max(rank, 0) + 1)
	period := int64(2 * max(len(members), 1))
	for {
		last := t.last.Load()
		floor := max(last, after)
		next := floor + period - (floor+period-own)%period
		if t.last.CompareAndSwap(last, next) {
			return next
		}
	}
}
