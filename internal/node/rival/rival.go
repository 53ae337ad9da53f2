// Package rival keeps a cluster from serving beside another that has taken its place.
//
// A rival is another cluster that has taken over this cluster's members. The handshake keeps the two from mixing, but
// they could still serve side by side or in turns, each hiding the other's writes. A rival can appear at any time, so
// this is no part of decide.Decide: the node looks before it opens its data, and then for as long as it runs. Only the
// members' own addresses are asked, and by a sole voter those that call it, so a copy that runs elsewhere has no
// effect.
package rival

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/storage/damage"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

const (
	// loadWait bounds how long unresponsive peers can delay Load.
	loadWait = 250 * time.Millisecond
	interval = time.Second
)

// Watch looks for the rivals of one node. Check needs only the first three fields.
type Watch struct {
	Dir     *datadir.Dir
	Asker   *inquiry.Agent // nil if the node has no peer port
	OwnCopy func() history.Copy

	Group   *raftnode.Group
	Serves  func() bool // the cluster has a leader, and answers clients
	Leads   func() bool
	Timeout time.Duration // for logging a loss
	Logger  *zap.Logger
}

// Check returns an error if a rival forbids the node to open its data.
func (w Watch) Check(ctx context.Context) error {
	for _, a := range w.askPeers(ctx, w.Dir.Identity().Peers, loadWait) {
		if err := w.yieldTo(a, w.OwnCopy()); err != nil {
			return err
		}
	}
	return nil
}

// Run fails the running node when a rival appears. A serving cluster asks only the members that it is not
// connected to.
func (w Watch) Run(ctx context.Context) {
	for range await.Every(ctx, interval) {
		serves := w.Serves()
		links := w.Group.Peers()
		peers := maps.Clone(w.Dir.Identity().Peers)
		maps.DeleteFunc(peers, func(id uint64, _ string) bool { return serves && links[id].Unreached == "" })
		for _, a := range w.askPeers(ctx, peers, 0) {
			own := w.OwnCopy()
			if err := w.yieldTo(a, own); err != nil {
				w.Group.Fail(err)
				return
			}
			if w.Leads() && w.isAwaitedFounder(a) {
				w.checkBootstrap(a, own)
			}
		}
		if caller := w.Group.TakeForeignCaller(); caller != nil && w.Leads() {
			for _, a := range w.askPeers(ctx, map[uint64]string{0: *caller}, 0) {
				if own := w.OwnCopy(); w.isFormerPeer(a, own) {
					w.checkBootstrap(a, own)
				}
			}
		}
	}
}

func (w Watch) askPeers(ctx context.Context, peers map[uint64]string, limit time.Duration) []inquiry.Answer {
	if w.Asker == nil || len(peers) == 0 {
		return nil
	}
	return w.Asker.Ask(ctx, inquiry.Round{Raft: slices.Collect(maps.Values(peers)), Limit: limit})
}

// yieldTo returns an error if the answer comes from a rival to which this node must give way.
func (w Watch) yieldTo(a inquiry.Answer, own history.Copy) error {
	if a.Supersedes(own) {
		successor := archive.ClusterID(a.ClusterID)
		err := fmt.Errorf("%w: %s belongs to its successor %s", damage.ErrSuperseded, a.Addr, successor)
		return cmp.Or(w.Dir.RecordSuperseded(), err)
	}
	// A restored cluster that has yet to serve gives way to any cluster that already serves in its place.
	id := w.Dir.Identity()
	isServing := a.Leader != 0 && a.HasServed()
	if id.Quarantine != nil && a.ClusterID != id.ClusterID && isServing && a.Lists(own.Holder.Addr) {
		return fmt.Errorf("the data directory belongs to cluster %s, but %s belongs to cluster %s, which has "+
			"gone into service at these addresses. Each may have writes that the other lacks. To join that "+
			"cluster, move the directory away. To compare the two, run `redoubt recover --plan` here",
			archive.ClusterID(id.ClusterID), a.Addr, archive.ClusterID(a.ClusterID))
	}
	return nil
}

// isAwaitedFounder reports whether an answer comes from an initial member that the cluster has never admitted.
func (w Watch) isAwaitedFounder(a inquiry.Answer) bool {
	founders, _ := datadir.ParseCluster(w.Dir.Identity().Cluster) // a node that has only joined has none
	return slices.ContainsFunc(w.Group.Members(), func(m raftnode.Member) bool {
		return m.Incarnation == 0 && m.RaftAddr == a.Addr && founders[m.ID] == a.Addr
	})
}

// isFormerPeer reports whether an answer comes from a cluster that had a member at this node's address before this node
// bootstrapped its own. A mistyped address has never had a member, and a drill or a clone is younger than its original.
func (w Watch) isFormerPeer(a inquiry.Answer, own history.Copy) bool {
	id := w.Dir.Identity()
	hadAddress := slices.ContainsFunc(a.Roster().Members, func(m raftnode.Member) bool {
		return m.RaftAddr == own.Holder.Addr && m.Incarnation != 0
	})
	hasBootstrapped := id.Members == nil && !id.Restored
	mayBeDrill := a.Restored && a.Created == 0 // restored by a release that did not record the time
	isOlder := a.Created < id.Created && !mayBeDrill
	return hadAddress && hasBootstrapped && isOlder
}

// checkBootstrap halts the cluster if a node that it has never admitted holds unrelated writes. The initial members
// then started over while that survivor was down: on empty directories, or from the backup that all of them had been
// restored from.
func (w Watch) checkBootstrap(a inquiry.Answer, own history.Copy) {
	other := a.Data()
	// A restore is meant to give up the writes of the parent cluster, but not those of an earlier, identical restore.
	startedOver := len(own.Epochs) > 0 && (own.Parent.Cluster == 0 || other.Cluster == own.Cluster)
	isSameDeployment := other.Installation == own.Installation && a.Lists(own.Holder.Addr)
	gap := history.Lost(own, other)
	// The inherited writes, or an uncommitted one of a deposed leader, are no evidence.
	hasOwnWrites := other.UpTo(other.Durable, other.LastWrite).Newest().Index > own.Parent.Index
	lacksAllWrites := gap.Proven && gap.After.Index <= own.Parent.Index
	if !startedOver || !isSameDeployment || !hasOwnWrites || !lacksAllWrites {
		return
	}
	first := own.Epochs[0]
	loss := history.Loss{Fork: history.ForkID(first.Nonce), Term: first.Term, Shared: gap.After}
	loss.Holder = other.Holder
	loss.LastWrite = gap.Until
	if err := w.Group.Record(history.Event{Loss: &loss}, w.Timeout); err != nil {
		w.Logger.Warn("failed to record that a member holds lost writes", zap.Error(err))
	}
}
