package shards_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/shardtest"
)

// TestBroadcastTrackingAtStoppingShard reads through a pooled proxy from a node that accepts no listener any more.
func TestBroadcastTrackingAtStoppingShard(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := shardtest.StartShards(t, "", 2, 1)
		c.AwaitBalanced()
		home := c.Home().Nodes[0]
		key := c.KeyOf(c.Home(), "key")
		reader := harness.Dial(t, c.Shard(2).Nodes[0].Addr)
		harness.DoAll(t, reader, []string{"HELLO", "3"}, []string{"GET", key})
		worker := harness.Dial(t, home.Addr) // a node that stops gives it time to finish its job
		harness.DoAll(t, worker, []string{"RPUSH", key, "job"}, []string{"BLPOP", key, "0"})
		home.Signal(syscall.SIGTERM)
		time.Sleep(100 * time.Millisecond)

		harness.DoAll(t, reader, []string{"CLIENT", "TRACKING", "ON", "BCAST"}, []string{"GET", key})
		harness.DoAll(t, worker, []string{"SET", key, "new"})
		reader.Timeout = time.Second
		if push, err := reader.Receive(); !strings.Contains(fmt.Sprint(push), "invalidate") {
			t.Errorf("the reader gets %v, %v instead of an invalidation", push, err)
		}
	})
}
