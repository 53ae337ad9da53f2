package server

import (
	"time"

	"redoubt/server/internal/poller"
)

const (
	// napLate is by how much the kernel prolongs a nap. It is also the shortest that is worth taking.
	napLate = poller.SleepLate
	// napMax bounds all naps for one entry together. Other goroutines wait meanwhile.
	napMax = time.Millisecond
)

// loopNap lets an event loop sleep while the next entry of the log waits for its clients anyway. Their requests come one by
// one, and waking up for each is a fifth of what a leader spends on them. After a nap the loop reads many at once.
//
// A nap takes three fourths of the time that the loop had to wait for as many requests before. So it ends before the last one
// comes, and a loop that is never idle takes none. Neither does one of several processors: each request would wake another.
type loopNap struct {
	awaited    func() int // see Engine.Awaited
	processors func() int

	answered, returned int           // writes whose replies were sent last, and those that have come since
	idle               time.Duration // waited for these
	pace, paceBefore   time.Duration // waited for each of the last two times
	stopped            bool          // until the next replies
}

// replied is called for each write that is answered.
func (n *loopNap) replied() {
	if n.returned > 0 {
		n.paceBefore, n.pace = n.pace, n.idle/time.Duration(n.returned)
		n.answered = 0
	}
	n.answered++
	n.returned, n.idle, n.stopped = 0, 0, false
}

// received is called for each request. Reads must not wait for naps.
func (n *loopNap) received(write bool) {
	if write {
		n.returned++
	} else {
		n.stopped = true
	}
}

// wait returns what poll finds, which waits for input if it is told so. It may sleep before.
func (n *loopNap) wait(sleep func(time.Duration), poll func(wait bool) int) (found int) {
	if n.stopped || n.returned >= n.answered {
		return poll(true)
	}
	awaited := n.awaited()
	// A sleeping loop keeps its processor, so all that are awaited have to be its own clients.
	if awaited == 0 || awaited > n.answered-n.returned || n.processors() > 1 {
		return poll(true)
	}
	start := time.Now()
	if nap := min(time.Duration(awaited)*min(n.pace, n.paceBefore)*3/4, napMax-n.idle) - napLate; nap >= napLate {
		sleep(nap)
		found = poll(false)
		n.stopped = found == 0
	} else {
		found = poll(true)
	}
	n.idle += time.Since(start)
	return found
}
