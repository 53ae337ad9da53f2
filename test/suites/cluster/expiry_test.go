package cluster_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// TestExpiryAcrossFailover reads expiring keys while the leader is killed. A key that has expired on one node
// must never reappear on any node, and in the end the number of keys must be exact.
func TestExpiryAcrossFailover(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	p := c.Leader(t)
	const n = 200
	for i := range n {
		p.MustDo("SET", fmt.Sprint("short:", i), "x", "PX", fmt.Sprint(1000+i*10))
		p.MustDo("SET", fmt.Sprint("long:", i), "x", "PX", "6000000")
	}
	p.Kill()
	gone := make(map[int]bool)
	for round := 0; len(gone) < n; round++ {
		for _, o := range c.Others(p) {
			conn, err := nodetest.Dial(o.Addr)
			if err != nil {
				t.Fatal(err)
			}
			for i := range n {
				reply, err := conn.Do("GET", fmt.Sprint("short:", i))
				if reply := nodetest.ReplyError(""); errors.As(err, &reply) {
					continue
				} else if err != nil {
					t.Fatal(err)
				}
				if reply == nil {
					gone[i] = true
				} else if gone[i] {
					t.Fatalf("key %d was seen again after it had expired", i)
				}
			}
			conn.Close()
		}
		time.Sleep(50 * time.Millisecond) // leaves CPU time to the nodes
		if round == 2 {
			p.Start()
		}
	}
	for _, o := range c {
		if !o.Running() {
			o.Start()
		}
		if got := o.MustDo("DBSIZE"); got != n {
			t.Errorf("node %d: DBSIZE is %v, want %d", o.ID, got, n)
		}
		if ttl, ok := o.MustDo("PTTL", "long:0").(int); !ok || ttl < 5_000_000 || ttl > 6_000_000 {
			t.Errorf("node %d: PTTL is %v", o.ID, ttl)
		}
	}
}
