//go:build e2e

package failpoints_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// where says on which node a point is armed, and what makes that node reach it.
type where int

const (
	anywhere where = iota // first the leader, then a follower
	leader
	follower
	voter    // a follower, during an election
	member   // a follower, when another node changes its address
	sender   // the leader, when a follower has been down for long
	receiver // a follower that has been down for long
	starter  // a node that starts
)

// places lists the points that only some nodes reach, or only in some situations. All other points are tried
// anywhere.
var places = map[string]where{
	"open-before":       starter,
	"hard-state-before": voter, "hard-state-after": voter,
	"log-truncate-before": follower, "log-truncate-after": leader,
	"send-before": leader, "send-after": follower,
	"forward-before": follower, "forward-taken": leader, "forward-ack": leader, "read-answer": leader,
	"member-apply":       member,
	"state-write-before": leader, "state-write-after": follower,
	"state-flush-before": leader, "state-flush-after": follower,
	"snapshot-create": follower, "checkpoint-before": leader, "checkpoint-after": follower,
	"snapshot-sync": leader, "snapshot-rename-before": follower, "snapshot-rename-after": leader,
	"snapshot-prune": follower,
	"snapshot-send":  sender, "snapshot-sent": sender,
	"snapshot-receive": receiver, "snapshot-received": receiver, "snapshot-verify": receiver,
	"snapshot-verified": receiver, "snapshot-offered": receiver, "install-before": receiver,
	"install-noted": receiver, "restore-before": receiver, "restore-renamed": receiver,
	"file-rename-before": receiver, "restore-switched": receiver, "restore-opened": receiver,
	"install-restored": receiver, "install-reset": receiver,
}

// provoke arms a point on the right nodes, makes them reach it, and calls then for each of them.
func (c *cluster) provoke(point, action string, then func(armed *process)) {
	c.t.Helper()
	switch places[point] {
	case anywhere:
		p := c.leader()
		p.arm(point, action)
		then(p)
		p = c.followers()[0]
		p.arm(point, action)
		then(p)
	case leader:
		p := c.leader()
		p.arm(point, action)
		then(p)
	case follower:
		p := c.followers()[0]
		p.arm(point, action)
		then(p)
	case voter:
		f := c.followers()
		f[0].arm(point, action)
		// The transfer may fail because this very vote is missing.
		_, _ = f[1].Do("RAFT", "TRANSFER", fmt.Sprint(f[1].ID))
		then(f[0])
	case member:
		f := c.followers()
		f[0].arm(point, action)
		f[1].Kill()
		f[1].otherAddress()
		f[1].launch()
		then(f[0])
	case sender:
		then(c.provokeSender(point, action))
	case starter:
		f := c.followers()[0]
		f.Kill()
		f.launch(point + "=" + action)
		then(f)
	case receiver:
		away := c.followers()[0]
		c.leaveBehind(away)
		away.launch(point + "=" + action)
		then(away)
	}
}

// provokeSender makes a leader reach a point while it sends a snapshot, and returns it. After an election the third
// node may send the snapshot instead. Nobody needs another one then, so a node has to be left behind again.
func (c *cluster) provokeSender(point, action string) *process {
	c.t.Helper()
	for range 5 {
		away := c.followers()[0]
		c.leaveBehind(away)
		p := c.leader()
		p.arm(point, action)
		away.launch()
		reached := func() bool { return p.logged("failpoint " + point + ":") }
		nodetest.Eventually(c.t, "a snapshot meets "+point, func() bool {
			return reached() || slices.ContainsFunc(c.others(p), func(o *process) bool {
				return away.logged(fmt.Sprintf("snapshot arriving\t{\"from\": %d,", o.ID))
			})
		})
		if reached() {
			return p
		}
		p.arm(point, "off")
		c.awaitProgress("a snapshot from another leader")
	}
	c.t.Fatal("the leader changes whenever it has to send a snapshot")
	return nil
}

