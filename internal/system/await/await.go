// Package await provides context-aware helpers for sleeping, polling, pinging and backing off, and a mutex that works
// under testing/synctest.
package await

import (
	"context"
	"time"
)

// Every yields at each tick of a ticker until ctx ends.
func Every(ctx context.Context, interval time.Duration) func(yield func() bool) {
	return func(yield func() bool) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for Receive(ctx, ticker.C) && yield() {
		}
	}
}

// Keepalive calls ping at every interval until ctx ends, so that a peer can tell an idle connection from a dead one. It
// uses a goroutine of its own, so ping may block. Detecting a failure is left to whoever reads the connection.
func Keepalive(ctx context.Context, interval time.Duration, ping func()) {
	go func() {
		for range Every(ctx, interval) {
			ping()
		}
	}()
}

// Receive receives from c and returns true, or returns false when ctx ends first.
func Receive[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// Sleep waits for some time and returns true, or returns false when ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool { return Receive(ctx, time.After(d)) }

// Until polls done, first immediately and then after each interval. It returns true as soon as done does, or false if
// ctx ends first.
func Until(ctx context.Context, interval time.Duration, done func() bool) bool {
	for !done() {
		if !Sleep(ctx, interval) {
			return false
		}
	}
	return true
}

// Backoff is the state of an exponential backoff. The zero value means that nothing has failed; assign it to reset the
// backoff after a success. A Backoff reads no clock and adds no jitter, so simulations remain deterministic.
type Backoff struct {
	Delay   time.Duration // the most recent delay
	RetryAt time.Duration // when that delay ends, on the clock passed to Fail
}

// Next doubles the delay, clamps it to [least, most] and returns it.
func (b *Backoff) Next(least, most time.Duration) time.Duration {
	b.Delay = min(max(2*b.Delay, least), most)
	return b.Delay
}

// Fail records a failure at the monotonic time now, for callers that check RetryAt instead of sleeping.
func (b *Backoff) Fail(now, least, most time.Duration) { b.RetryAt = now + b.Next(least, most) }

// IsClosed reports whether c is closed, without waiting. Nothing may be sent on c.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Notify sends a non-blocking wakeup on c, which must have a capacity of one. Pending wakeups are coalesced.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
