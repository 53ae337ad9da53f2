package membership_test

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/healing"
	"redoubt/internal/node/join"
	"redoubt/raftnode"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// newLedgerCluster starts founders that heal themselves, and writes the key "k".
func newLedgerCluster(t *testing.T, size int) harness.Nodes {
	t.Helper()
	nodes := nodetest.NewCluster(t, "", ports.Cluster, size, "--self-heal")
	nodes.Start()
	var c harness.Nodes
	for _, p := range nodes.Nodes {
		c = append(c, &harness.Node{Process: p})
	}
	c.AwaitNewestVersion(t)
	for _, p := range c {
		p.AwaitCaughtUp()
	}
	c[0].MustWrite("SET", "k", "kept")
	return c
}

// awaitListed waits until RAFT NODES has a value in a field of a member.
func awaitListed(p *harness.Node, id int, field string, want any) {
	p.T.Helper()
	nodetest.Eventually(p.T, fmt.Sprintf("node %d lists %s %v for node %d", p.ID, field, want, id), func() bool {
		return p.Roster()[id][field] == want
	})
}

// claimantOf returns a function that claims the place of a member, like a node that loses its volume right afterwards.
func claimantOf(p *harness.Node, id int, incarnation uint64) func() error {
	m := p.Roster()[id]
	clusterID, _ := strconv.ParseUint(p.RaftField("cluster"), 16, 64)
	old, _ := strconv.ParseUint(fmt.Sprint(m["incarnation"]), 16, 64)
	client := join.Client{
		Network:      scenario.Env().Network,
		RaftAddr:     fmt.Sprint(m["raft_address"]),
		VersionLimit: raftnode.VersionMax,
		Timeout:      nodetest.Patience,
	}
	return func() error {
		claim := healing.Claim{Cluster: clusterID, Member: uint64(id), Old: old, Cause: healing.Damaged}
		_, err := client.Claim(p.T.Context(), []string{p.Addr}, incarnation, claim)
		return err
	}
}

func admitAbsent(p *harness.Node, id int, incarnation uint64) {
	p.T.Helper()
	claim := claimantOf(p, id, incarnation)
	nodetest.Eventually(p.T, "the claim is admitted", func() bool { return claim() == nil })
}

func TestHealingLimitOutlivesVolumesAndRestarts(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c, web := newLedgerCluster(t, 3), ports.Cluster.Free(t)
		c[2].DropVolume()
		for incarnation := range uint64(5) {
			admitAbsent(c[0], 3, 1+incarnation)
		}
		raftAddr := fmt.Sprint(c[0].Roster()[3]["raft_address"])
		c[0].Kill()
		c[1].RestartWith(nil)
		c[0].Start()
		c[2].Launch()
		c[2].MustExitWith(t, "RAFT READMIT "+raftAddr)
		awaitListed(c[0], 3, "healing_limit_reached", 1)
		harness.MustContain(t, harness.MustRun(t, "status", "--addr", c[0].Addr), "node 3 has healed 5 times",
			"was damaged", "may not heal again")

		c[0].MustAnswer("1", "RAFT", "READMIT", raftAddr)
		c[1].MustAnswer("0", "RAFT", "READMIT", raftAddr)
		c[2].Args = append(c[2].Args, "--http-listen", web)
		c[2].Launch()
		c[2].AwaitVoters(1, 2, 3)
		c[2].AwaitValue("k", "kept")
		c[0].AwaitOutput(`"node": 3, "cause": "lost"`)
		harness.MustContain(t, fmt.Sprint(c[2].MustDo("INFO", "raft")), "raft_healings:6",
			"id=3,count=6,last_cause=lost", "underway=0,limit_reached=0")
		_, metrics := harness.WebRequest(t, http.MethodGet, "http://"+web+"/metrics")
		harness.MustContain(t, metrics, `redoubt_healings_total{cause="damaged",member="3"} 5`,
			`redoubt_healing_limit_reached{member="3"} 0`,
			`redoubt_last_healing_timestamp_seconds{cause="lost",member="3"}`)
		c.AwaitAgreement(t)
	})
}

func TestTwoOfFiveVotersHealInTurn(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := newLedgerCluster(t, 5)
		c[3].DropVolume()
		c[4].DropVolume()
		admitAbsent(c[0], 5, 1)
		c[3].Launch()
		c[3].AwaitOutput("node 5 is still healing")
		c[4].Launch() // it has lost its volume while it was healing
		for _, p := range c[3:] {
			p.AwaitVoters(1, 2, 3, 4, 5)
			p.AwaitValue("k", "kept")
		}
		awaitListed(c[0], 4, "healings", 1)
		awaitListed(c[0], 5, "healings", 2)
	})
}

