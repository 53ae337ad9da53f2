package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"redoubt/internal/node/datadir"
)

func dropVolume(_ *cluster, v victim) {
	v.kill()
	v.DropVolume()
	v.dataLost = true
}

// loseVolume may restart the node while it cannot reach its cluster, which must not mislead it into founding another.
func loseVolume(c *cluster, v victim) {
	dropVolume(c, v)
	if c.oneIn(3) {
		pick(c.dice, isolate, killGroup)(c, v)
	}
	c.restart(v.node)
}

func damageVolume(c *cluster, v victim) {
	v.kill()
	v.dataLost = true
	pattern := pick(c.dice, "NODE", "log/MANIFEST-*", "state-*/MANIFEST-*")
	c.logf("  overwrite %s", pattern)
	files, err := filepath.Glob(filepath.Join(v.Dir, pattern))
	c.must(err)
	for _, file := range files {
		c.must(os.WriteFile(file, []byte("not what was written here"), 0o600))
	}
	v.Machine().Disk().Forget()
	c.restart(v.node)
}

// rollBackVolume keeps to the case that the cluster promises to detect: the original has run since the copy was made.
func rollBackVolume(c *cluster, v victim) {
	snapshot := v.SnapshotVolume()
	bounce(c, v)
	c.settle()
	time.Sleep(time.Second)
	v.kill()
	v.RestoreVolume(snapshot)
	v.dataLost = true
	c.restart(v.node)
	c.await(func() error {
		if v.Running() {
			return fmt.Errorf("%v runs on an old copy", v.node)
		}
		return nil
	})
}

// leavesEvidence reports whether empty founders can learn of their cluster: from the archive, from the home, or from
// a founder that they have to wait for.
func leavesEvidence(c *cluster, v victim) bool {
	return slices.Equal(v.group.nodes, v.group.founders) &&
		(c.plan.archive || c.plan.selfHeal && (isRedundant(c, v) || v.group != c.home()))
}

// unmountVolumes restarts a group with most or all of its directories empty. Those nodes must wait, and the group must
// resume when the directories return.
func unmountVolumes(c *cluster, v victim) {
	if c.plan.archive {
		c.awaitArchive(v.group)
	}
	empty := v.group.nodes
	onlyWitness := !c.plan.archive && v.group == c.home()
	if canHeal(c, v) && (onlyWitness || c.oneIn(3)) {
		empty = without(empty, v.node)
	}
	killGroup(c, v)
	if c.oneIn(2) { // evidence that cannot be reached may exist all the same
		pick(c.dice, isolate, cutOffShard, cutArchive)(c, v)
	}
	c.logf("  %v start on empty directories", empty)
	for _, n := range empty {
		n.Machine().Disk().Forget()
		c.must(os.Rename(n.Dir, n.Dir+".unmounted"))
	}
	for _, n := range pick(c.dice, empty, v.group.nodes) {
		c.restart(n)
	}
	time.Sleep(pick(c.dice, 2*time.Second, 2*time.Second, 12*time.Second))
	for _, n := range empty {
		if datadir.HasData(n.Dir) {
			c.must(fmt.Errorf("%v has started afresh, although its cluster has data", n))
		}
		n.kill()
		n.DropVolume()
		c.must(os.Rename(n.Dir+".unmounted", n.Dir))
	}
}
