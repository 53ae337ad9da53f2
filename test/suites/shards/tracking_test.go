package shards_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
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

// TestInvalidationComesWithReply writes on the connection that caches, and on another one of the same node.
func TestInvalidationComesWithReply(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1)
		if nodetest.Simulated() {
			scenario.Network().SeparateWrites()
		}
		other := harness.Dial(t, w.router.Addr)
		get, set := []string{"GET", "k"}, []string{"SET", "k", "v"}
		for _, mode := range []string{"", "BCAST"} {
			conn := harness.Dial(t, w.router.Addr)
			harness.DoAll(t, conn, []string{"HELLO", "3"}, strings.Fields("CLIENT TRACKING ON "+mode))
			for range 100 {
				harness.DoAll(t, conn, get, set)
				if conn.In.Buffered() == 0 {
					t.Fatalf("mode %q: the reply has come alone", mode)
				}
				w.want(conn, "[invalidate [k]]")
				harness.DoAll(t, conn, get, []string{"PING"})
				harness.DoAll(t, other, set)
				if first, err := conn.Do("PING"); fmt.Sprint(first) != "[invalidate [k]]" {
					t.Fatalf("mode %q: %v, %v precedes the invalidation", mode, first, err)
				}
				w.want(conn, "PONG")
			}
		}
	})
}

func TestFlushInvalidatesOnce(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		w := startWorkshop(t, 1, 1)
		conn, other := harness.Dial(t, w.router.Addr), harness.Dial(t, w.Home().Nodes[0].Addr)
		harness.DoAll(t, conn, []string{"HELLO", "3"}, []string{"CLIENT", "TRACKING", "ON"}, []string{"GET", "k"})
		for _, flusher := range []*nodetest.Conn{conn, other, other, conn} {
			harness.DoAll(t, flusher, []string{"FLUSHALL"})
			w.want(conn, "[invalidate <nil>]")
			time.Sleep(time.Second)
			if reply, err := conn.Do("PING"); reply != "PONG" {
				t.Fatalf("%v, %v follows the invalidation", reply, err)
			}
		}
	})
}
