// Package lastknown lets diagnostics read statistics whose source may block, for example on a hung disk.
package lastknown

import (
	"sync/atomic"
	"time"
)

// A read is overdue after this many ticks. Unlike a deadline, a tick count is not exhausted by a process stall.
const (
	ticks        = 4
	tickInterval = 100 * time.Millisecond
)

// Value remembers the result of the last read. Its zero value is ready, and it is safe for concurrent use.
type Value[T any] struct {
	last    atomic.Pointer[T]
	overdue atomic.Int64 // reads that still run, and for which nobody waits
}

// Get returns the result of read. If that takes too long, it returns the last known result, or the zero value. No
// read starts while another is overdue, so a blocked source does not accumulate goroutines.
func (v *Value[T]) Get(read func() T) (value T, fresh bool) {
	if v.overdue.Load() > 0 {
		return v.lastKnown(), false
	}
	done := make(chan *T, 1)
	go func() {
		growStack(0)
		result := read()
		v.last.Store(&result)
		done <- &result
	}()
	for range ticks {
		select {
		case result := <-done:
			return *result, true
		case <-time.After(tickInterval):
		}
	}
	v.overdue.Add(1)
	go func() {
		<-done
		v.overdue.Add(-1)
	}()
	return v.lastKnown(), false
}

// growStack enlarges the stack of a new goroutine while it has no frames to adjust. Doubling it several times in the
// depth of a read takes longer than most reads. The index keeps the compiler from removing the array.
//
//go:noinline
func growStack(index int) byte {
	var frame [16 << 10]byte
	return frame[index]
}

func (v *Value[T]) lastKnown() (value T) {
	if last := v.last.Load(); last != nil {
		return *last
	}
	return value
}
