package membership_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// removedCode is the exit code of a removed node.
const removedCode = 3

// awaitRemoved waits until a node exits because it was removed, and checks that it refuses to start again.
func awaitRemoved(p *harness.Node) {
	p.T.Helper()
	for range 2 {
		if code := p.AwaitExit(nodetest.Patience); code != removedCode {
			p.T.Errorf("the removed node %d exits with %d", p.ID, code)
		}
		if out := nodetest.Tail(p.Output(), 400); !strings.Contains(out,
			fmt.Sprintf("redoubt: node %d was removed from the cluster", p.ID)) {
			p.T.Errorf("the removed node %d says: %s", p.ID, out)
		}
		p.Launch()
	}
	p.AwaitExit(nodetest.Patience)
}

// TestGrowAndShrink grows a cluster from one node to three and five and shrinks it to three again while
// the first nodes take writes. The removed nodes include the leader and a node that is down.
func TestGrowAndShrink(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.Nodes{harness.NewMember(t, 1)}
		c[0].Args = append(c[0].Args, harness.SteadyLeader...)
		c[0].Start()
		stop, done := make(chan struct{}), make(chan []*harness.Writer)
		var progress atomic.Int64
		go func() { done <- harness.WriteUntil(c[:1:1], 3, "k", stop, &progress) }()
		harness.AwaitProgress(t, &progress, 200)
		for id := 2; id <= 5; id++ {
			seed := c[len(c)-1].Addr
			if id == 3 {
				seed = strings.Replace(c[0].Addr, "127.0.0.1", "localhost", 1)
			}
			p := harness.NewMember(t, id, ports.Cluster.Free(t), seed) // the first seed does not answer
			p.Args = append(p.Args, harness.SteadyLeader...)
			p.Start()
			c = append(c, p)
			p.AwaitVoters(upTo(id)...)
			harness.AwaitProgress(t, &progress, 100)
		}
		remote, done2 := make(chan struct{}), make(chan []*harness.Writer)
		go func() { done2 <- harness.WriteUntil(c[1:], 1, "r", remote, &progress) }()
		harness.AwaitProgress(t, &progress, 300)
		c[4].Kill() // it is down while it is removed
		if got := c[1].MustDo("RAFT", "REMOVE", "5"); got != "OK" {
			t.Errorf("RAFT REMOVE: %v", got)
		}
		harness.AwaitProgress(t, &progress, 100)
		if got := c[1].MustDo("RAFT", "TRANSFER", "4"); got != "OK" {
			t.Errorf("RAFT TRANSFER: %v", got)
		}
		if got := c[0].MustDo("RAFT", "REMOVE", "4"); got != "OK" { // the leader
			t.Errorf("RAFT REMOVE: %v", got)
		}
		awaitRemoved(c[3])
		c[4].Launch()
		awaitRemoved(c[4])
		harness.AwaitProgress(t, &progress, 300)
		close(stop)
		close(remote)
		writers := <-done
		writers = append(writers, <-done2...)
		for _, p := range c[:3] {
			p.AwaitVoters(1, 2, 3)
			harness.CheckWrites(t, p, writers)
		}
		harness.RestartWithoutJoin(t, c[1], c[2])
		harness.CheckWrites(t, c[1], writers)
		harness.CheckWrites(t, c[2], writers)
		again := harness.NewMember(t, 6, c[2].Addr) // with a new id
		again.Start()
		again.AwaitVoters(1, 2, 3, 6)
		harness.CheckWrites(t, again, writers)
	})
}

func upTo(n int) []int {
	var ids []int
	for id := 1; id <= n; id++ {
		ids = append(ids, id)
	}
	return ids
}

