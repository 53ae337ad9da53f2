package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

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

// watchRivals repeats checkRivals whenever the cluster is leaderless, quarantined or halted.
func (n *Node) watchRivals(ctx context.Context) {
	for range await.Every(ctx, rivalInterval) {
		if n.liveLeader() != 0 && n.quarantine.Awaited() == "" && n.group.Halt() == nil {
			continue
		}
		if err := n.checkRivals(ctx, rivalInterval); err != nil {
			n.group.Fail(err)
			return
		}
	}
}

// checkRivals returns an error if another cluster has taken over this cluster's addresses. The handshake keeps the two
// clusters from mixing, but they could still take turns holding a majority, each hiding the other's writes.
//
// This check is separate from start.Decide because a rival can appear at any time while the node is running.
func (n *Node) checkRivals(ctx context.Context, limit time.Duration) error {
	id := n.dir.Identity()
	tcp, ok := n.peers.(*transport.TCP)
	if !ok || !n.cfg.SelfHeal && id.Quarantine == nil {
		return nil
	}
	round := inquiry.Round{Raft: slices.Collect(maps.Values(id.Peers)), Limit: limit}
	for _, a := range inquiry.NewAsker(tcp).Ask(ctx, round) {
		if n.group != nil && a.Parent.ClusterID == id.ClusterID && n.group.Halt().Concerns(a.Parent.Fork) {
			return fmt.Errorf("%w: the operator has recovered %s", damage.ErrAbandoned, a.Addr)
		}
		if displaces(a, id, n.cfg.RaftAdvertise) {
			return fmt.Errorf("the data directory belongs to cluster %s, but %s belongs to cluster %s, which has "+
				"gone into service at these addresses. Each may have writes that the other lacks. To join that "+
				"cluster, move the directory away. To use the directory, first stop all nodes of that cluster",
				hex(id.ClusterID), a.Addr, hex(a.ClusterID))
		}
	}
	return nil
}

// displaces reports whether the answering cluster takes precedence over the directory at addr. A cluster yields to a
// descendant that has served clients, and a quarantined cluster yields to any that is serving. A copy running at other
// addresses displaces nothing.
func displaces(a inquiry.Answer, id datadir.Identity, addr string) bool {
	if a.State != inquiry.Member || a.ClusterID == id.ClusterID || a.Quarantine != nil {
		return false
	}
	roster, err := raftnode.DecodeRoster(a.Membership)
	if err != nil { // an unreadable membership proves nothing
		return false
	}
	claimsAddr := slices.ContainsFunc(roster.Members, func(m raftnode.Member) bool { return m.RaftAddr == addr })
	// Initial members that were restored individually are not quarantined. Recording an incarnation takes a majority,
	// so use that as the sign that the cluster has served.
	hasServed := slices.ContainsFunc(roster.Members, func(m raftnode.Member) bool { return m.Incarnation != 0 })
	descends := a.Parent.ClusterID == id.ClusterID || a.Parent.Supersedes == id.ClusterID ||
		slices.Contains(roster.Internal.Ancestors, id.ClusterID)
	return claimsAddr && hasServed && (descends || id.Quarantine != nil && a.Leader != 0)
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