func TestRemovedNodeStaysRemovedWithoutItsVolume(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := newLedgerCluster(t, 2)
		joiner := harness.NewMember(t, 3, c[0].Addr)
		joiner.Args = append(joiner.Args, "--self-heal")
		joiner.Start()
		c[0].AwaitVoters(1, 2, 3)
		for i, p := range []*harness.Node{joiner, c[1]} {
			raftAddr := fmt.Sprint(c[0].Roster()[p.ID]["raft_address"])
			c[0].MustWrite("RAFT", "REMOVE", fmt.Sprint(p.ID))
			p.DropVolume()
			p.Launch()
			p.MustExitWith(t, "RAFT READMIT "+raftAddr)
			if p.ExitCode != removedCode {
				t.Errorf("the removed node %d exits with %d", p.ID, p.ExitCode)
			}
			c[0].MustAnswer("1", "RAFT", "READMIT", raftAddr)
			p.Launch()
			awaitListed(p, 4+i, "role", "voter")
		}
		c[1].RestartWith(nil) // with the id of a founder among its arguments
		c[1].AwaitVoters(1, 4, 5)
		c[1].DropVolume()
		c[1].Launch()
		awaitListed(c[1], 5, "healings", 1)
	})
}

func TestHealedLearnerGetsNoVote(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := newLedgerCluster(t, 1)
		learner := harness.NewMember(t, 2, c[0].Addr)
		learner.Args = append(learner.Args, "--self-heal", "--learner")
		learner.Start()
		learner.AwaitValue("k", "kept")
		learner.DropVolume()
		learner.Args = learner.Args[:len(learner.Args)-1] // the cluster knows the role
		learner.Launch()
		awaitListed(learner, 2, "healings", 1)
		learner.AwaitValue("k", "kept")
		if m := c[0].Roster()[2]; m["role"] != "learner" || m["healing_underway"] != 0 {
			t.Errorf("the healed learner is %v", m)
		}
	})
}

func TestHealingNeedsTheRightToJoin(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := newLedgerCluster(t, 3)
		c[0].MustWrite("ACL", "SETUSER", "joiner", "on", ">secret", "+raft|join")
		c[0].MustWrite("ACL", "SETUSER", "default", "-raft|join", "-raft|readmit")
		expectRefusal(t, c[0], "NOPERM", "RAFT", "READMIT", "127.0.0.1:1")
		c[2].DropVolume()
		c[2].Launch()
		c[2].AwaitOutput("NOPERM")
		awaitListed(c[0], 3, "healings", 0)
		c[2].RestartWith([]string{"REDOUBT_JOIN_USER=joiner", "REDOUBT_JOIN_PASSWORD=secret"})
		awaitListed(c[2], 3, "healings", 1)
	})
}

func TestClaimIsCheckedByTheNodeThatReceivesIt(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := newLedgerCluster(t, 1)[0]
		call := []string{"RAFT", "JOIN", ports.Cluster.Free(t), "", "5"}
		for _, terms := range []string{"", "{", `{"cause":"bored"}`, `{"member":-1}`} {
			expectRefusal(t, p, "ERR invalid claim", append(call, "4+claim"+terms)...)
		}
		for _, terms := range []string{`{"cluster":1}`, `{"member":1,"cause":"lost"}`} {
			harness.MustContain(t, fmt.Sprint(p.MustDo(append(call, "4+claim"+terms)...)), string(healing.OtherCluster))
		}
		expectRefusal(t, p, "ERR invalid address", "RAFT", "READMIT", "3")
		p.AwaitVoters(1)
	})
}

// TestHeldClusterDoesNotHeal adds, replaces and removes nodes with --self-heal, while the first node holds the cluster
// version back.
func TestHeldClusterDoesNotHeal(t *testing.T) {
	scenario.Run(t, testWithoutLedger)
}

func testWithoutLedger(t *testing.T) {
	first := harness.NewMember(t, 1)
	first.Env = harness.CapAt(fmt.Sprint(gate.Healing - 1))
	first.Start()
	c := harness.Nodes{first}
	for id := 2; id <= 3; id++ {
		p := harness.NewMember(t, id, c[len(c)-1].Addr)
		p.Args = append(p.Args, "--self-heal")
		p.Start()
		p.AwaitVoters(upTo(id)...)
		c = append(c, p)
	}
	c[2].DropVolume()
	harness.MustContain(t, fmt.Sprint(claimantOf(c[1], 3, 1)()), "healing needs cluster version")
	c[2].Launch()
	c[2].AwaitOutput("RAFT REPLACE 3 ")
	_, advice, _ := strings.Cut(c[2].LastOutput(), "RAFT REPLACE 3 ")
	c[1].AwaitReply("OK", "RAFT", "REPLACE", "3", advice[:16])
	c[2].RestartWith(nil)
	c[2].AwaitVoters(1, 2, 3)
	awaitListed(c[2], 3, "healings", 0)
	c[1].MustWrite("RAFT", "REMOVE", "3")
	c[:2].AwaitAgreement(t)
}
