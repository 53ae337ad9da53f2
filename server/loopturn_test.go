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
		othersTake         time.Duration
		want               int // yields in 64 rounds of 8 events, which take 100 µs each
	}{
		{"reads", false, true, true, 0, 8},
		{"writes", true, false, true, 0, 8},
		{"both", true, true, true, time.Millisecond, 64},
		{"both, with other nodes", true, true, false, 0, 8},
		{"both, beside long work", true, true, true, 10 * time.Millisecond, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			yields := 0
			turn := loopTurn{begun: time.Now(), alone: func() bool { return c.alone }, yield: func() {
				yields++
				time.Sleep(c.othersTake)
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
