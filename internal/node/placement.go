package node

import (
	"context"
	"slices"

	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

func (n *Node) isLearner() bool {
	return slices.ContainsFunc(n.group.Members(), func(m raftnode.Member) bool {
		return m.ID == n.id.NodeID && m.Learner
	})
}

// refusesWrites reports whether the node is a read-only learner. It may only be called after Load.
func (n *Node) refusesWrites() bool { return n.readOnly.Load() && n.isLearner() }

// ReplicaReadOnly returns Config.ReplicaReadOnly as it was last set, and whether the node refuses writes because of it.
func (n *Node) ReplicaReadOnly() (set, refuses bool) {
	set = n.readOnly.Load()
	return set, set && await.IsClosed(n.Opened()) && n.isLearner()
}

// SetReplicaReadOnly changes Config.ReplicaReadOnly.
func (n *Node) SetReplicaReadOnly(on bool) { n.readOnly.Store(on) }

// SetLeaderPriority changes Config.LeaderPriority. Before Load it has no effect.
func (n *Node) SetLeaderPriority(priority uint32) {
	if await.IsClosed(n.Opened()) {
		n.group.SetPriority(priority)
	}
}

// checkPlacement waits until the node knows its role, and then warns about settings that have no effect in that role.
func (n *Node) checkPlacement(ctx context.Context) {
	if !n.catchUp.AwaitLoaded(ctx) {
		return
	}
	members := n.group.Members()
	i := slices.IndexFunc(members, func(m raftnode.Member) bool { return m.ID == n.id.NodeID })
	if i < 0 {
		return
	}
	stays := members[i].Learner && !members[i].Promote
	log := n.cfg.Logger
	if n.cfg.Learner && !stays {
		log.Warn("the setting learner has no effect: this node is a voter; RAFT DEMOTE makes it a learner")
	}
	if n.readOnly.Load() && !stays {
		log.Warn("the setting replica-read-only has no effect on writes: this node is a voter, and takes them")
	}
	if n.cfg.LeaderPriority > 0 && stays {
		log.Warn("the setting leader-priority has no effect: this node is a learner; RAFT PROMOTE makes it a voter")
	}
}