// TestMovedNode restarts nodes at other addresses: first one, then two of three at the same time.
func TestMovedNode(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.Nodes{harness.NewMember(t, 1)}
		c[0].Start()
		for id := 2; id <= 3; id++ {
			p := harness.NewMember(t, id, c[0].Addr)
			p.Start()
			c = append(c, p)
			c[0].AwaitVoters(upTo(id)...)
		}
		c[2].MustDo("SET", "key", "value")
		for _, moved := range []harness.Nodes{{c[1]}, {c[0], c[2]}} {
			for _, p := range moved {
				p.Signal(syscall.SIGTERM)
			}
			for _, p := range moved {
				if code := p.AwaitExit(nodetest.Patience); code != 0 {
					t.Fatalf("node %d exits with %d", p.ID, code)
				}
				for i, arg := range p.Args {
					switch arg {
					case "--listen":
						p.Addr = ports.Cluster.Free(t)
						p.Args[i+1] = p.Addr
					case "--raft-listen":
						p.Args[i+1] = ports.Cluster.Free(t)
					}
				}
				p.Launch()
			}
			for _, p := range moved {
				p.AwaitAnswer()
				nodetest.Eventually(t, fmt.Sprintf("node %d is found at its new address", p.ID), func() bool {
					return c[0].Roster()[p.ID]["address"] == p.Addr && c[0].Roster()[p.ID]["active"] == 1
				})
				// A node that moves next finds the cluster only by the addresses that it has applied.
				for _, o := range c {
					nodetest.Eventually(t, fmt.Sprintf("node %d knows the new address of node %d", o.ID, p.ID),
						func() bool {
							return o.Roster()[p.ID]["address"] == p.Addr
						})
				}
				if got := p.MustDo("GET", "key"); got != "value" {
					t.Errorf("GET at node %d: %v", p.ID, got)
				}
			}
		}
	})
}

// expectRefusal checks that a command is refused with the given error.
func expectRefusal(t *testing.T, p *harness.Node, want string, args ...string) {
	t.Helper()
	c, err := nodetest.Dial(p.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Do(args...); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%v: %v, want %q", args, err, want)
	}
}

// TestJoinRefusals starts nodes that can't join, and sends membership changes that must be refused.
func TestJoinRefusals(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.NewMember(t, 1)
		p.Start()
		refusal := func(want string, args ...string) { expectRefusal(t, p, want, args...) }
		refusal("ERR node 9 is not a member", "RAFT", "REMOVE", "9")
		refusal("ERR node 1 is the last voter", "RAFT", "REMOVE", "1")
		refusal("ERR node 1 is the last voter", "RAFT", "DEMOTE", "1")
		refusal("ERR node id 1 is in use", "RAFT", "ADD", "1", "127.0.0.1:1")
		refusal("ERR invalid address", "RAFT", "ADD", "*", "nowhere")
		refusal("ERR invalid node id", "RAFT", "PROMOTE", "x")
		refusal("ERR syntax error", "RAFT", "ADD", "*", "127.0.0.1:1", "127.0.0.1:2", "more")
		refusal("ERR no other voter is there to lead", "RAFT", "TRANSFER")

		// The node is stopped before any member has admitted it.
		q := harness.NewMember(t, 2, ports.Cluster.Free(t))
		q.Launch()
		nodetest.Eventually(t, "it says that it has not joined", func() bool {
			return strings.Contains(q.Output(), "not joined yet")
		})
		q.Signal(syscall.SIGTERM)
		if code := q.AwaitExit(nodetest.Patience); code == 0 {
			t.Error("a node that has not joined exits with 0")
		}

		// A node that has sent its request may have been admitted, and founds no cluster of its own.
		q.Args[len(q.Args)-1] = nodetest.Serve(t, func([]any) string { return "-UNCERTAIN\r\n" })
		q.Launch()
		q.AwaitOutput("has yet to admit")
		q.Kill()
		q.Args = q.Args[:len(q.Args)-2]
		harness.MustNotStart(t, q, "start it with --join")
	})
}

