package torture_test

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// node is a member of the cluster. Its process may be restarted many times. Only the test's goroutine does that.
type node struct {
	*nodetest.Service
	served  atomic.Int64 // requests of the clients with a definite reply
	stopped bool         // by SIGSTOP
}

// cluster is a running cluster. Its nodes are connected through proxies unless net is nil.
type cluster struct {
	t     *testing.T
	nodes []*node
	net   *network
}

// place has the addresses of a node and the command that starts its program.
type place struct {
	addr            string // for clients
	raft, announced string // the address on which it listens for peers, and the one that they connect to
	prefix          []string
}

// newCluster starts three nodes with proxies between them.
func newCluster(t *testing.T, dir string, seed int64, args ...string) *cluster {
	t.Helper()
	net := newNetwork(seed)
	var places []place
	for id := 1; id <= 3; id++ {
		// Nodes that do not reach a peer try its port on the host from which it has connected. That must not lead
		// around the proxy.
		p := place{
			addr: ports.Torture.Free(t),
			raft: strings.Replace(ports.Torture.Free(t), "127.0.0.1", "127.0.0.2", 1),
		}
		p.announced = net.proxy(t, id, p.raft)
		places = append(places, p)
	}
	c := newClusterAt(t, dir, places, args...)
	c.net = net
	return c
}

// newClusterAt starts one node at each place. A small limit for the log makes them take snapshots often.
func newClusterAt(t *testing.T, dir string, places []place, args ...string) *cluster {
	t.Helper()
	c := &cluster{t: t}
	args = append(args, "--snapshot-log-bytes", "64kb", "--cache-bytes", "4mb", "--election-timeout", "500ms",
		"--heartbeat-interval", "100ms", "--request-timeout", "1s")
	var announced []string
	for _, p := range places {
		announced = append(announced, p.announced)
	}
	binary := nodetest.BuildOnce(t)
	for i, p := range places {
		root := filepath.Join(dir, fmt.Sprint("node", i+1))
		n := &node{Service: nodetest.NewService(t, nodetest.NewProcessIn(t, root, binary, i+1, p.addr, args...))}
		n.Prefix = p.prefix
		n.Found(p.raft, announced...)
		c.nodes = append(c.nodes, n)
		n.Launch()
	}
	c.awaitAnswers()
	return c
}

func (n *node) pause() {
	n.stopped = true
	n.Signal(syscall.SIGSTOP)
}

func (n *node) resume() {
	n.stopped = false
	n.Signal(syscall.SIGCONT)
}

// Running reports whether the process can answer.
func (n *node) Running() bool { return !n.Ended() && !n.stopped }

// killAll kills all processes at once and starts them again.
func (c *cluster) killAll() {
	for _, n := range c.nodes {
		n.End(syscall.SIGKILL)
	}
	for _, n := range c.nodes {
		<-n.Exited
		n.Launch()
	}
}

// status returns a numeric field of RAFT STATUS, or 0.
func (n *node) status(name string) int {
	value, _ := strconv.Atoi(n.RaftField(name))
	return value
}

// leader waits until two nodes agree on a leader that runs and is not the node given as not.
func (c *cluster) leader(not *node) *node {
	c.t.Helper()
	return nodetest.Leader(c.t, c.nodes, not)
}

// awaitAnswers waits until every node accepts writes.
func (c *cluster) awaitAnswers() {
	c.t.Helper()
	for _, n := range c.nodes {
		nodetest.Eventually(c.t, fmt.Sprintf("node %d writes", n.ID), func() bool {
			_, err := n.Do("SETRANGE", "nothing", "0", "")
			return err == nil
		})
	}
}

// countLogged counts how often a text occurs in the logs of all nodes.
func (c *cluster) countLogged(what string) (count int) {
	for _, n := range c.nodes {
		count += strings.Count(n.Output(), what)
	}
	return count
}

func (c *cluster) ids(but *node) (ids []int) {
	for _, n := range c.nodes {
		if n != but {
			ids = append(ids, n.ID)
		}
	}
	return ids
}
