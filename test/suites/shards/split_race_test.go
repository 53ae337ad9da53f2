package shards_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"redoubt/test/internal/scenario"
	"redoubt/test/shardtest"
)

// TestSpreadSplitsCallsInFlight: calls on several keys are split even if SHARD SPREAD overtakes them.
func TestSpreadSplitsCallsInFlight(t *testing.T) { scenario.Run(t, testSpreadSplitsCallsInFlight) }

func testSpreadSplitsCallsInFlight(t *testing.T) {
	home := shardtest.NewShards(t, "", "--split-keys").Found(3)
	calls := [][]string{{"MSET", "a", "1", "b", "2"}, {"MGET", "a", "b"}, {"DEL", "a", "b"}}
	var clients sync.WaitGroup
	var done atomic.Bool
	defer clients.Wait()
	defer done.Store(true)
	for i := range 30 {
		conn, call := dialShard(t, home, []string{"SELECT", "1"}), calls[i%len(calls)]
		clients.Go(func() {
			for !done.Load() {
				if _, err := conn.Do(call...); err != nil {
					t.Errorf("%v: %v", call, err)
					return
				}
			}
		})
	}
	home.MustDo("SHARD", "SPREAD", "1")
}