// TestAddByHand adds a node with RAFT ADD before it starts. The node joins, loses its directory, and joins
// again with another id.
func TestAddByHand(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.NewMember(t, 1)
		p.Start()
		raft := ports.Cluster.Free(t)
		if got := p.MustDo("RAFT", "ADD", "7", raft, "LEARNER"); got != 7 {
			t.Errorf("RAFT ADD: %v", got)
		}
		expectRefusal(t, p, "ERR node 7 lags behind", "RAFT", "PROMOTE", "7")
		l := harness.NewNode(t, 7, "--raft-listen", raft, "--join", p.Addr)
		l.Start()
		nodetest.Eventually(t, "node 7 is active", func() bool { return p.Roster()[7]["active"] == 1 })
		p.MustDo("SET", "key", "value")
		if got := l.MustDo("GET", "key"); got != "value" {
			t.Errorf("GET at the learner: %v", got)
		}
		if role := p.Roster()[7]["role"]; role != "learner" {
			t.Errorf("node 7 is %v", role)
		}
		nodetest.Eventually(t, "node 7 is promoted", func() bool {
			c, err := nodetest.Dial(p.Addr)
			if err != nil {
				return false
			}
			defer c.Close()
			_, err = c.Do("RAFT", "PROMOTE", "7")
			return err == nil
		})

		// Without its directory the node needs another id, after the old one is removed.
		p.MustDo("RAFT", "DEMOTE", "7")
		l.DropVolume()
		l.Launch()
		l.AwaitOutput("RAFT REMOVE 7")
		p.MustDo("RAFT", "REMOVE", "7")
		p.AwaitVoters(1, 8)

		// A node of another cluster can't join.
		other := harness.NewMember(t, 1)
		other.Start()
		id := fmt.Sprint(p.MustDo("RAFT", "ADD", "*", other.Args[5]))
		nodetest.Eventually(t, "the other cluster's node is refused", func() bool {
			return strings.Contains(p.Output(), "cluster") &&
				strings.Contains(other.Output()+p.Output(), "is of cluster")
		})
		if got := p.MustDo("RAFT", "REMOVE", id); got != "OK" {
			t.Errorf("RAFT REMOVE: %v", got)
		}
	})
}

// TestSameArguments starts nodes as a StatefulSet does: all with the same arguments except their own address.
// The last node is not a founder, and is removed by a command that it receives itself.
func TestSameArguments(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		var c harness.Nodes
		var founders []string
		for id := 1; id <= 4; id++ {
			raft := ports.Cluster.Free(t)
			p := harness.NewNode(t, id, "--raft-listen", raft, "--raft-advertise", raft)
			c = append(c, p)
			if id < 4 {
				founders = append(founders, fmt.Sprintf("%d=%s", id, raft))
			}
		}
		for _, p := range c {
			p.Args = append(p.Args, "--cluster", strings.Join(founders, ","), "--join", c[0].Addr+","+c[1].Addr)
			p.Launch()
		}
		for _, p := range c {
			p.AwaitAnswer()
		}
		c[0].AwaitVoters(1, 2, 3, 4)
		c[1].MustDo("SET", "key", "value")
		for _, p := range c[2:] { // a founder, and the node that joined later
			p.Kill()
			p.Start()
			p.AwaitCaughtUp() // a relayed connection would end with node 4, before the reply to its removal
			if got := p.MustDo("GET", "key"); got != "value" {
				t.Errorf("GET at node %d: %v", p.ID, got)
			}
		}
		var got any
		var err error
		nodetest.Eventually(t, "the leader has heard from a majority lately", func() bool {
			got, err = c[3].DoInTime("RAFT", "REMOVE", "4")
			return err == nil || !strings.Contains(err.Error(), "remaining voters would be active")
		})
		if got != "OK" {
			t.Fatalf("RAFT REMOVE 4 at node 4: %v, %v", got, err)
		}
		if code := c[3].AwaitExit(nodetest.Patience); code != 3 {
			t.Errorf("the removed node exits with %d", code)
		}
		c[0].AwaitVoters(1, 2, 3)
	})
}
