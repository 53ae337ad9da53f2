package scheduling

import (
	"runtime"
	"sync/atomic"
	"time"
)

// stepsPerYield is the number of short steps, such as comparisons, that take a few hundred microseconds.
const stepsPerYield = 4096

// awaitPoller is set by Start. It returns after Go has polled the network.
var awaitPoller atomic.Pointer[func()]

// Yield lets other goroutines run, including those that wait for a socket. Long-running work should call it a few times
// per millisecond.
func Yield() {
	if awaitPoller.Load() != nil && runtime.GOMAXPROCS(0) == 1 {
		AwaitPoll()
		return
	}
	runtime.Gosched()
}

// AwaitPoll returns after Go has polled the network. Concurrent callers resume one per poll, so any number of them
// delay other goroutines no more than one does. It does nothing without Start.
func AwaitPoll() {
	if await := awaitPoller.Load(); await != nil {
		(*await)()
	}
}

// Steps counts the short steps of long work. Its zero value is ready for use.
type Steps int

// Take counts one step, and yields after every stepsPerYield steps.
func (s *Steps) Take() {
	*s++
	if *s%stepsPerYield == 0 {
		Yield()
	}
}

// turnMax is the time after which a Turn yields.
const turnMax = 5 * time.Millisecond

// Turn yields periodically. It is meant for one of several goroutines that keep waking each other: a single processor
// is then never idle, and Go rarely runs the goroutines that wait for a socket. The zero value is ready for use.
type Turn struct{ begun time.Time }

// Pass is called between two pieces of work, and yields if the turn is over. It does nothing without Start, because
// runtime.Gosched would not help the sockets.
func (t *Turn) Pass() {
	if awaitPoller.Load() != nil && time.Since(t.begun) >= turnMax {
		Yield()
		t.begun = time.Now()
	}
}
