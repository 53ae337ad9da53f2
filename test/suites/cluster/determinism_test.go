package cluster_test

import (
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// TestNodesExecuteAlike logs calls whose results could depend on the node that executes them. Each node answers the
// reads from its own state.
func TestNodesExecuteAlike(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	c.Leader(t)
	c[0].MustDo("SET", "k", "v")
	nodetest.Eventually(t, "the key is idle on one node", func() bool {
		return c[0].MustDo("OBJECT", "IDLETIME", "k") != 0
	})
	c[1].MustDo("GET", "k")
	script := "redis.call('set', 'x', 1) return redis.call('set', 'x', redis.call('object', 'idletime', 'k'))"
	if _, err := c[0].Do("EVAL", script, "0"); err == nil ||
		!strings.Contains(err.Error(), "Each node has its own idle times") {
		t.Errorf("a script that stores an idle time: %v", err)
	}
	checkAlike(t, c, "x")

	conn, err := nodetest.Dial(c[2].Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, call := range [][]string{{"MULTI"}, {"ACL", "SETUSER", "default", "-set"}, {"SET", "y", "1"}} {
		if _, err := conn.Do(call...); err != nil {
			t.Fatalf("%q: %v", call, err)
		}
	}
	if _, err := conn.Do("EXEC"); err == nil || !strings.HasPrefix(err.Error(), "NOPERM") {
		t.Errorf("a call whose right was taken away before: %v", err)
	}
	checkAlike(t, c, "y")
}

// checkAlike compares a value on all nodes.
func checkAlike(t *testing.T, c harness.Nodes, key string) {
	t.Helper()
	want := c[0].MustDo("GET", key)
	for _, p := range c[1:] {
		if got := p.MustDo("GET", key); got != want {
			t.Errorf("%s is %v on node %d, and %v on node %d", key, want, c[0].ID, got, p.ID)
		}
	}
}
