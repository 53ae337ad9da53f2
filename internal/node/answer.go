package node

import (
	"slices"

	"redoubt/internal/node/inquiry"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

// answer returns the part of an inquiry response that comes from the configuration.
func (c *Config) answer(state inquiry.State) inquiry.Answer {
	return inquiry.Answer{
		State:           state,
		RaftAddr:        c.RaftAdvertise,
		ClientAddr:      c.ClientAdvertise,
		ClientTLSAddr:   c.ClientTLSAdvertise,
		ClientListen:    c.ClientListen,
		ClientTLSListen: c.ClientTLSListen,
		Founders:        c.Cluster,
		Installation:    c.Installation,
		RestoreTo:       c.restoreTime(),
	}
}

// answerInquiries starts answering inquiries on the peer port, even while the node is loading.
func (n *Node) answerInquiries() {
	if tcp, ok := n.peers.(*transport.TCP); ok {
		tcp.Internal().SetReception(func() ([]byte, error) { return n.answer().Encode() }, nil)
	}
}

// answer describes this node to a starting node. It does not block.
func (n *Node) answer() inquiry.Answer {
	id := n.dir.Identity()
	a := n.cfg.answer(inquiry.Loading)
	a.NodeID = id.NodeID
	a.Incarnation = id.Incarnation
	a.ClusterID = id.ClusterID
	a.Parent = id.Parent
	a.Restored = id.Restored
	a.Quarantine = id.Quarantine
	a.RefusedMoment = id.RefusedMoment
	if !await.IsClosed(n.Opened()) {
		if !id.Initialized && !id.Restored && id.Members == nil {
			a.State = inquiry.Bootstrapping
		}
		return a
	}
	a.State = inquiry.Member
	hello := n.group.Hello(0)
	if hello.Last == 0 {
		a.Waiting = "it has entered a cluster, and has yet to receive the data. Start the other members; if they " +
			"are lost for good, stop that node and move its data directory aside"
	}
	if !id.Restored && inquiry.StateOf(hello) == inquiry.Bootstrapping {
		a.State = inquiry.Bootstrapping
	}
	a.Index = n.group.Applied()
	a.Membership, _ = n.group.Membership() // numbers and strings can always be encoded
	a.Leader = n.liveLeader()
	a.Timeline = n.group.OwnReport().Timeline
	if halt := n.group.Halt(); halt != nil {
		a.Leader = 0
		a.Waiting = halt.Describe(id.ClusterID)
	}
	a.Met = n.log.AdmittedPeers()
	return a
}

// liveLeader returns the leader, or 0. A learner never campaigns, so Raft would report a dead leader indefinitely.
func (n *Node) liveLeader() uint64 {
	votes := func(m raftnode.Member) bool { return m.ID == n.id.NodeID && !m.Learner }
	if !n.group.HearsLeader() && !slices.ContainsFunc(n.group.Members(), votes) {
		return 0
	}
	return n.group.View().Leader
}
