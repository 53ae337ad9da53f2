package shards_test

import (
	"fmt"
	"testing"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// TestMoveModules moves the types of modules to another shard and back, and changes them in between.
func TestMoveModules(t *testing.T) { scenario.Run(t, testMoveModules) }

func testMoveModules(t *testing.T) {
	const prefix = "{b}" // of slot 3300, which the first shard has
	c := startFilled(t)
	do := func(args ...string) any { return c.MustDo(args[1], args...) }
	for _, call := range nodetest.ModuleCalls(prefix) {
		do(call...)
	}
	for _, to := range []string{"2", "1"} {
		want := nodetest.ModuleDigest(prefix, do)
		c.Home().MustDo("SHARD", "MOVE", "3000", "3999", to)
		if got := nodetest.ModuleDigest(prefix, do); got != want || fmt.Sprint(c.Owner(prefix).ID) != to {
			t.Fatalf("shard %d has\n%swant at shard %s\n%s", c.Owner(prefix).ID, got, to, want)
		}
		got := fmt.Sprint(do("BF.MADD", prefix+"grown", "4999", "new"+to),
			do("BF.MADD", prefix+"sparse", "a", "new"+to),
			do("JSON.TYPE", prefix+"doc", "$.n"))
		if got != "[0 1] [0 1] [array]" {
			t.Errorf("shard %s answers %s", to, got)
		}
	}
	for _, s := range c.All {
		s.MustDo("RAFT", "VERIFY")
	}
}
