//go:build e2e

package failpoints_test

import (
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// delayed lists the points on the path of a write and of a read, in the order in which a leader reaches them.
var delayed = []string{"forward-taken", "log-append-before", "log-sync-before", "log-append-after", "send-after",
	"commit-before", "commit-after", "apply-before", "publish-before", "publish-after", "apply-after",
	"reply-before", "read-answer", "hard-state-before"}

// TestDelay delays the leader at each point for longer than the election timeout and drops its Raft messages
// meanwhile, so that another node takes over. The old leader's replies to its clients, and to the nodes that
// forwarded calls to it, must still be true: the writers check that.
func TestDelay(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	var points []nodetest.Failpoint
	for _, name := range delayed {
		points = append(points, nodetest.Failpoint{Name: name})
	}
	c.during(points, func(f nodetest.Failpoint) {
		old := c.leader()
		before := old.point(f.Name).Hits
		old.arm(f.Name, "delay 700ms")
		if f.Name != "hard-state-before" { // a vote needs an election first
			c.awaitAt(f.Name, old, f.Name+" is hit", func() bool { return old.point(f.Name).Hits > before })
		}
		old.arm("send-before", "error")
		c.leaderBut(old)
		c.awaitProgressOn(f.Name, c.nodes[old.ID%3]) // the only node whose writers do not read through the old leader
		c.awaitAt(f.Name, old, f.Name+" is hit", func() bool { return old.point(f.Name).Hits > before })
		old.arm("send-before", "off")
		old.arm(f.Name, "off")
		c.awaitProgress(f.Name)
	})
	if !t.Failed() {
		c.verify()
	}
}

// TestSlowDisk delays every log sync of a leader. The leader still sends heartbeats, so that no follower
// starts an election: the leader has to hand over by itself.
func TestSlowDisk(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.during([]nodetest.Failpoint{{Name: "log-sync-before"}}, func(f nodetest.Failpoint) {
		old, elections := c.leader(), 0
		old.arm(f.Name, "delay 200ms")
		nodetest.Eventually(c.t, "the leader logs that it hands over", func() bool {
			leader := c.leader()
			if old.logged("leadership is handed over: this node holds the cluster back") {
				return true
			}
			if leader != old { // a busy machine has caused an election before the disk was found slow
				elections++
				if elections > 2 {
					c.t.Fatal("slow disks cause elections, and no leader hands over")
				}
				old.arm(f.Name, "off")
				old = leader
				old.arm(f.Name, "delay 200ms")
			}
			return false
		})
		c.leaderBut(old)
		old.arm(f.Name, "off")
		c.awaitProgress(f.Name)
	})
	if !t.Failed() {
		c.verify()
	}
}

// TestHungDisk: a node whose disk hangs can't find out what became of a write. Its client is told so, long before all
// that has waited for too long is given up: that takes six times the --request-timeout.
func TestHungDisk(t *testing.T) {
	t.Parallel()
	nodes := launchNodes(t, "--request-timeout", "16s")
	leader := nodetest.Leader(t, nodes, nil)
	hung, other := nodes[leader.ID%3], nodes[(leader.ID+1)%3]
	c := dial(t, hung)
	must(t, c, "OK", "SET", "k", "before")
	hung.arm("log-sync-before", "delay 5m")
	if reply, err := c.Do("SET", "k", "after"); err == nil || !strings.HasPrefix(err.Error(), "UNCERTAIN") {
		t.Errorf("the node whose disk hangs answers %v, %v", reply, err)
	}
	if got := other.MustDo("GET", "k"); got != "after" {
		t.Errorf("the other nodes have %v", got)
	}
	awaitLogged(t, "disk-stalled", hung)
}
