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

// TestPausedCallThatPrecedesTheMap pauses a write on a node without shards, and resumes it once another shard owns its
// key.
func TestPausedCallThatPrecedesTheMap(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := shardtest.NewShards(t, "")
		home := c.Found(3)
		home.MustDo("SET", "founded", "yes")
		home.Cluster().AwaitCaughtUp()
		paused := home.Cluster().Followers()[0]
		operator := harness.Dial(t, paused.Addr)
		harness.DoAll(t, operator, []string{"CLIENT", "PAUSE", "600000", "WRITE"})
		writer := harness.Dial(t, paused.Addr)
		if err := writer.Send("INCR", "key"); err != nil {
			t.Fatal(err)
		}

		leader := home.Leader()
		leader.MustDo("CONFIG", "SET", "sharding", "yes")
		leader.MustDo("SHARD", "BALANCE", "OFF")
		other := c.Add(3)
		leader.MustDo("SHARD", "MOVE", "0", "16383", "2")
		harness.DoAll(t, operator, []string{"CLIENT", "UNPAUSE"})
		if reply, err := writer.Receive(); reply != 1 {
			t.Fatalf("INCR returns %v, %v", reply, err)
		}
		if got := other.MustDo("GET", "key"); got != "1" {
			t.Errorf("the key is %v", got)
		}
	})
}
