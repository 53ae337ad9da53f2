package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/storage/damage"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

const (
	// rivalWait bounds how long unresponsive peers can delay Load.
	rivalWait     = 250 * time.Millisecond
	rivalInterval = time.Second
)

// A rival is another cluster that has taken over this cluster's members. The handshake keeps the two from mixing, but
// they could still serve side by side or in turns, each hiding the other's writes. A rival can appear at any time, so
// this is no part of decide.Decide: the node looks before it opens its data, and then for as long as it runs. Only the
// members' own addresses are asked, and by a sole voter those that call it, so a copy that runs elsewhere has no effect.

// checkRivals returns an error if a rival forbids the node to open its data.
func (n *Node) checkRivals(ctx context.Context) error {
	for _, a := range n.askPeers(ctx, n.id.Peers, rivalWait) {
		if err := n.yieldTo(a, n.identityCopy()); err != nil {
			return err
		}
	}
	return nil
}

// watchRivals fails the running node when a rival appears. A serving cluster asks only the members that it is not
// connected to.
func (n *Node) watchRivals(ctx context.Context) {
	for range await.Every(ctx, rivalInterval) {
		serves := n.liveLeader() != 0 && n.quarantine.Awaited() == "" && n.group.Halt() == nil
		links := n.group.Peers()
		peers := maps.Clone(n.dir.Identity().Peers)
		maps.DeleteFunc(peers, func(id uint64, _ string) bool { return serves && links[id].Unreached == "" })
		for _, a := range n.askPeers(ctx, peers, 0) {
			own := n.ownCopy()
			if err := n.yieldTo(a, own); err != nil {
				n.group.Fail(err)
				return
			}
			if n.Leading() && n.isAwaitedFounder(a) {
				n.checkBootstrap(a, own)
			}
		}
		if caller := n.group.TakeForeignCaller(); caller != nil && n.Leading() {
			for _, a := range n.askPeers(ctx, map[uint64]string{0: *caller}, 0) {
				if n.isFormerPeer(a) {
					n.checkBootstrap(a, n.ownCopy())
				}
			}
		}
	}
}

func (n *Node) askPeers(ctx context.Context, peers map[uint64]string, limit time.Duration) []inquiry.Answer {
	tcp, ok := n.peers.(*transport.TCP)
	if !ok || len(peers) == 0 {
		return nil
	}
	return inquiry.NewAsker(tcp).Ask(ctx, inquiry.Round{Raft: slices.Collect(maps.Values(peers)), Limit: limit})
}

// yieldTo returns an error if the answer comes from a rival to which this node must give way.
func (n *Node) yieldTo(a inquiry.Answer, own history.Copy) error {
	if supersedes(a, own) {
		err := fmt.Errorf("%w: %s belongs to its successor %s", damage.ErrSuperseded, a.Addr, hex(a.ClusterID))
		return cmp.Or(n.dir.RecordSuperseded(), err)
	}
	// A restored cluster that has yet to serve gives way to any cluster that already serves in its place.
	id := n.dir.Identity()
	isServing := a.Leader != 0 && hasServed(a)
	if id.Quarantine != nil && a.ClusterID != id.ClusterID && isServing && listsMember(a, own.Holder.Addr) {
		return fmt.Errorf("the data directory belongs to cluster %s, but %s belongs to cluster %s, which has "+
			"gone into service at these addresses. Each may have writes that the other lacks. To join that "+
			"cluster, move the directory away. To compare the two, run `redoubt recover --plan` here",
			hex(id.ClusterID), a.Addr, hex(a.ClusterID))
	}
	return nil
}

