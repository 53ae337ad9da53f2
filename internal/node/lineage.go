package node

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/lineage"
	"redoubt/internal/node/oneline"
	"redoubt/internal/system/clock"
	"redoubt/raftnode/transport"
)

// openArchive prepares what a starting node needs to read its archive and to ask its home shard.
func (s *starter) openArchive() (err error) {
	c := s.cfg
	a, err := c.archiveConfig()
	if err != nil {
		return err
	}
	s.lineage = &lineage.Watch{
		Installation: c.Installation,
		Founders:     append(slices.Collect(maps.Values(c.Cluster)), c.RaftAdvertise),
		Clock:        clock.Steady(),
	}
	if a.Store != nil {
		s.lineage.Location = c.env().Mount(a.Store)
	}
	if c.Shards != nil && len(c.Shards.ShardOf) > 0 {
		s.lineage.AskHome = c.askHome
	}
	s.keys.Encrypts = a.Recipients.Encrypts()
	s.keys.Identities, err = archive.ParseIdentities(c.RestoreIdentities)
	if err != nil {
		return fmt.Errorf("read Config.RestoreIdentities: %w", err)
	}
	s.offline, err = c.RecoveryOptions()
	return err
}

// findSuccessor returns the value of decide.Facts.SuccessorBegan. An outage of the archive must not stop a restart, so it
// only leaves a warning. The archiver then raises an alarm if it finds a successor.
func (s *starter) findSuccessor(ctx context.Context) int64 {
	cluster := archive.ClusterID(s.found.Identity.ClusterID)
	a, _ := s.cfg.archiveConfig() // forStart has checked it
	if a.Store == nil || cluster == 0 || s.directory().Foreign {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, archiveCheckTimeout)
	defer cancel()
	next, err := lineage.FindSuccessor(ctx, s.cfg.env().Mount(a.Store), s.cfg.Installation, cluster)
	if err != nil {
		s.cfg.Logger.Warn("starting without checking the archive for a successor", zap.Error(oneline.Error(err)))
	}
	if next == nil {
		return 0
	}
	return next.Created.UnixMilli()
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
