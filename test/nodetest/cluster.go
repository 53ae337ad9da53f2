package nodetest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/test/ports"
)

// Cluster is one Raft group of whole nodes, which are killed when the test ends.
type Cluster struct {
	T     *testing.T
	Nodes []*Process // ordered by id, from 1
	Peers []string   // the addresses at which the nodes listen for each other
}

// NewCluster prepares the founders of a cluster without starting them, so that a test can still change single nodes.
func NewCluster(t *testing.T, program string, free *ports.Range, size int, flags ...string) *Cluster {
	t.Helper()
	var nodes []*Process
	for i := range size {
		nodes = append(nodes, NewProcess(t, program, i+1, free.Free(t), flags...))
	}
	return ClusterOf(t, free, nodes...)
}

// ClusterOf is NewCluster for nodes that the caller has prepared, with the ids 1, 2, and so on.
func ClusterOf(t *testing.T, free *ports.Range, nodes ...*Process) *Cluster {
	t.Helper()
	c := &Cluster{T: t, Nodes: nodes}
	for range nodes {
		c.Peers = append(c.Peers, free.Free(t))
	}
	for i, p := range nodes {
		p.Found(c.Peers[i], c.Peers...)
	}
	return c
}

// Launch starts the nodes that do not run, and does not wait for them.
func (c *Cluster) Launch() {
	c.T.Helper()
	for _, p := range c.Nodes {
		if !p.Running() {
			p.Launch()
		}
	}
}

// Start is Launch, and waits until all nodes answer.
func (c *Cluster) Start() {
	c.T.Helper()
	c.Launch()
	for _, p := range c.Nodes {
		p.AwaitAnswer()
	}
}

// AwaitCaughtUp waits until all nodes serve their clients themselves.
func (c *Cluster) AwaitCaughtUp() {
	c.T.Helper()
	for _, p := range c.Nodes {
		p.AwaitCaughtUp()
	}
}

// Kill ends all nodes as kill -9 does.
func (c *Cluster) Kill() {
	for _, p := range c.Nodes {
		p.Kill()
	}
}

// Any returns a node that runs.
func (c *Cluster) Any() *Process {
	c.T.Helper()
	i := slices.IndexFunc(c.Nodes, (*Process).Running)
	if i < 0 {
		c.T.Fatal("no node of the cluster runs")
	}
	return c.Nodes[i]
}

// Leader waits until a majority follows a node that runs and is not frozen, and returns that node.
func (c *Cluster) Leader() *Process {
	c.T.Helper()
	var frozen *Process
	for _, p := range c.Nodes {
		if p.Frozen() {
			frozen = p
		}
	}
	return Leader(c.T, c.Nodes, frozen)
}

// Followers waits for a leader, and returns the other nodes.
func (c *Cluster) Followers() []*Process {
	c.T.Helper()
	leader := c.Leader()
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(p *Process) bool { return p == leader })
}

// Addrs returns the addresses of the nodes for clients.
func (c *Cluster) Addrs() (addrs []string) {
	for _, p := range c.Nodes {
		addrs = append(addrs, p.Addr)
	}
	return addrs
}

// Found adds the flags with which the nodes 1, 2, and so on found a cluster. This one listens for the others, who reach
// each node at its address in peers.
func (p *Process) Found(listen string, peers ...string) {
	var members []string
	for i, addr := range peers {
		members = append(members, fmt.Sprintf("%d=%s", i+1, addr))
	}
	p.Args = append(p.Args, "--id", fmt.Sprint(p.ID), "--raft-listen", listen, "--cluster", strings.Join(members, ","))
}

// Leader waits until a majority of the nodes follows one of them that runs, and returns it. The node but, if there is
// one, is not asked, and is not the result.
func Leader[N interface {
	comparable
	Running() bool
	RaftStatus() map[string]string
}](t testing.TB, nodes []N, but N) N {
	t.Helper()
	var found N
	Eventually(t, "a leader", func() bool {
		votes := make(map[[2]string]int)
		byID := make(map[string]N)
		for _, n := range nodes {
			if n != but && n.Running() {
				status := n.RaftStatus()
				votes[[2]string{status["leader"], status["term"]}]++
				byID[status["id"]] = n
			}
		}
		delete(byID, "") // nodes that have not answered
		for vote, count := range votes {
			if n, ok := byID[vote[0]]; ok && count > len(nodes)/2 && n.Running() {
				found = n
				return true
			}
		}
		return false
	})
	return found
}
