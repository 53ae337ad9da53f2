//go:build e2e

package releases_test

import (
	"fmt"
	"slices"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/test/firstrelease"
	"redoubt/test/internal/harness"
)

// TestStopAllUpgrade upgrades a cluster of each release that cannot run beside this build.
func TestStopAllUpgrade(t *testing.T) {
	t.Parallel()
	firstrelease.Each(t, func(t *testing.T, r firstrelease.Release) {
		if r != firstrelease.Last {
			testStopAllUpgrade(t, r)
		}
	})
}

func testStopAllUpgrade(t *testing.T, r firstrelease.Release) {
	old := r.Program(t)
	version := fmt.Sprint(r.Version)
	c := harness.NewFounders(t, "--snapshot-log-bytes", "256kb")
	for _, p := range c {
		p.Program = old
		p.Launch()
	}
	c.AwaitVersion(t, version)
	load := startUpgradeLoad(t, c, r.Logs(t))
	load.end()

	// A node that is upgraded alone is kept out, and can go back.
	c[0].Kill()
	c[0].Program = harness.Binary
	c[0].Launch()
	c[0].AwaitOutput("stop all nodes to upgrade them")
	c[0].Kill()
	c[0].Program = old
	c[0].Start()
	c[0].MustWrite("SET", "returned", "1")

	for _, p := range c {
		p.Kill()
	}
	checkNoBootstrapBeside(t, c[2], c[:2], r)

	// The majority serves at the old version for as long as the last member is away.
	for _, p := range c {
		p.Program = harness.Binary
	}
	c[0].Launch()
	c[1].Launch()
	c[:2].AwaitCap(t, version, "3")
	c[1].MustWrite("SET", "upgraded", "1")
	harness.CheckWrites(t, c[0], load.writers)

	c[2].Start()
	c.AwaitNewestVersion(t)
	if !undoesEndlessScripts(t, c) {
		t.Error("a script is still executed as in the first release")
	}
	for _, p := range c {
		p.AwaitValue("upgraded", "1")
		p.MustDo("RAFT", "VERIFY")
		harness.CheckWrites(t, p, load.writers)
	}
	load.compare()
}

// checkNoBootstrapBeside runs one node of a release, and the other founders with this build on empty directories.
func checkNoBootstrapBeside(t *testing.T, survivor *harness.Node, others harness.Nodes, r firstrelease.Release) {
	survivor.Launch()
	survivor.AwaitAnswer()
	var empty harness.Nodes
	for _, p := range others {
		e := harness.NewNode(t, p.ID)
		e.Args = append(slices.Clone(p.Args), "--data-dir", e.Dir)
		e.Launch()
		empty = append(empty, e)
	}
	for _, e := range empty {
		if r.Version < gate.Healing {
			e.WaitsUntouched("shows an earlier cluster")
		} else { // the release describes its members
			e.MustExitWith(t, "RAFT REPLACE")
		}
	}
	for _, p := range append(empty, survivor) {
		p.Kill()
	}
}