// supersedes reports whether the answering cluster has taken the place of own's. Usually its consent says so. For a
// cluster without one, as after `redoubt restore` or in releases up to 0.10.0, the choice is inferred: a descendant
// that lists own's address was meant to replace it.
func supersedes(a inquiry.Answer, own history.Copy) bool {
	other := a.Data()
	switch {
	case a.State != inquiry.Member || other.Cluster == own.Cluster:
		return false
	case other.Resolves(own): // it cannot serve until the halted members have joined it
		return true
	case !hasServed(a):
		return false
	case slices.Contains(other.Descent.Consent.Replaces, own.Cluster):
		return other.Installation == own.Installation
	}
	descends := a.Parent.ClusterID == own.Cluster || a.Parent.Supersedes == own.Cluster ||
		slices.Contains(a.Roster().Ancestors, own.Cluster)
	return descends && listsMember(a, own.Holder.Addr)
}

// hasServed reports whether the answering cluster may have taken writes. Initial members that were restored
// individually are not quarantined, but recording an incarnation takes a majority.
func hasServed(a inquiry.Answer) bool {
	return a.State == inquiry.Member && a.Quarantine == nil && len(a.Roster().Incarnations) > 0
}

func listsMember(a inquiry.Answer, addr string) bool {
	return slices.ContainsFunc(a.Roster().Members, func(m raftnode.Member) bool { return m.RaftAddr == addr })
}

// isAwaitedFounder reports whether an answer comes from an initial member that the cluster has never admitted.
func (n *Node) isAwaitedFounder(a inquiry.Answer) bool {
	founders, _ := datadir.ParseCluster(n.id.Cluster) // a node that has only joined has none
	return slices.ContainsFunc(n.group.Members(), func(m raftnode.Member) bool {
		return m.Incarnation == 0 && m.RaftAddr == a.Addr && founders[m.ID] == a.Addr
	})
}

// isFormerPeer reports whether an answer comes from a cluster that had a member at this node's address before this node
// bootstrapped its own. A mistyped address has never had a member, and a drill or a clone is younger than its original.
func (n *Node) isFormerPeer(a inquiry.Answer) bool {
	hadAddress := slices.ContainsFunc(a.Roster().Members, func(m raftnode.Member) bool {
		return m.RaftAddr == n.cfg.RaftAdvertise && m.Incarnation != 0
	})
	hasBootstrapped := n.id.Members == nil && !n.id.Restored
	return hadAddress && hasBootstrapped && a.Created < n.id.Created
}

// checkBootstrap halts the cluster if a node that it has never admitted holds unrelated writes. The initial members then
// started over while that survivor was down: on empty directories, or from the backup that all of them had been restored
// from.
func (n *Node) checkBootstrap(a inquiry.Answer, own history.Copy) {
	other := a.Data()
	// A restore is meant to give up the writes of the parent cluster, but not those of an earlier, identical restore.
	startedOver := len(own.Epochs) > 0 && (own.Parent.Cluster == 0 || other.Cluster == own.Cluster)
	isSameDeployment := other.Installation == own.Installation && listsMember(a, own.Holder.Addr)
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
	if err := n.group.Record(history.Event{Loss: &loss}, n.cfg.RequestTimeout); err != nil {
		n.cfg.Logger.Warn("failed to record that a member holds lost writes", zap.Error(err))
	}
}

// checkSeeds rejects a restored directory if the node is configured to join a cluster that is already serving, because
// both clusters would accept writes. Leaderless seeds are ignored: all pods of a StatefulSet share the same flags, so
// they may be waiting to join this node.
func (s *starter) checkSeeds(ctx context.Context) error {
	id := s.found.Identity
	if !s.given.onlyJoins() || !id.RestoredAlone() {
		return nil
	}
	client, err := s.cfg.joinClient()
	if err != nil {
		return err
	}
	agent := inquiry.NewClientAsker(s.cfg.env().Network)
	for _, a := range agent.Ask(ctx, inquiry.Round{Clients: s.cfg.Join, Client: client}) {
		if a.State == inquiry.Member && a.Leader != 0 && a.ClusterID != id.ClusterID {
			return fmt.Errorf("the data directory was restored as a cluster of its own, but cluster %s serves at %s. "+
				"To join that cluster, use an empty directory. To run the restored one, "+
				"stop that cluster or leave Config.Join out", hex(a.ClusterID), a.Addr)
		}
	}
	return nil
}
