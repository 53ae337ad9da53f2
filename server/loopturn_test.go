package server

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLoopTurn(t *testing.T) {
	for _, c := range []struct {
		name               string
		wrote, read, alone bool
		othersTake         []time.Duration // in turn
		want               int             // yields in 64 rounds of 8 events, which take 100 µs each
	}{
		{"reads", false, true, true, []time.Duration{0}, 8},
		{"writes", true, false, true, []time.Duration{0}, 8},
		{"both", true, true, true, []time.Duration{time.Millisecond}, 64},
		{"both, with other nodes", true, true, false, []time.Duration{0}, 8},
		{"both, beside long work", true, true, true, []time.Duration{10 * time.Millisecond}, 2},
		{"both, and now and then a slow sync", true, true, true, []time.Duration{10 * time.Millisecond, 0, 0}, 64},
	} {
		synctest.Test(t, func(t *testing.T) {
			yields := 0
			turn := loopTurn{loops: 1, begun: time.Now(), alone: func() bool { return c.alone }, yield: func() {
				time.Sleep(c.othersTake[yields%len(c.othersTake)])
				yields++
			}}
			for range 64 {
				time.Sleep(100 * time.Microsecond)
				turn.wrote, turn.read = c.wrote, c.read
				turn.handled(8)
			}
			if yields != c.want {
				t.Errorf("%s: the loop gives way %d times, want %d", c.name, yields, c.want)
			}
		})
	}
}

// TestTurnsOfTwoLoops has two busy loops on one processor. The other one's turn is as long as this one's last, and a round.
func TestTurnsOfTwoLoops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turn := loopTurn{loops: 2, begun: time.Now()}
		turn.yield = func() {
			took := time.Since(turn.begun)
			if took > 4*time.Millisecond {
				t.Fatalf("a turn has grown to %v", took)
			}
			time.Sleep(took + time.Millisecond)
		}
		for range 200 {
			time.Sleep(time.Millisecond)
			turn.handled(loopEventsMax)
		}
	})
}

// Long work is told from short work however many loops there are.
func TestManyLoopsBesideLongWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		yields := 0
		turn := loopTurn{loops: 4, begun: time.Now(), alone: func() bool { return true }, yield: func() {
			time.Sleep(2 * loopTurnShort)
			yields++
		}}
		for range 64 {
			time.Sleep(100 * time.Microsecond)
			turn.wrote, turn.read = true, true
			turn.handled(8)
		}
		if yields > 4 {
			t.Errorf("the loop gives way %d times", yields)
		}
	})
}
