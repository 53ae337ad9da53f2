package membership_test

import (
	"slices"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// returnsWithKey waits until the node serves the key of SeedKey, and all nodes know the voters.
func returnsWithKey(c harness.Nodes, p *harness.Node, voters ...int) {
	p.T.Helper()
	p.AwaitAnswer()
	p.AwaitCaughtUp()
	for _, o := range c {
		o.AwaitVoters(voters...)
	}
	if got := p.MustDo("GET", "key"); got != "value" {
		p.T.Fatalf("node %d has %v", p.ID, got)
	}
}

func flagValue(p *harness.Node, name string) string { return p.Args[slices.Index(p.Args, name)+1] }

func TestStrictFoundersAllMeetAndDrawAnID(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.NewFounders(t, "--self-heal")
		headings := map[string]bool{}
		for range 2 {
			c[0].Launch()
			c[1].Launch()
			for _, p := range c[:2] {
				p.WaitsUntouched(flagValue(c[2], "--raft-listen") + " has to answer")
			}
			c[2].Launch()
			c.SeedKey(t)
			heading, _, _ := strings.Cut(harness.MustRun(t, "status", "--addr", c[0].Addr), ",")
			headings[heading] = true
			for _, p := range c {
				p.DropVolume()
			}
		}
		if len(headings) != 2 {
			t.Errorf("two installations with the same arguments are both %v", headings)
		}
	})
}

// TestLostVolumesHealOnlyWithAMajority uses addresses for clients that other nodes cannot use, as containers do.
func TestLostVolumesHealOnlyWithAMajority(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--self-heal", "--advertise", ports.Cluster.Free(t))
		c.SeedKey(t)
		for _, p := range c {
			p.DropVolume()
			p.Launch()
			returnsWithKey(c, p, 1, 2, 3)
		}
		c[2].Kill()
		c[1].DropVolume()
		c[0].DropVolume()
		c[0].Launch()
		c[1].Launch()
		for _, p := range c[:2] {
			p.WaitsUntouched(flagValue(c[2], "--raft-listen") + " has to answer")
		}
		c[2].Launch()
		for _, p := range c[:2] {
			p.WaitsUntouched("has no leader")
		}
	})
}

// TestSingleFounderAsksItsSeeds: the members cannot reach the founder, as when their resolver still has its old
// address.
func TestSingleFounderAsksItsSeeds(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		var c harness.Nodes
		for id := 1; id <= 3; id++ {
			raft := ports.Cluster.Free(t)
			c = append(c, harness.NewNode(t, id, "--raft-listen", raft, "--raft-advertise", raft))
		}
		for _, p := range c {
			p.Args = append(p.Args, "--cluster", "1="+flagValue(c[0], "--raft-listen"), "--join",
				c[0].Addr+","+c[1].Addr+","+c[2].Addr, "--self-heal")
			p.Launch()
		}
		c.SeedKey(t)
		returnsWithKey(c, c[0], 1, 2, 3)
		first, args := c[0], c[0].Args
		first.DropVolume()
		first.Args = slices.Concat(args[:len(args)-1], []string{"--raft-listen", ports.Cluster.Free(t)})
		if says := harness.ExitOutput(first); !strings.Contains(says, "RAFT REPLACE 1 ") {
			t.Fatalf("without --self-heal, the founder says: %s", says)
		}
		first.Args = args
		for _, p := range c[:2] {
			p.DropVolume()
			p.Launch()
			returnsWithKey(c, p, 1, 2, 3)
		}
	})
}

func TestReadmittedFounderKeepsItsArguments(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--self-heal")
		c.SeedKey(t)
		p := c[2]
		p.DropVolume()
		c[0].MustDo("RAFT", "REMOVE", "3")
		p.Launch()
		awaitRemoved(p)
		c[0].MustDo("RAFT", "READMIT", flagValue(p, "--raft-listen"))
		for _, end := range []func(){p.Kill, p.Kill, p.DropVolume} { // it joins, resumes and heals
			end()
			p.Launch()
			returnsWithKey(c, p, 1, 2, 4)
		}
	})
}

func TestFirstElectionWaitsForLateFounder(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := harness.NewFounders(t)
		c[0].Start()
		c[1].Start()
		awaited := "It waits for node 3 at " + flagValue(c[2], "--raft-listen")
		c[0].AwaitOutput(awaited)
		if out, err := harness.Run("status", "--addr", c[0].Addr); err == nil || !strings.Contains(out, "waits for") {
			t.Errorf("the status is %v: %s", err, out)
		}
		c[2].Launch()
		c.SeedKey(t)
		returnsWithKey(c, c[2], 1, 2, 3)
		c[0].Kill()
		nodetest.Leader(t, c, c[0]).MustDo("SET", "key", "needs the late founder")
	})
}
