package batching

import (
	"testing"
	"time"
)

func TestRoundWaitsForItsShareOfWriters(t *testing.T) {
	var p Policy
	p.Proposed(0, 1, 10*groups, time.Second)
	p.Committed(1, 0)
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

func TestFewWritersNeedNoShare(t *testing.T) {
	var p Policy
	for i := range uint64(closedCommits) {
		if p.ShouldWait(1, 0) {
			t.Fatalf("round %d waits, with %d writers", i, p.writers)
		}
		p.Proposed(0, 2, 1, 0)
		p.Committed(2*(i-min(i, groups)), 0)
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

func TestOnlyClosedLoopWaitsForAllWriters(t *testing.T) {
	const writers = 8
	for _, c := range []struct {
		name  string
		last  int // the proposals of the last round
		waits bool
	}{
		{"the same writers", writers, true},
		{"another writer", writers + 1, false},
		{"most writers pause", writers/2 - 1, false},
	} {
		var p Policy
		for i := range uint64(closedCommits + 1) {
			p.Proposed(i, 1, writers, 0)
			p.Committed(i+1, 0)
		}
		p.Proposed(100, 1, c.last, 0)
		p.Committed(101, 0)
		if got := p.ShouldWait(3, 0); got != c.waits {
			t.Errorf("%s: waiting is %v", c.name, got)
		}
	}
}
