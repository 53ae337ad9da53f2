package node

import (
	"context"
	"path/filepath"

	"go.uber.org/zap"

	"redoubt/internal/node/datadir"
	"redoubt/internal/node/rollover"
	"redoubt/raftnode/transport"
)

// loadRollover restores the secret and TLS rollover state saved by the previous process.
func (c *Config) loadRollover() {
	if !c.SecretRollover && c.PeerTLS != transport.TLSAuto {
		return
	}
	record, err := rollover.Read(filepath.Join(c.DataDir, datadir.RolloverFile))
	if err != nil {
		c.Logger.Warn("the state of the rollover is unreadable: this node accepts no former protection", zap.Error(err))
	}
	c.tlsSettled = record.TLSSettled
	if c.SecretRollover {
		c.Secrets = c.Secrets.WithRollover(record.Secrets)
	}
}

// newRollover returns the task that completes rollovers, and a function that describes what it is waiting for.
func (n *Node) newRollover() (run task, awaited func() string) {
	tcp, ok := n.peers.(*transport.TCP)
	if !ok {
		return func(context.Context) {}, func() string { return "" }
	}
	keeper := &rollover.Keeper{
		Transport:     tcp,
		Secrets:       n.cfg.Secrets,
		StoresSecrets: n.cfg.SecretRollover,
		File:          n.dir.Path(datadir.RolloverFile),
		Others:        n.otherNodes,
		Logger:        n.cfg.Logger,
	}
	return keeper.Run, keeper.Awaited
}

// otherNodes implements rollover.Keeper.Others.
func (n *Node) otherNodes() (others []rollover.Node, known bool) {
	if !n.Current() || n.Shards().Joining() {
		return nil, false
	}
	for _, m := range n.group.Members() {
		if m.ID != n.id.NodeID {
			others = append(others, rollover.Node{ClusterID: n.id.ClusterID, ID: m.ID, Addr: m.RaftAddr})
		}
	}
	view := n.Shards().View()
	if view == nil {
		return others, true
	}
	for _, report := range view.Reports {
		if report.ID == view.Self {
			continue
		}
		if !report.Up {
			return nil, false
		}
		for _, m := range report.Members {
			others = append(others, rollover.Node{ClusterID: report.Group, ID: m.ID, Addr: m.PeerAddr})
		}
	}
	return others, true
}

// PeerTLS returns Config.PeerTLS as it was last set.
func (n *Node) PeerTLS() transport.TLSMode {
	if tcp, ok := n.peers.(*transport.TCP); ok {
		return tcp.TLSMode()
	}
	return transport.TLSOff
}

// SetPeerTLS changes Config.PeerTLS. It cannot turn TLS on or off.
func (n *Node) SetPeerTLS(mode transport.TLSMode) {
	if mode != transport.TLSOff && n.PeerTLS() != transport.TLSOff {
		n.peers.(*transport.TCP).SetTLSMode(mode)
	}
}
