package server

import (
	"testing"
	"testing/synctest"
	"time"
)

// napScene is an event loop whose clients return one by one after their replies.
type napScene struct {
	clients, others int           // that the entry waits for; others are not those of the loop
	gap             time.Duration // between two of them
	processors      int
	reads           bool // a read comes before them
}

// play returns how often the loop has woken up and slept for the last of some entries, and by how much it has got the last
// request late.
func (s napScene) play(n *loopNap) (wakeups, naps int, late time.Duration) {
	for range 30 {
		start, got := time.Now(), 0
		n.awaited, n.processors = func() int { return s.clients + s.others - got }, func() int { return s.processors }
		for range s.clients {
			n.replied()
		}
		if s.reads {
			n.received(false)
		}
		sleep := func(d time.Duration) { naps++; time.Sleep(d + napLate) }
		poll := func(wait bool) int {
			if wait {
				time.Sleep(time.Until(start.Add(time.Duration(got+1) * s.gap)))
			}
			return min(int(time.Since(start)/s.gap), s.clients) - got
		}
		for wakeups, naps = 0, 0; got < s.clients; wakeups++ {
			for range n.wait(sleep, poll) {
				got++
				n.received(true)
			}
		}
		late = time.Since(start) - time.Duration(s.clients)*s.gap
	}
	return wakeups, naps, late
}

func TestLoopNap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		usual := napScene{clients: 50, gap: 20 * time.Microsecond, processors: 1}
		var n loopNap
		if wakeups, _, late := usual.play(&n); wakeups > usual.clients/5 || late > 0 {
			t.Errorf("%d wakeups for %d clients; the last one has waited for %v", wakeups, usual.clients, late)
		}
		for name, change := range map[string]func(*napScene){
			"clients that have become fast": func(s *napScene) { s.gap = time.Microsecond },
			"clients of other goroutines":   func(s *napScene) { s.others = 1 },
			"several processors":            func(s *napScene) { s.processors = 2 },
			"reads":                         func(s *napScene) { s.reads = true },
		} {
			s := usual
			s.play(&n)
			change(&s)
			if _, naps, late := s.play(&n); naps > 0 || late > 0 {
				t.Errorf("%s: %d naps, and the last request has waited for %v", name, naps, late)
			}
		}
	})
}

// Clients that return slowly or not at all keep the loop from waiting in Go's poller for a short time only.
func TestLoopNapsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, each := range []int{0, 1} {
			n := loopNap{awaited: func() int { return 10 }, processors: func() int { return 1 }, pace: napLate, paceBefore: napLate}
			for range 100 {
				n.replied()
			}
			start, naps := time.Now(), 0
			for range 50 {
				for range n.wait(func(d time.Duration) { naps++; time.Sleep(d + napLate) }, func(bool) int { return each }) {
					n.received(true)
				}
			}
			if slept := time.Since(start); slept > napMax || (naps > 1) != (each > 0) {
				t.Errorf("with %d requests after each: %d naps of %v together", each, naps, slept)
			}
		}
	})
}
