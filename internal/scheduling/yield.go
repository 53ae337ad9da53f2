package scheduling

import (
	"runtime"
	"sync/atomic"
	"time"
)

// stepsOfTurn is how many short steps, such as comparisons, take some hundred microseconds.
const stepsOfTurn = 4096

// awaitPoller is set by Start. It returns when Go has looked for sockets with data.
var awaitPoller atomic.Pointer[func()]

// Yield lets other goroutines run, also those that wait for a socket. Work that takes long calls it a few times in a millisecond.
func Yield() {
	if await := awaitPoller.Load(); await != nil && runtime.GOMAXPROCS(0) == 1 {
		(*await)()
		return
	}
	runtime.Gosched()
}

// Steps counts the short steps of long work. Its zero value is ready for use.
type Steps int

// Take counts one, and yields now and then.
func (s *Steps) Take() {
	if *s++; *s%stepsOfTurn == 0 {
		Yield()
	}
}

// turnMax is how long a Turn lasts.
const turnMax = 5 * time.Millisecond

// Turn is for one of several goroutines that wake each other. They may keep the only processor busy for good, and Go then
// hardly ever runs those that wait for a socket. Its zero value is ready for use.
type Turn struct{ begun time.Time }

// Pass is called between two pieces of work, and yields if the turn is over. Without Start that would not help the sockets.
func (t *Turn) Pass() {
	if awaitPoller.Load() != nil && time.Since(t.begun) >= turnMax {
		Yield()
		t.begun = time.Now()
	}
}
