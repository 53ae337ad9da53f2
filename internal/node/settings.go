package node

import (
	"context"
	"strconv"

	"go.uber.org/zap"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/node/maintenance"
	"redoubt/internal/node/settings"
	"redoubt/internal/shard"
)

// clusterSettings returns the cluster-wide settings that the configuration has a value for.
func (c Config) clusterSettings() settings.Values {
	values := settings.Values{}
	for name, n := range map[string]int64{
		"maxmemory": c.MaxMemory, "maxmemory-samples": c.MaxMemorySamples,
		"lfu-log-factor": c.LFULogFactor, "lfu-decay-time": c.LFUDecayTime,
	} {
		if n != 0 {
			values[name] = strconv.FormatInt(max(n, 0), 10)
		}
	}
	for name, value := range map[string]string{"maxmemory-policy": c.MaxMemoryPolicy, "appendfsync": c.AppendFsync} {
		if value != "" {
			values[name] = value
		}
	}
	return values
}

// OfferSettings adds the startup.Values of the node's server to the configured ones.
func (n *Node) OfferSettings(values map[string]string) { n.offer.Add(values) }

// HasJoined reports whether the node has joined a cluster that other nodes had founded, and is not its only member.
func (n *Node) HasJoined() bool { return len(n.id.Members) > 0 && len(n.group.Members()) != 1 }

// newReconciler returns the component that applies this node's settings to the cluster.
func (n *Node) newReconciler(chores *maintenance.Proposer) *settings.Reconciler {
	group := n.group
	versions := n.versions
	self := n.id.NodeID
	return &settings.Reconciler{
		Self:     self,
		Offer:    n.offer,
		Decides:  n.decides,
		Settings: n.state.Settings,
		Notify:   group.Notify,
		Log:      chores.Log,
		Logger:   n.cfg.Logger,
		CatchUp: func(ctx context.Context) error {
			if err := versions.Await(ctx); err != nil {
				return err
			}
			return group.ReadBarrier()
		},
		Others: func() (ids []uint64) {
			peers := group.Peers()
			for _, m := range group.Members() {
				// A majority must be able to bootstrap a cluster, so ignore members that have never run.
				if m.ID != self && (!versions.unannounced(m) || peers[m.ID].Up) {
					ids = append(ids, m.ID)
				}
			}
			return ids
		},
	}
}

// decides reports whether this node's shard may change an entry of the configuration, instead of copying it from the
// home shard.
func (n *Node) decides(entry string) bool {
	v := n.Shards().View()
	if v == nil && !n.Shards().Joining() {
		return true
	}
	isHome := v != nil && v.Self == shard.Home
	return (isHome || command.IsOfOneShard(entry)) && !command.IsForReplicas(entry)
}

// offerUnit sets the cluster's limit on the bytes that one call may change, based on the leader's memory. A failed
// attempt is retried on the next tick.
func (n *Node) offerUnit(chores *maintenance.Proposer) {
	if cluster, mb := n.state.Settings(), n.cfg.unitMB(); n.Leading() && cluster.Version >= gate.Bounds &&
		cluster.UnitMB != mb {
		if _, err := chores.Log(command.SetUnitMBCall(mb)); err != nil {
			n.cfg.Logger.Debug("failed to set the limit on the changes of one command", zap.Error(err))
		}
	}
}
