// Package clock provides a node's two clocks: the wall clock, which can jump, and a monotonic clock that keeps running
// while the machine is suspended.
package clock

import (
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/system/failpoint"
)

// Wall returns the wall-clock time.
func Wall() time.Time { return time.Now().Add(failpoint.WallClock.Shift()) }

// suspendedMin is the shortest time for which a machine counts as suspended.
const suspendedMin = time.Millisecond

// steady measures the time since start. Go's monotonic clock stops while the machine is suspended, so the time asleep
// is added to it. Reading that time takes a system call. The wall clock keeps running during a suspension, so asleep is
// read again only when the wall clock has moved relative to the monotonic clock.
type steady struct {
	start  time.Time
	system time.Duration        // total at start
	total  func() time.Duration // returns 0 if unsupported

	mu     sync.Mutex
	gap    atomic.Int64 // wall-clock time less the monotonic clock when asleep was read
	asleep atomic.Int64
}

// Steady returns a monotonic clock that starts at 0. Where the platform allows, it includes time spent suspended.
func Steady() func() time.Duration { return newSteady(sinceBoot).now }

func newSteady(total func() time.Duration) *steady {
	c := &steady{start: time.Now(), total: total}
	awake, now := c.both()
	c.system = now - awake
	c.gap.Store(c.start.UnixNano())
	return c
}

func (c *steady) now() time.Duration {
	now := time.Now()
	awake := now.Sub(c.start)
	if gap := now.UnixNano() - int64(awake); (time.Duration(gap - c.gap.Load())).Abs() >= suspendedMin {
		c.measure(gap)
	}
	return awake + time.Duration(c.asleep.Load())
}

// measure reads for how long the machine has been suspended since the start.
func (c *steady) measure(gap int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	awake, total := c.both()
	if asleep := total - c.system - awake; asleep-time.Duration(c.asleep.Load()) >= suspendedMin {
		c.asleep.Store(int64(asleep))
	}
	c.gap.Store(gap) // stored after asleep, so that a reader of the new gap also sees the new asleep
}

// both reads the two clocks at the same moment. If the goroutine is preempted in every attempt, the suspension is
// slightly overestimated.
func (c *steady) both() (awake, total time.Duration) {
	for range 10 {
		awake = time.Since(c.start)
		total = c.total()
		if time.Since(c.start)-awake < suspendedMin/4 {
			break
		}
	}
	return awake, total
}
