//go:build e2e

package failpoints_test

import (
	"strings"
	"testing"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// TestTransferOnce: a node that joins gets the state once, however much is written while it arrives.
func TestTransferOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "--election-timeout", "5s") // another leader would send the state again
	leader := c.leader()
	snapshots := func() int { return strings.Count(leader.Output(), "snapshot made") }
	joining := newProcess(t, 4, "--raft-listen", ports.Failpoints.Free(t), "--join", leader.Addr)
	leader.arm("snapshot-send", "delay 300ms")
	joining.launch()
	nodetest.Eventually(t, "the state is on its way", func() bool {
		return strings.Contains(joining.Output(), "snapshot arriving")
	})
	before := snapshots()
	// The node's log grows by 64 KB between two snapshots.
	nodetest.Eventually(t, "the log has grown by several times what it keeps for slow followers", func() bool {
		if leader.point("snapshot-send").Hits == 0 {
			t.Fatal("nothing is sent")
		}
		return snapshots() > before+10
	})
	leader.arm("snapshot-send", "off")
	last := leader.field("last")
	nodetest.Eventually(t, "the node has caught up", func() bool { return joining.field("applied") >= last })
	c.awaitProgress("the transfer")
	if n := strings.Count(joining.Output(), "snapshot arriving"); n != 1 || c.leader() != leader {
		t.Errorf("the state was sent %d times, the leader is node %d after %d", n, c.leader().ID, leader.ID)
	}
	c.verify()
}
