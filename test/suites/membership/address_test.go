package membership_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// TestNewAddresses: nodes start again with other addresses in --cluster: another spelling, one node more, and at last
// new ones for all of them at once.
func TestNewAddresses(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c[0].MustDo("SET", "key", "value")
		first := c[0].Args[len(c[0].Args)-1]
		restartWith := func(nodes harness.Nodes, list string) {
			t.Helper()
			for _, p := range nodes {
				p.Signal(syscall.SIGTERM)
				p.AwaitExit(nodetest.Patience)
				p.SetFounders(list)
			}
			for _, p := range nodes {
				p.Launch()
			}
			for _, p := range nodes {
				p.AwaitAnswer()
				if got := p.MustDo("GET", "key"); got != "value" {
					t.Errorf("with %s node %d has %v", list, p.ID, got)
				}
			}
		}
		restartWith(c[1:2], strings.ReplaceAll(first, "127.0.0.1", "localhost"))
		restartWith(c[1:2], first+",4=127.0.0.1:1")

		var moved []string
		for _, p := range c {
			addr := ports.Cluster.Free(t)
			for i, arg := range p.Args {
				if arg == "--raft-listen" {
					p.Args[i+1] = addr
				}
			}
			moved = append(moved, fmt.Sprintf("%d=%s", p.ID, addr))
		}
		restartWith(c, strings.Join(moved, ","))
		c[0].MustDo("SET", "key", "again")
		nodetest.Eventually(t, "the log has the new addresses", func() bool {
			for i, p := range c {
				if want := moved[i]; fmt.Sprintf("%d=%v", p.ID, c[0].Roster()[p.ID]["raft_address"]) != want {
					return false
				}
			}
			return true
		})
	})
}

// TestNodeMovedWithOldList: a node listens at another address than its --cluster says, and so do the others'. They find
// it all the same.
func TestNodeMovedWithOldList(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c[0].MustDo("SET", "key", "value")
		p := c[2]
		p.Signal(syscall.SIGTERM)
		p.AwaitExit(nodetest.Patience)
		for i, arg := range p.Args {
			if arg == "--raft-listen" {
				p.Args[i+1] = ports.Cluster.Free(t)
			}
		}
		p.Start()
		c[0].Kill()
		nodetest.Eventually(t, "the node that has moved makes a majority", func() bool {
			_, err := c[1].Do("SET", "key", "again")
			return err == nil
		})
		if got := p.MustDo("GET", "key"); got != "again" {
			t.Errorf("GET at the node that has moved: %v", got)
		}
	})
}

// TestWipedNodeWithNewList: a founder that has lost its directory, and whose list has changed since, says how it comes
// back.
func TestWipedNodeWithNewList(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		c[0].MustDo("SET", "key", "value")
		p := c[2]
		args := p.Args[:len(p.Args)-2]
		if says := p.FoundAnother(); !strings.Contains(says, "nothing was bootstrapped") ||
			!strings.Contains(says, "start this node with --join") {
			t.Errorf("the node says: %s", says)
		}
		p.DropVolume()
		if got := c[0].MustDo("RAFT", "REMOVE", "3"); got != "OK" {
			t.Fatalf("RAFT REMOVE: %v", got)
		}
		p.Args = slices.Concat(args[:4], []string{"--raft-listen", ports.Cluster.Free(t), "--join", c[0].Addr})
		p.Start()
		if got := p.MustDo("GET", "key"); got != "value" {
			t.Errorf("GET at the new member: %v", got)
		}
	})
}