// awaitAt waits for the effect of a provoked point. On a busy machine the nodes may have elected another
// leader meanwhile, so that the armed node no longer reaches the point; awaitAt then moves the leadership.
func (c *cluster) awaitAt(point string, armed *process, what string, ok func() bool) {
	c.t.Helper()
	const often = 3 * time.Second
	next := time.Now().Add(often)
	nodetest.Eventually(c.t, what, func() bool {
		if ok() {
			return true
		}
		if time.Now().After(next) {
			c.nudge(point, armed)
			next = time.Now().Add(often)
		}
		return false
	})
}

// nudge transfers the leadership so that the armed node reaches the point.
func (c *cluster) nudge(point string, armed *process) {
	other := c.others(armed)[0]
	switch places[point] {
	case leader:
		_, _ = armed.Do("RAFT", "TRANSFER", fmt.Sprint(armed.ID))
	case follower:
		_, _ = other.Do("RAFT", "TRANSFER", fmt.Sprint(other.ID))
	case voter: // a transfer to the node that leads already causes no election
		for _, o := range c.others(armed) {
			_, _ = o.Do("RAFT", "TRANSFER", fmt.Sprint(o.ID))
		}
	}
}

// otherAddress changes the address that the process advertises to clients: another name for the same port.
func (p *process) otherAddress() {
	_, port, _ := strings.Cut(p.Addr, ":")
	name := "localhost:" + port
	if i := slices.Index(p.Args, "--advertise"); i < 0 {
		p.Args = append(p.Args, "--advertise", name)
	} else if p.Args[i+1] == name {
		p.Args[i+1] = p.Addr
	} else {
		p.Args[i+1] = name
	}
}

// TestLongCrash crashes a node at every point in turn and restarts it. At points that every node reaches, a
// follower crashes a second time during its recovery.
func TestLongCrash(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	// Only shards reach the steps of moves and repairs. TestLongShards in test/suites/faults/torture and
	// TestRecoverDuringMove in test/suites/shards crash them there.
	points := slices.DeleteFunc(c.nodes[0].Failpoints(), func(f nodetest.Failpoint) bool {
		return strings.HasPrefix(f.Name, "move-") || strings.HasPrefix(f.Name, "repair-") || f.IsOfDropIn()
	})
	c.during(points, func(f nodetest.Failpoint) {
		again := false
		c.provoke(f.Name, "crash", func(armed *process) {
			c.awaitCrash(f.Name, armed)
			if again {
				armed.launch(f.Name + "=crash")
				c.awaitCrash(f.Name, armed)
			}
			armed.launch()
			c.awaitProgress(f.Name)
			again = true
		})
	})
	if !t.Failed() {
		c.verify()
	}
}

func (c *cluster) awaitCrash(point string, armed *process) {
	c.t.Helper()
	c.awaitAt(point, armed, "a crash at "+point, func() bool { return !armed.Running() })
	armed.checkCrash(point)
}

// checkCrash checks that the process ended at the given point.
func (p *process) checkCrash(point string) {
	p.T.Helper()
	if !strings.Contains(p.LastOutput(), "failpoint "+point+": crash") {
		p.T.Fatalf("node %d did not end at the failpoint", p.ID)
	}
}

// TestCrashAtFirstStart crashes a node while it creates its data directory. The next start must complete it.
func TestCrashAtFirstStart(t *testing.T) {
	for _, point := range []string{"file-rename-before=crash", "file-rename-before=crash after 1",
		"file-rename-before=crash after 2", "state-write-before=crash", "state-write-after=crash",
		"state-flush-before=crash", "state-flush-after=crash", "publish-before=crash", "log-sync-before=crash",
		"log-sync-after=crash", "hard-state-before=crash", "hard-state-after=crash"} {
		t.Run(point, func(t *testing.T) {
			t.Parallel()
			p := newProcess(t, 1, "--raft-listen", ports.Failpoints.Free(t))
			p.launch(point)
			name, _, _ := strings.Cut(point, "=")
			nodetest.Eventually(t, "a crash at "+name, func() bool { return !p.Running() })
			p.checkCrash(name)
			p.launch()
			nodetest.Eventually(t, "the node takes writes", func() bool {
				if !p.Running() {
					t.Fatal("the node has ended")
				}
				reply, err := p.Do("SET", "key", "value")
				return err == nil && reply == "OK"
			})
		})
	}
}
