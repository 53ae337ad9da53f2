package node

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"redoubt/internal/archive"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/lineage"
	"redoubt/internal/system/clock"
	"redoubt/raftnode/transport"
)

// watchLineage returns the lineage.Watch with which a starting node examines its archive and its home shard.
func (s *starter) watchLineage() (*lineage.Watch, error) {
	c := s.cfg
	a, err := c.archiveConfig()
	if err != nil {
		return nil, err
	}
	cfg := lineage.Config{
		Encrypts:     a.Recipients.Encrypts(),
		Installation: c.Installation,
		RestoreTo:    c.restoreTime(),
		Over:         c.overwriteTime() != 0,
		HasData:      s.mayOverwrite(),
		Armed:        c.RestoreOver,
		Founders:     append(slices.Collect(maps.Values(c.Cluster)), c.RaftAdvertise),
		Ask:          askForData(s.agent),
		Clock:        clock.Steady(),
		Logger:       c.Logger.Named("archive"),
	}
	if a.Store != nil {
		cfg.Location = c.env().Mount(a.Store)
	}
	if !cfg.HasData && !c.OverwriteTo.IsZero() {
		cfg.Fallback = c.RestoreTo
	}
	cfg.Founders = slices.AppendSeq(cfg.Founders, maps.Values(s.found.Identity.Peers))
	if s.settings.FounderID == 0 {
		cfg.Joined = archive.ClusterID(s.found.Identity.ClusterID)
	}
	cfg.Recovery, err = c.RecoveryOptions()
	if err != nil {
		return nil, err
	}
	cfg.Identities, err = archive.ParseIdentities(c.RestoreIdentities)
	if err != nil {
		return nil, fmt.Errorf("read Config.RestoreIdentities: %w", err)
	}
	if c.Shards != nil && len(c.Shards.ShardOf) > 0 {
		cfg.AskHome = c.askHome
	}
	return lineage.NewWatch(cfg), nil
}

// succession returns archiver.Config.Succession.
func (n *Node) succession() *lineage.Succession {
	if !n.cfg.SelfHeal {
		return nil
	}
	var agent *inquiry.Agent
	if tcp, ok := n.peers.(*transport.TCP); ok {
		agent = inquiry.NewAsker(tcp)
	}
	return &lineage.Succession{Installation: n.cfg.Installation, Ask: askForData(agent)}
}

// askForData returns a function that looks for nodes with data. If agent is nil the node has no peer port, and the
// function finds nothing.
func askForData(agent *inquiry.Agent) lineage.Ask {
	return func(ctx context.Context, addrs []string) (found []lineage.Sighting) {
		if agent == nil {
			return nil
		}
		for _, a := range agent.Ask(ctx, inquiry.Round{Raft: addrs}) {
			restores := a.State == inquiry.Loading && a.AgentID != "" && a.ClusterID == 0
			if restores || a.AgentID != "" && a.Self {
				continue
			}
			switch a.State {
			case inquiry.Absent, inquiry.Unreachable, inquiry.Empty, inquiry.Bootstrapping:
			default:
				found = append(found, lineage.Sighting{
					Addr:      a.Addr,
					Cluster:   archive.ClusterID(a.ClusterID),
					HasLeader: a.Leader != 0,
					Reads:     a.Holding != nil && (!a.Holding.Read || a.Holding.Logged.Cluster != 0),
				})
			}
		}
		return found
	}
}
