package node

import (
	"redoubt/fsm"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/quarantine"
	"redoubt/internal/node/replica"
	"redoubt/internal/node/request"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/internal/shard/repair"
	"redoubt/raftnode"
)

// repairNode adapts a node for package repair.
type repairNode struct {
	*link.Link
	shard       *shardNode
	mayDisplace bool
	self        uint64
	parent      datadir.Parent
	state       *replica.Replica
	group       *raftnode.Group
	quarantine  *quarantine.Keeper
	rand        func() uint64
}

func (r repairNode) Hidden() fsm.Size { return r.state.Hidden() }
func (r repairNode) Rand() uint64     { return r.rand() }
func (r repairNode) Leads() bool      { return r.group.View().Leader == r.self }

func (r repairNode) Barrier() error        { return r.shard.Barrier() }
func (r repairNode) MayDisplaceHome() bool { return r.mayDisplace }

func (r repairNode) Placement() *slots.Placement {
	if o := r.state.Ownership(); o != nil {
		return o.Placement
	}
	return nil
}

// RestoredTo returns 0 after a partial restore, to prevent an automatic repair. The restored map may be missing a shard
// that is still running, which the repair would displace.
func (r repairNode) RestoredTo() int64 {
	if r.quarantine.Awaited() != "" || r.parent.Partial {
		return 0
	}
	return r.parent.RestoredTo
}

func (r repairNode) Peers() (addrs []string) {
	for _, m := range r.group.Members() {
		addrs = append(addrs, m.RaftAddr)
	}
	return addrs
}

func (r repairNode) Measure(set slots.Set) (fsm.Size, error) {
	snapshot, err := r.state.SnapshotSlots()
	if err != nil {
		return fsm.Size{}, err
	}
	defer snapshot.Close()
	return snapshot.Size(set)
}

// connectRepairer lets the node take part in repairs. It returns nil if the node can never be a shard.
func (n *Node) connectRepairer(group *raftnode.Group) request.Repairer {
	if n.link == nil {
		return nil
	}
	n.repairer = repair.New(repairNode{
		Link:        n.link,
		shard:       n.shard,
		mayDisplace: n.id.Restored || n.cfg.Shards.Sharding,
		self:        n.id.NodeID,
		parent:      n.id.Parent,
		state:       n.state,
		group:       group,
		quarantine:  n.quarantine,
		rand:        n.platform.rand,
	}, n.cfg.Logger.Named("shard"))
	n.link.Handle(link.RepairService, n.repairer.Serve)
	return n.repairer
}

// restoreAwaits returns nodeinfo.Status.RestoreAwaits.
func (n *Node) restoreAwaits() string {
	if what := n.quarantine.Awaited(); what != "" || n.repairer == nil {
		return what
	}
	return n.repairer.PendingRepair()
}

// shardCount implements backup.Env.Shards.
func (n *Node) shardCount() (count int, suspended bool) {
	v := n.Shards().View()
	if v != nil && v.Listed() && !v.Suspended {
		return len(v.Map.Shards), false
	}
	return 0, v != nil && v.Suspended
}

// shardNumber is archiver.Config.Shard. It reads the state, because the archiver may start before the link.
func (n *Node) shardNumber() (id uint32, known bool) {
	r, err := shard.Decode(n.state.Ownership())
	if r != nil {
		return uint32(r.Self), true
	}
	return 0, err == nil && !n.Shards().Joining()
}

// shardNumbers is archiver.Config.Shards.
func (n *Node) shardNumbers() (ids []uint32) {
	if n.state.Ownership() == nil { // sharding is off
		return []uint32{uint32(shard.Home)}
	}
	if view := n.Shards().View(); view != nil {
		for _, s := range view.Map.Shards {
			ids = append(ids, uint32(s.ID))
		}
	}
	return ids
}
