package phase

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyLongBatchesExplainAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h History
		want := func(wait, stalled time.Duration, longest Phase) {
			t.Helper()
			times := Times{Applier: h.Stalled(wait)}
			if got := times.Longest(wait, Commit); times[Applier] != stalled || got != longest {
				t.Errorf("%v: stalled for %v, phase %v, want %v, %v", wait, times[Applier], got, stalled, longest)
			}
		}
		h.Begin()
		time.Sleep(3 * time.Second)
		want(time.Second, time.Second, Applier)
		h.End()
		for range 100 {
			h.Begin()
			time.Sleep(10 * time.Millisecond)
			h.End()
		}
		want(time.Second, 0, Commit)
		want(3*time.Second, 2*time.Second, Applier)
		want(time.Minute, 3*time.Second, Commit)
	})
}
