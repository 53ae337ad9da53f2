package shards_test

import (
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// TestPauseCoversAllNodes: once CLIENT PAUSE has answered OK, no node of any shard takes a write.
func TestPauseCoversAllNodes(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := startCacheAndQueue(t, 3)
		operator := c.Home().Cluster().Followers()[0]
		var nodes []*nodetest.Process
		for _, s := range c.All {
			nodes = append(nodes, s.Cluster().Leader(), s.Cluster().Followers()[1])
		}
		operator.MustDo("CLIENT", "PAUSE", "600000", "WRITE")
		var writers []*nodetest.Conn
		for _, n := range nodes {
			writer := harness.Dial(t, n.Addr)
			if err := writer.Send("INCR", "n"); err != nil {
				t.Fatal(err)
			}
			writers = append(writers, writer)
		}
		time.Sleep(time.Second)
		if got := operator.MustDo("GET", "n"); got != nil {
			t.Errorf("%v writes have passed the pause", got)
		}
		nodes[len(nodes)-1].MustDo("CLIENT", "UNPAUSE")
		for _, writer := range writers {
			if _, err := writer.Receive(); err != nil {
				t.Errorf("a write after the pause: %v", err)
			}
		}

		nodes[len(nodes)-1].Kill()
		harness.WantRefusal(t, "UNCERTAIN")(operator.Do("CLIENT", "PAUSE", "1"))
	})
}

// TestPauseAwaitsRoutedCalls: the pause of one shard must not hold a call for which another shard's pause waits.
func TestPauseAwaitsRoutedCalls(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := startCacheAndQueue(t, 1)
		home, other := c.Home().Any(), c.All[1].Any()
		writer := harness.Dial(t, other.Addr)
		harness.DoAll(t, writer, []string{"INCR", "n"})
		other.LinkTo(home).Delay(100 * time.Millisecond)
		if err := writer.Send("INCR", "n"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
		home.MustDo("CLIENT", "PAUSE", "600000", "WRITE")
		if got := home.MustDo("GET", "n"); got != "2" {
			t.Errorf("the pause has begun at %v, before the write in flight", got)
		}
	})
}
