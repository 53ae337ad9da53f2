package batching

import (
	"testing"
	"time"
)

func TestRoundWaitsForItsShareOfWriters(t *testing.T) {
	var p Policy
	p.Proposed(0, 1, 10*groups, time.Second)
	p.Committed(1)
	for _, c := range []struct {
		queued int
		after  time.Duration
		want   bool
	}{{1, 0, true}, {9, WaitMax - 1, true}, {10, 0, false}, {1, WaitMax, false}} {
		if got := p.ShouldWait(c.queued, time.Second+c.after); got != c.want {
			t.Errorf("%+v: waiting is %v", c, got)
		}
	}
	p.Proposed(1, 1, 1, p.Deadline())
	if p.ShouldWait(1, time.Second+WaitMax) {
		t.Error("a second round waits for writers that have left")
	}
}

func TestFewWritersNeverWait(t *testing.T) {
	var p Policy
	for i := range uint64(100) {
		if p.ShouldWait(1, 0) {
			t.Fatalf("round %d waits, with %d writers", i, p.writers)
		}
		p.Proposed(0, 2, 1, 0)
		p.Committed(2 * (i - min(i, groups)))
	}
}

func TestOnlySteadyRoundsAreExpected(t *testing.T) {
	for pause, want := range map[time.Duration]bool{WaitMax - 1: true, WaitMax: false} {
		var p Policy
		var now time.Duration
		for range steadyRounds {
			if p.ExpectsRound(now) {
				t.Fatalf("a round is expected after %v already", now)
			}
			now += pause
			p.Proposed(0, 1, 1, now)
		}
		if p.ExpectsRound(now) != want || p.ExpectsRound(now+WaitMax) {
			t.Errorf("pauses of %v: a round should be expected until the deadline: %v", pause, want)
		}
	}
}
