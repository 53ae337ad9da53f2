package tracking

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestLagIsWatchedWhileClientsTrack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var checks atomic.Int64
		table := New(func() time.Duration { return time.Duration(checks.Add(1)) }, func(int64) Client { return nil })
		go table.Watch(t.Context())
		isWatching := func() bool {
			before := checks.Load()
			synctest.Sleep(10 * lagInterval)
			return checks.Load() > before
		}
		tracker := &Tracker{id: 1}
		for round := range 2 {
			if isWatching() {
				t.Errorf("round %d: the lag is checked without clients", round)
			}
			table.Enable(tracker, Mode{}, nil)
			if !isWatching() {
				t.Errorf("round %d: the lag is not checked", round)
			}
			table.Disable(tracker)
		}
	})
}
