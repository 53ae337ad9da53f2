package membership_test

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// refusedAsCopy starts a copy, and expects that it ends for good and says why.
func refusedAsCopy(t *testing.T, p *harness.Node) {
	t.Helper()
	p.Launch()
	if code := p.AwaitExit(nodetest.Patience); code != 3 ||
		!strings.Contains(p.LastOutput(), "this is a copy of the data directory of node") {
		t.Errorf("the copy has ended with exit code %d, or without the reason", code)
	}
}

// TestCopiedDirectory: a node on a copy of another one's directory takes no part in the cluster, whatever has stopped
// in between.
func TestCopiedDirectory(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c[0].MustDo("SET", "n", "0")
		c.AwaitNewestVersion(t)
		beside, second := harness.CopyOf(t, c[1]), harness.CopyOf(t, c[1])
		before := harness.CopyOf(t, c[1])
		refusedAsCopy(t, beside)
		refusedAsCopy(t, beside) // it remembers

		c[0].Kill()
		second.Launch()
		c[0].Start()
		second.AwaitExit(nodetest.Patience)
		for i := range 50 {
			c[0].MustDo("SET", "n", fmt.Sprint(i))
		}
		c[2].Kill()
		if got := c[1].MustDo("GET", "n"); got != "49" {
			t.Errorf("the original has %v", got)
		}
		c[2].Start()

		// A new address shows when the entry with this start is applied. Other members log such entries, too.
		advertised := strings.Replace(c[1].Addr, "127.0.0.1", "localhost", 1)
		c[1].Args = append(c[1].Args, "--advertise", advertised)
		harness.RestartWithoutJoin(t, c[1])
		for _, p := range c {
			nodetest.Eventually(t, "the log has this start, and the copy has fewer", func() bool {
				members, _ := p.Do("RAFT", "NODES")
				return strings.Contains(fmt.Sprint(members), advertised)
			})
		}
		c[1].Kill()
		refusedAsCopy(t, before)
		c[1].Start()
		nodetest.Eventually(t, "the original is back", func() bool {
			return c[1].RaftField("leader") != "0" && c[1].RaftField("leader") != ""
		})
		if got := c[1].MustDo("GET", "n"); got != "49" {
			t.Errorf("after another start the original has %v", got)
		}
	})
}
