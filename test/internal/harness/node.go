package harness

import (
	"strings"
	"testing"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// Node is a process of Binary.
type Node struct{ *nodetest.Process }

// NewNode prepares a node without starting it.
func NewNode(t *testing.T, id int, args ...string) *Node {
	t.Helper()
	return NewNodeAt(t, id, ports.Cluster.Free(t), args...)
}

// NewNodeAt is NewNode with a given client address.
func NewNodeAt(t *testing.T, id int, addr string, args ...string) *Node {
	t.Helper()
	return &Node{Process: nodetest.NewProcess(t, Binary, id, addr, args...)}
}

// StartNode returns a node that answers.
func StartNode(t *testing.T, args ...string) *Node {
	t.Helper()
	p := NewNode(t, 1, args...)
	p.Start()
	return p
}

// NewMember prepares a node that starts a new cluster, or that joins through the client addresses in seeds.
func NewMember(t *testing.T, id int, seeds ...string) *Node {
	t.Helper()
	p := NewNode(t, id, "--raft-listen", ports.Cluster.Free(t))
	if len(seeds) > 0 {
		p.Args = append(p.Args, "--join", strings.Join(seeds, ","))
	}
	return p
}

// RestartWith kills a node and starts it with another environment.
func (p *Node) RestartWith(env []string) {
	p.T.Helper()
	p.Kill()
	p.Env = env
	p.Start()
}

// RestartWithoutJoin kills nodes and starts them again without --join.
func RestartWithoutJoin(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, p := range nodes {
		p.Kill()
		for i, arg := range p.Args {
			if arg == "--join" {
				p.Args = append(append([]string{}, p.Args[:i]...), p.Args[i+2:]...)
				break
			}
		}
		p.Start()
		nodetest.Eventually(t, "the restarted node takes writes", func() bool {
			c, err := nodetest.Dial(p.Addr)
			if err != nil {
				return false
			}
			defer c.Close()
			_, err = c.Do("INCR", "restarts")
			return err == nil
		})
	}
}

// SetFounders replaces the value of --cluster.
func (p *Node) SetFounders(list string) {
	for i, arg := range p.Args {
		if arg == "--cluster" {
			p.Args[i+1] = list
		}
	}
}

// Elsewhere returns a node with the arguments of p, but on an empty directory and with its own ports. raft is its
// address for other nodes.
func (p *Node) Elsewhere(t *testing.T) (c *Node, raft string) {
	t.Helper()
	c, raft = NewNode(t, p.ID, p.Args[4:]...), ports.Cluster.Free(t) // behind those for the address and the directory
	for i, arg := range c.Args {
		if arg == "--raft-listen" {
			c.Args[i+1] = raft
		}
	}
	return c, raft
}

// FoundAnother starts a member without its directory and with a changed list, and returns what it has printed when it
// ends.
func (p *Node) FoundAnother() string {
	p.T.Helper()
	p.DropVolume()
	p.SetFounders(strings.ReplaceAll(p.Args[len(p.Args)-1], "127.0.0.1", "localhost"))
	return ExitOutput(p)
}
