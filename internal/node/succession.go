package node

import (
	"context"

	"redoubt/internal/archive"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/lineage"
)

// succession returns archiver.Config.Succession.
func (n *Node) succession() *lineage.Succession {
	if !n.cfg.SelfHeal {
		return nil
	}
	return &lineage.Succession{Installation: n.cfg.Installation, Ask: askForData(n.asker())}
}

// askForData returns a function that looks for nodes with data. If agent is nil the node has no peer port, and the
// function finds nothing.
func askForData(agent *inquiry.Agent) lineage.Ask {
	return func(ctx context.Context, addrs []string) (found []lineage.Sighting) {
		if agent == nil {
			return nil
		}
		for _, a := range agent.Ask(ctx, inquiry.Round{Raft: addrs}) {
			switch a.State {
			case inquiry.Absent, inquiry.Unreachable, inquiry.Empty, inquiry.Bootstrapping:
			default:
				found = append(found, lineage.Sighting{
					Addr:      a.Addr,
					Cluster:   archive.ClusterID(a.ClusterID),
					HasLeader: a.Leader != 0,
				})
			}
		}
		return found
	}
}
