//go:build e2e

package releases_test

import (
	"testing"
	"time"

	"redoubt/internal/cluster/gate"
	"redoubt/test/firstrelease"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// startRelease starts three founders with a released program.
func startRelease(t *testing.T, r firstrelease.Release, args ...string) (c harness.Nodes, all []*nodetest.Process) {
	for id := 1; id <= 3; id++ {
		p := harness.NewNode(t, id, append([]string{"--request-timeout", "15s"}, args...)...)
		p.Program = r.Program(t)
		c = append(c, p)
		all = append(all, p.Process)
	}
	c.Found(t)
	c.Leader(t)
	return c, all
}

// The majority is lost before the upgrade, so the cluster never reaches the newest version by itself.
func TestTokenRecoversReleasedSurvivor(t *testing.T) {
	t.Parallel()
	firstrelease.Each(t, func(t *testing.T, r firstrelease.Release) {
		c, all := startRelease(t, r)
		c[2].MustDo("SET", "key", "value")
		for _, p := range c {
			p.Kill()
			p.Program = harness.Binary
		}
		c[0].DropVolume()
		c[1].DropVolume()
		harness.Recover(harness.Token(t, all[2], "Recommended"), all...)
		for _, p := range c {
			p.AwaitValue("key", "value")
		}
		c.AwaitNewestVersion(t)
	})
}

// makeMistake archives a key and then its deletion, and returns a time in between.
func makeMistake(t *testing.T, p *harness.Node) (before string) {
	harness.SetArchived(t, p.Process, "early")
	p.MustDo("SET", "key", "value")
	time.Sleep(10 * time.Millisecond) // restore points have a resolution of a millisecond
	before = time.Now().Format(time.RFC3339Nano)
	time.Sleep(10 * time.Millisecond)
	p.MustDo("DEL", "key")
	harness.SetArchived(t, p.Process, "later")
	return before
}

func TestTokenRewindsReleasedCluster(t *testing.T) {
	t.Parallel()
	firstrelease.EachSince(t, gate.Healing, func(t *testing.T, r firstrelease.Release) {
		c, all := startRelease(t, r, "--archive", t.TempDir())
		before := makeMistake(t, c.Leader(t))
		for _, p := range c {
			p.Kill()
			p.Program = harness.Binary
			p.Launch()
		}
		c.Leader(t)
		harness.Recover(harness.Token(t, all[0], "Keep timeline", "--at", before), all...)
		for _, p := range c {
			p.AwaitValue("key", "value")
		}
		harness.SetArchived(t, all[0], "after")
	})
}
