//go:build e2e

package security_test

import (
	"net"
	"strings"
	"testing"
	"time"

	"redoubt/test/certs"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

const openToAnyone = "anyone who reaches the Raft port"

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
			harness.AwaitLine(second, openToAnyone)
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
			harness.MustNotStart(t, first, openToAnyone)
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

// startExposedPair starts two members without protected mode or a secret, as two containers would be.
func startExposedPair(t *testing.T, secondArgs ...string) (first, second *harness.Node) {
	t.Helper()
	start := func(args ...string) *harness.Node {
		p, raft := newExposed(t, args...)
		p.Args = append(p.Args, "--protected-mode=no", "--raft-advertise", raft, "--log-level", "debug")
		p.Start()
		p.MustWrite("SET", "k", "v")
		// Until this check, the node takes a new password for one that was stored before its start, and exits.
		harness.AwaitLine(p, "the Raft port needs no secret")
		return p
	}
	first = start()
	return first, start(append(secondArgs, "--join", first.Addr)...)
}

func TestOpenRaftPortPreventsPassword(t *testing.T) {
	t.Parallel()
	first, second := startExposedPair(t)
	for _, p := range []*harness.Node{first, second} {
		refused := harness.WantRefusal(t, openToAnyone)
		refused(p.Do("CONFIG", "SET", "requirepass", "secret"))
		refused(p.Do("CONFIG", "SET", "protected-mode", "yes"))
		refused(p.Do("acl", "setuser", "default", ">secret"))
		refused(p.Do("ACL", "SETUSER", "default", "off"))
		refused(p.Do("ACL", "SETUSER", "default", "-@admin"))
		p.MustDo("CONFIG", "SET", "requirepass", "", "protected-mode", "no")
		p.MustDo("ACL", "SETUSER", "default", "ON", "nopass", "~*", "+@all")
		p.MustDo("ACL", "SETUSER", "ann", "on", ">secret")
	}

	first.RestartWith(withoutSecret)
	first.MustWrite("CONFIG", "SET", "requirepass", "secret")
	harness.AwaitLine(second, "will not start again")
	harness.MustRun(t, "call", "--addr", second.Addr, "--password", "secret", "SET", "k", "v")
	second.Kill()
	harness.MustNotStart(t, second, openToAnyone)
	second.Env = withoutSecret
	second.Start()
	harness.MustRun(t, "call", "--addr", second.Addr, "--password", "secret", "PING")
}

// TestRemovedPasswordStopsNoNode has a node whose own data still holds the password.
func TestRemovedPasswordStopsNoNode(t *testing.T) {
	t.Parallel()
	first, second := startExposedPair(t, "--learner")
	first.RestartWith(withoutSecret)
	first.MustWrite("CONFIG", "SET", "requirepass", "secret")
	harness.AwaitLine(second, "will not start again")
	second.Stop()
	harness.MustRun(t, "call", "--addr", first.Addr, "--password", "secret", "CONFIG", "SET", "requirepass", "")
	second.Start()
	second.MustWrite("SET", "k", "later")
	second.AwaitValue("k", "later")
}

func TestPasswordKeepsRaftPortClosed(t *testing.T) {
	t.Parallel()
	p, raft := newExposed(t, "--protected-mode=no")
	p.Start()
	p.MustWrite("CONFIG", "SET", "requirepass", "secret")
	for range 2 {
		conn := dialRedigo(t, p)
		nodetest.Eventually(t, "the password works", func() bool {
			_, err := conn.Do("AUTH", "secret")
			return err == nil
		})
		harness.WantRefusal(t, openToAnyone)(conn.Do("RAFT", "ADD", "*", ports.Cluster.Free(t), "LEARNER"))
		if isOpen(raft) {
			t.Error("the Raft port is open")
		}
		p.RestartWith(nil)
	}
}

// TestAutoTLSAloneAdmitsNoPlaintext has a node that waits for the other founders, so it cannot have seen their TLS.
func TestAutoTLSAloneAdmitsNoPlaintext(t *testing.T) {
	t.Parallel()
	ca := certs.NewCA(t, "nodes")
	auto := peerTLS("auto", ca, ca.Issue("node", time.Now().Add(time.Hour)))
	p, raft := newExposed(t, auto...)
	cluster := "--cluster=1=" + raft + ",2=" + ports.Cluster.Free(t)
	p.Args = append(p.Args, "--id=1", cluster)
	p.Launch()
	other := harness.NewNode(t, 2, "--id=2", cluster)
	other.Launch()
	harness.AwaitLine(p, "received a connection without TLS")

	other.Kill()
	other.Args = append(other.Args, auto...)
	other.Start()
	nodetest.Eventually(t, "the nodes have founded a cluster", func() bool {
		_, err := p.Do("SET", "k", "v")
		return err == nil
	})
	for _, mode := range []string{"allow", "auto"} {
		harness.WantRefusal(t, openToAnyone)(p.Do("CONFIG", "SET", "peer-tls", mode))
	}
}
