//go:build e2e

package failpoints_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// cluster is three node processes and the clients that write to them.
type cluster struct {
	t       *testing.T
	nodes   []*process
	writers []*writer
	stop    chan struct{}
}

// newCluster starts three nodes that take snapshots all the time, and two writers on each node.
func newCluster(t *testing.T, args ...string) *cluster {
	t.Helper()
	args = append([]string{
		"--snapshot-log-bytes", "64kb", "--election-timeout", "500ms", "--heartbeat-interval", "50ms",
	}, args...)
	c := &cluster{t: t, stop: make(chan struct{}), nodes: launchNodes(t, args...)}
	for i := range 2 * len(c.nodes) {
		c.writers = append(c.writers, newWriter(i, c.nodes[i%3].Addr, c.nodes[(i+1)%3].Addr))
	}
	for _, w := range c.writers {
		go w.run(c.stop)
	}
	t.Cleanup(c.stopWriters)
	c.awaitProgress("the start")
	return c
}

// newFounders prepares the nodes of a cluster without starting them.
func newFounders(t *testing.T, size int, args ...string) (nodes []*process) {
	t.Helper()
	for _, p := range nodetest.NewCluster(t, failpointProgram(t), ports.Failpoints, size, args...).Nodes {
		nodes = append(nodes, &process{p})
	}
	return nodes
}

// launchNodes starts three nodes and waits until all of them answer.
func launchNodes(t *testing.T, args ...string) (nodes []*process) {
	t.Helper()
	nodes = newFounders(t, 3, args...)
	for _, p := range nodes {
		p.launch()
	}
	for _, p := range nodes {
		p.AwaitAnswer()
	}
	return nodes
}

func (c *cluster) stopWriters() {
	select {
	case <-c.stop:
	default:
		close(c.stop)
	}
	for _, w := range c.writers {
		<-w.ended
	}
}

// awaitProgress waits until every node has acknowledged several writes that were sent after the call.
func (c *cluster) awaitProgress(after string) {
	c.t.Helper()
	c.awaitProgressOn(after, c.nodes...)
}

func (c *cluster) awaitProgressOn(after string, nodes ...*process) {
	c.t.Helper()
	goals := make(map[*writer]int64)
	for _, w := range c.writers {
		for _, p := range nodes {
			if w.addr == p.Addr {
				goals[w] = w.progress.Load() + 4
			}
		}
	}
	nodetest.Eventually(c.t, "writes go on after "+after, func() bool {
		for _, p := range nodes {
			if !p.Running() {
				c.t.Fatalf("node %d has ended after %s", p.ID, after)
			}
		}
		maps.DeleteFunc(goals, func(w *writer, goal int64) bool { return w.progress.Load() >= goal })
		return len(goals) == 0
	})
}

// leader waits until two running nodes agree on a leader.
func (c *cluster) leader() *process {
	c.t.Helper()
	return c.leaderBut(nil)
}

// leaderBut is leader without the vote of one node, which can't be the result either.
func (c *cluster) leaderBut(ignored *process) *process {
	c.t.Helper()
	return nodetest.Leader(c.t, c.nodes, ignored)
}

// followers waits for a leader and returns the other nodes.
func (c *cluster) followers() []*process {
	c.t.Helper()
	return c.others(c.leader())
}

func (c *cluster) others(p *process) []*process {
	var out []*process
	for _, o := range c.nodes {
		if o != p {
			out = append(out, o)
		}
	}
	return out
}

// leaveBehind kills a node and waits until the others have truncated the part of the log that it lacks. They keep it
// for a minute if they do not know yet that the node has caught up after its last snapshot. So the node comes back for
// a moment if it takes long.
func (c *cluster) leaveBehind(p *process) {
	c.t.Helper()
	const often = 5 * time.Second
	last, next := c.killAt(p), time.Now().Add(often)
	nodetest.Eventually(c.t, "the others truncate their logs", func() bool {
		if c.lacksLog(p, last) {
			return true
		}
		if time.Now().After(next) {
			p.launch()
			c.awaitProgress("a node that comes back")
			last, next = c.killAt(p), time.Now().Add(often)
		}
		return false
	})
}

// killAt kills a node and returns the last entry that it may have. What it has said itself may be far less, since it
// can have received a snapshot since.
func (c *cluster) killAt(p *process) (last int) {
	c.t.Helper()
	p.Kill()
	for _, o := range c.others(p) {
		nodetest.Eventually(c.t, "a position in the log", func() bool {
			own := o.field("last")
			last = max(last, own)
			return own > 0
		})
	}
	return last
}

// lacksLog reports whether the other nodes have truncated the entry after last.
func (c *cluster) lacksLog(p *process, last int) bool {
	for _, o := range c.others(p) {
		if o.field("first") <= last+1 {
			return false
		}
	}
	return true
}

// verify stops the writers and compares the data of every node with the acknowledged writes.
func (c *cluster) verify() {
	c.t.Helper()
	c.awaitProgress("the last point")
	c.stopWriters()
	acked := 0
	for _, w := range c.writers {
		for _, problem := range w.problems {
			c.t.Errorf("writer %d: %s", w.id, problem)
		}
		acked += w.count(done)
	}
	var states []map[string]string
	for _, p := range c.nodes {
		states = append(states, c.read(p))
	}
	for i, state := range states {
		for _, w := range c.writers {
			for _, problem := range w.check(state) {
				c.t.Errorf("node %d: %s", i+1, problem)
			}
		}
		if !maps.Equal(state, states[0]) {
			c.t.Errorf("node %d and node 1 hold different data", i+1)
		}
	}
	if acked == 0 {
		c.t.Error("nothing was written")
	}
	c.t.Logf("%d acknowledged writes are on every node", acked)
}

// read returns the values of all keys of the writers, as one node has them.
func (c *cluster) read(p *process) map[string]string {
	c.t.Helper()
	state := make(map[string]string)
	for _, w := range c.writers {
		for keys := range slices.Chunk(w.keys(), 500) {
			values, err := p.DoInTime(append([]string{"MGET"}, keys...)...)
			if err != nil {
				c.t.Fatalf("node %d: MGET: %v", p.ID, err)
			}
			for i, key := range keys {
				state[key], _ = values.([]any)[i].(string)
			}
		}
	}
	state["DBSIZE"] = fmt.Sprint(p.MustDo("DBSIZE"))
	return state
}

// during runs f as a subtest for every point and stops after the first failure.
func (c *cluster) during(points []nodetest.Failpoint, f func(nodetest.Failpoint)) {
	outer := c.t
	defer func() { c.setTest(outer) }()
	for _, p := range points {
		start := time.Now()
		ok := outer.Run(p.Name, func(t *testing.T) {
			c.setTest(t)
			for _, w := range c.writers {
				w.now.Store(&p.Name)
			}
			f(p)
		})
		if !ok {
			return // the cluster may be broken: further subtests would prove nothing
		}
		outer.Logf("%s took %v", p.Name, time.Since(start).Round(10*time.Millisecond))
	}
}

// setTest makes t the test that failures are reported to.
func (c *cluster) setTest(t *testing.T) {
	c.t = t
	for _, p := range c.nodes {
		p.T = t
	}
}
