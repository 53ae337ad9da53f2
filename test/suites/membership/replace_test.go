package membership_test

import (
	"strconv"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// replaceAsAdvised starts a node without data under the id of a member. It must exit and print the command that lets it
// replace that member, which another node then gets. Afterwards the node runs.
func replaceAsAdvised(t *testing.T, p *harness.Node, other *harness.Node) {
	t.Helper()
	p.Launch()
	if code := p.AwaitExit(nodetest.Patience); code == 0 {
		t.Error("exit code 0")
	}
	if out := nodetest.Tail(p.Output(), 2000); !strings.Contains(out, "must not return under its old id") ||
		!strings.Contains(out, "recover --plan") {
		t.Errorf("the node printed:\n%s", out)
	}
	_, advice, _ := strings.Cut(p.Output(), "send RAFT REPLACE ")
	fields := strings.Fields(advice)
	if len(fields) < 2 {
		t.Fatalf("no advice in:\n%s", p.Output())
	}
	if got := other.MustDo("RAFT", "REPLACE", fields[0], fields[1]); got != "OK" {
		t.Fatalf("RAFT REPLACE: %v", got)
	}
	p.Start()
}

// TestWipedNode restarts a node without its data.
func TestWipedNode(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		// A node counts as running if it was heard within the election timeout.
		c := harness.StartCluster(t, harness.SteadyLeader...)
		p := c.Others(c.Leader(t))[0]
		p.MustDo("SET", "key", "value")
		c.AwaitKnown(t)
		other := c.Others(p)[0]
		if _, err := other.Do("RAFT", "REPLACE", strconv.Itoa(p.ID), "00000000000000ff"); err == nil ||
			!strings.Contains(err.Error(), "still runs") {
			t.Errorf("a node that runs is replaced: %v", err)
		}
		p.DropVolume()
		replaceAsAdvised(t, p, other)
		for _, n := range c {
			if got := n.MustDo("GET", "key"); got != "value" {
				t.Errorf("GET through node %d: %v", n.ID, got)
			}
		}
	})
}

func TestSilentMemberIsReplaced(t *testing.T) { scenario.Run(t, testSilentMemberIsReplaced) }

func TestThawedMember(t *testing.T) {
	tier.E2E(t) // only a process can be paused
	t.Parallel()
	testSilentMemberIsReplaced(t)
}

// testSilentMemberIsReplaced replaces a silent member on another machine. The old node then returns with its data and
// its connections. It must exit, and count for nothing until then.
func testSilentMemberIsReplaced(t *testing.T) {
	c := harness.StartCluster(t)
	old := c.Others(c.Leader(t))[0]
	rest := c.Others(old)
	c.AwaitKnown(t)
	resume := old.Silence()
	fresh, addr := old.Elsewhere(t)
	fresh.Args = append(fresh.Args, "--raft-advertise", addr)
	replaceAsAdvised(t, fresh, rest[0])
	for _, p := range []*harness.Node{rest[0], rest[1], fresh} { // the last two must elect a leader without the first
		p.MustDo("GET", "n") // after a read, a node no longer lists the old process as the voter
		p.AwaitVoters(1, 2, 3)
	}
	resume()
	n := 0
	nodetest.Eventually(t, "the old process ends", func() bool {
		rest[n%2].MustDo("INCR", "n")
		n++
		return !old.Running()
	})
	if out := old.LastOutput(); !strings.Contains(out, "has taken the place of this one") ||
		strings.Contains(out, "RAFT REPLACE") {
		t.Error("the old process has ended without the reason")
	}
	if code := old.AwaitExit(nodetest.Patience); code != removedCode {
		t.Errorf("the old process exits with %d, so a supervisor would restart it", code)
	}
	rest[0].Kill()
	if got := fresh.MustDo("INCR", "n"); got != n+1 {
		t.Errorf("the new process and one other node count %v, want %d", got, n+1)
	}
}
