package node

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/raftnode/transport"
)

// AwaitSpare announces that this node is about to stop, and waits until it is safe to stop.
func (n *Node) AwaitSpare(ctx context.Context) error {
	cleared := n.group.RequestStop()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for logged := ""; ; {
		select {
		case <-cleared:
			return nil
		case <-n.group.Failed():
			return n.group.Err()
		case <-n.life.ctx.Done():
			return nodeinfo.ErrClosed
		case <-ctx.Done():
			return fmt.Errorf("%w while the node waited for %s", ctx.Err(), n.group.StopAwaits())
		case <-ticker.C:
		}
		if awaits := n.group.StopAwaits(); awaits != logged && awaits != "" {
			n.cfg.Logger.Warn("this node is not safe to stop yet", zap.String("awaits", awaits))
			logged = awaits
		}
	}
}

// leaveEndpoints saves the peers' resolved addresses, so that the next process can reach them even if DNS is stale.
func (n *Node) leaveEndpoints() {
	tcp, ok := n.peers.(*transport.TCP)
	if !ok || n.group.Err() != nil {
		return
	}
	if err := n.dir.LeaveEndpoints(tcp.LastEndpoints(), n.platform.wall()); err != nil {
		n.cfg.Logger.Warn("failed to store the addresses of the other nodes", zap.Error(err))
	}
}

// takeEndpoints passes the addresses saved by leaveEndpoints to the transport.
func (n *Node) takeEndpoints() {
	if tcp, ok := n.peers.(*transport.TCP); ok {
		tcp.HintEndpoints(n.dir.TakeEndpoints(n.platform.wall()))
	}
}
