package membership_test

import (
	"fmt"
	"testing"

	"redoubt"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/join"
	"redoubt/raftnode/transport"
	"redoubt/test/firstrelease"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// awaitInquiry asks one address until the node there is in a state.
func awaitInquiry(t *testing.T, round inquiry.Round, want inquiry.State) (a inquiry.Answer) {
	t.Helper()
	network := scenario.Env().Network
	ln, err := network.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	tcp := transport.NewTCP(ln, transport.Protection{})
	tcp.SetNetwork(network)
	defer tcp.Close()
	desk := inquiry.NewAgent(tcp, nil, inquiry.Answer{State: inquiry.Empty})
	round.Client = &join.Client{Network: network, Timeout: nodetest.Patience}
	nodetest.Eventually(t, fmt.Sprint(round.Raft, round.Clients, " is ", want), func() bool {
		a = desk.Ask(t.Context(), round)[0]
		return a.State == want
	})
	return a
}

func TestInquiriesLeaveFoundersOfLastReleaseAlone(t *testing.T) {
	t.Parallel()
	p, _ := inquireDuringFounding(t, firstrelease.Last.Program(t))
	awaitInquiry(t, inquiry.Round{Clients: []string{p.Addr}}, inquiry.Member)
	if members := p.MustDo("RAFT", "NODES").([]any); len(members) != 2 {
		t.Errorf("the members are %v", members)
	}
}

func TestMemberAnswersInquiriesOnBothPorts(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p, byPeerPort := inquireDuringFounding(t, "")
		for _, a := range []inquiry.Answer{
			byPeerPort, awaitInquiry(t, inquiry.Round{Clients: []string{p.Addr}}, inquiry.Member),
		} {
			if a.Index < 2 || a.Membership == nil || len(a.Met) != 1 || len(a.Founders) != 2 {
				t.Errorf("%+v", a)
			}
		}
	})
}

// inquireDuringFounding asks the first of two founders before and after the second has come.
func inquireDuringFounding(t *testing.T, program string) (*harness.Node, inquiry.Answer) {
	raft := []string{ports.Cluster.Free(t), ports.Cluster.Free(t)}
	c := harness.Nodes{harness.NewNode(t, 1), harness.NewNode(t, 2)}
	for i, p := range c {
		p.Program = program
		p.Found(raft[i], raft...)
	}
	c[0].Launch()
	first := awaitInquiry(t, inquiry.Round{Raft: raft[:1]}, inquiry.Bootstrapping)
	if program == "" {
		c[0].AwaitAnswer()
		awaitInquiry(t, inquiry.Round{Clients: []string{c[0].Addr}}, inquiry.Bootstrapping)
	}
	c[1].Start()
	c.Leader(t)
	c[0].MustDo("SET", "k", "v")
	a := awaitInquiry(t, inquiry.Round{Raft: raft[:1]}, inquiry.Member)
	if id := c[0].RaftField("cluster"); fmt.Sprintf("%016x", a.ClusterID) != id || first.ClusterID != a.ClusterID {
		t.Errorf("cluster %s answers %+v, and then %+v", id, first, a)
	}
	return c[0], a
}

func TestNodeAnswersInquiriesWhileItLoads(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		cfg := redoubt.Config{DataDir: t.TempDir(), RaftListen: ports.Cluster.Free(t)}
		cfg.Env = scenario.Env()
		node, err := redoubt.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := node.Close(); err != nil {
			t.Fatal(err)
		}
		node, err = redoubt.Prepare(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		if a := awaitInquiry(t, inquiry.Round{Raft: []string{cfg.RaftListen}},
			inquiry.Loading); a.ClusterID != node.Status().ClusterID {
			t.Errorf("%+v", a)
		}
	})
}

// A new shard answers LOADING until it has joined, for which it needs its other founders.
func TestFoundersOfAShardMeetOnTheirClientPorts(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		home := harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--sharding")
		home.Start()
		c := harness.Nodes{harness.NewNode(t, 1), harness.NewNode(t, 2)}
		for _, p := range c {
			p.Args = append(p.Args, "--self-heal", "--shard-of", home.Addr, "--join", c[0].Addr+","+c[1].Addr)
		}
		c.Found(t)
		c.Leader(t)
	})
}
