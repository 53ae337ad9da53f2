//go:build e2e

package security_test

import (
	"net"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

var withoutSecret = []string{"REDOUBT_CLUSTER_SECRET=none"}

// newExposed prepares a node whose Raft port is on all addresses, and returns that port's loopback address.
func newExposed(t *testing.T, args ...string) (p *harness.Node, raft string) {
	t.Helper()
	raft = ports.Cluster.Free(t)
	p = harness.NewNode(t, 1, append(args, "--raft-listen", strings.Replace(raft, "127.0.0.1", "0.0.0.0", 1))...)
	return p, raft
}

func isOpen(addr string) bool {
	conn, err := net.Dial("tcp", addr)
	return err == nil && conn.Close() == nil
}

// TestLoneNodeKeepsRaftPortClosed grows a node by a member or a shard, which only its data remembers afterwards.
func TestLoneNodeKeepsRaftPortClosed(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--join", "--shard-of"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			first, raft := newExposed(t, "--sharding")
			first.Args = append(first.Args, "--raft-advertise", raft)
			first.Start()
			first.MustWrite("SET", "k", "v")
			second := harness.NewNode(t, 2, "--raft-listen", ports.Cluster.Free(t), "--sharding", flag, first.Addr)
			second.Launch()
			harness.AwaitLine(second, "anyone who reaches the Raft port")
			if isOpen(raft) {
				t.Fatal("the Raft port is open without a secret")
			}
			second.Kill()

			first.RestartWith(withoutSecret)
			second.Launch()
			nodetest.Eventually(t, "the second node serves", func() bool {
				value, _ := second.Do("GET", "k")
				return value == "v"
			})
			first.Stop()
			first.Env = nil
			harness.MustNotStart(t, first, "anyone who reaches the Raft port")
		})
	}
}

// TestUnprotectedNodeOpensRaftPortForPeers has a node like a container without a password.
func TestUnprotectedNodeOpensRaftPortForPeers(t *testing.T) {
	t.Parallel()
	p, raft := newExposed(t, "--protected-mode=no")
	p.Start()
	p.MustWrite("SET", "k", "v")
	if isOpen(raft) {
		t.Error("the Raft port is open without peers")
	}
	p.MustDo("RAFT", "ADD", "*", ports.Cluster.Free(t), "LEARNER")
	if !isOpen(raft) {
		t.Error("a new member cannot connect")
	}
}
