package node

import (
	"slices"

	"redoubt/internal/cluster/history"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/offline"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

// answer returns the part of an inquiry response that comes from the configuration.
func (c *Config) answer(state inquiry.State) inquiry.Answer {
	a := inquiry.Answer{
		State:           state,
		RaftAddr:        c.RaftAdvertise,
		ClientAddr:      c.ClientAdvertise,
		ClientTLSAddr:   c.ClientTLSAdvertise,
		ClientListen:    c.ClientListen,
		ClientTLSListen: c.ClientTLSListen,
		Founders:        c.Cluster,
		Installation:    c.Installation,
		ArchiveAt:       c.Archive,
	}
	if c.Shards == nil || len(c.Shards.ShardOf) == 0 {
		a.Shard = uint32(shard.Home)
	}
	return a
}

// answerInquiries starts answering inquiries on the peer port, even while the node is loading.
func (n *Node) answerInquiries() {
	if tcp, ok := n.peers.(*transport.TCP); ok {
		tcp.SetResponder(n.responder().OnRaftPort)
		tcp.SetReception(func() ([]byte, error) { return n.answer().Encode() }, nil)
	}
}

// answer describes this node to a starting node or to a recovery plan. It does not wait for the Raft loop.
func (n *Node) answer() inquiry.Answer {
	id := n.dir.Identity()
	a := n.cfg.answer(inquiry.Loading)
	a.NodeID = id.NodeID
	a.Incarnation = id.Incarnation
	a.ClusterID = id.ClusterID
	a.Parent = id.Parent
	a.Created = id.Created
	a.Restored = id.Restored
	a.Quarantine = id.Quarantine
	a.FreeBytes = uint64(max(n.space.Available(), 1))
	n.answerMu.RLock()
	defer n.answerMu.RUnlock()
	if !await.IsClosed(n.Opened()) || n.isLogClosed {
		a.Copy = new(n.identityCopy())
		if !id.Initialized && !id.Restored && id.Members == nil {
			a.State = inquiry.Bootstrapping
		}
		return a
	}
	a.State = inquiry.Member
	hello := n.group.Hello(0)
	if hello.Last == 0 {
		a.Waiting = "it has entered a cluster, and has yet to receive the data. Start the other members, or run " +
			"`redoubt recover --plan` if they are lost for good"
	}
	if !id.Restored && inquiry.StateOf(hello) == inquiry.Bootstrapping {
		a.State = inquiry.Bootstrapping
	}
	a.Index = n.group.Applied()
	a.Membership, _ = n.group.Membership() // numbers and strings can always be encoded
	a.Leader = n.liveLeader()
	a.Copy = new(n.ownCopy())
	a.Timeline = a.Copy.Timeline
	if halt := n.group.Halt(); halt != nil {
		a.Leader = 0
		a.Waiting = halt.Describe()
	}
	a.Met = n.log.AdmittedPeers()
	if claimant, found := n.group.Claimant(); found {
		a.Claimant = claimant.Addr
	}
	a.ArchiveForks = n.archiver.Forks()
	a.ArchiveOwner = n.archiver.Owner()
	if v := n.Shards().View(); v != nil {
		a.Shard = uint32(v.Self)
		a.Shards = map[uint32][]string{}
		for _, s := range v.Map.Shards {
			a.Shards[uint32(s.ID)] = s.Peers
		}
	}
	return a
}

// identityCopy returns what is known of the directory before Load.
func (n *Node) identityCopy() history.Copy {
	c := n.dir.Identity().Copy()
	c.Holder.Addr = n.cfg.RaftAdvertise
	c.Installation = n.cfg.Installation
	return c
}

// ownCopy describes the directory of a loaded node.
func (n *Node) ownCopy() history.Copy {
	c := n.identityCopy()
	report := n.group.OwnReport()
	c.Timeline = report.Timeline
	c.Last = report.Last
	c.Term, _ = n.log.Term(c.Last) // 0 means unknown
	c.Tail = offline.LastLogged(n.log, c.Durable, c.Last)
	c.Incarnations = n.group.Incarnations()
	c.Halt = n.group.Halt()
	c.Contradicted = n.group.Conflict() != ""
	c.Defect = n.group.Corrupt()
	return c
}

// liveLeader returns the leader, or 0. A learner never campaigns, so Raft would report a dead leader indefinitely.
func (n *Node) liveLeader() uint64 {
	votes := func(m raftnode.Member) bool { return m.ID == n.id.NodeID && !m.Learner }
	if !n.group.HearsLeader() && !slices.ContainsFunc(n.group.Members(), votes) {
		return 0
	}
	return n.group.View().Leader
}
