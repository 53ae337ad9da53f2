package shards_test

import (
	"fmt"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/shardtest"
)

// TestCallsThatPrecedeTheMap sends calls to a node that learns of the shards only while they wait for a leader.
func TestCallsThatPrecedeTheMap(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := shardtest.NewShards(t, "", "--request-timeout=30s")
		home := c.Found(3)
		home.MustDo("SET", "founded", "yes")
		home.Cluster().AwaitCaughtUp()
		stale := home.Nodes[2]
		stale.Stop()
		home.MustDo("CONFIG", "SET", "sharding", "yes")
		other := c.Add(3)
		c.AwaitBalanced()
		key := c.KeyOf(other, "key")
		home.Kill()
		stale.Start()

		watcher := harness.Dial(t, stale.Addr)
		writer := harness.Dial(t, stale.Addr)
		harness.DoAll(t, writer, []string{"MULTI"}, []string{"INCR", key})
		if watcher.Send("WATCH", key) != nil || writer.Send("EXEC") != nil {
			t.Fatal("the node has closed a connection")
		}
		time.Sleep(100 * time.Millisecond)
		home.Start()
		if reply, err := watcher.Receive(); reply != "OK" {
			t.Errorf("WATCH returns %v, %v", reply, err)
		}
		if reply, err := writer.Receive(); fmt.Sprint(reply) != "[1]" {
			t.Errorf("EXEC returns %v, %v", reply, err)
		}
	})
}
