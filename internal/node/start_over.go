package node

import (
	"cmp"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/lineage"
	"redoubt/internal/node/start"
)

// futureSlack is by how much the clock of a node may lag behind the clock from which a moment was taken.
const futureSlack = 2 * time.Second

// moment returns the moment that the node restores unless it is spent, or zero.
func (c Config) moment() time.Time { return cmp.Or(c.OverwriteTo, c.RestoreTo) }

// overMoment returns the value of start.Settings.Over.
func (c Config) overMoment() int64 {
	if c.OverwriteTo.IsZero() && (!c.RestoreOver || c.RestoreTo.IsZero()) {
		return 0
	}
	return c.moment().UnixMilli()
}

// overSettings names the settings that permit a restore over data.
func (c Config) overSettings() string {
	switch {
	case !c.RestoreOver:
		return "Config.OverwriteTo"
	case c.OverwriteTo.IsZero():
		return "Config.RestoreOver"
	}
	return "Config.OverwriteTo and Config.RestoreOver"
}

func (n *Node) restoreSettings() nodeinfo.RestoreSettings {
	over := n.cfg.overMoment()
	return nodeinfo.RestoreSettings{Armed: n.cfg.RestoreOver, Refused: over != 0 && over == n.id.RefusedMoment}
}

// refuseMoment makes the node record that its moment must never be restored.
func (s *starter) refuseMoment() {
	s.cfg.refusedMoment = s.settings.Over
	s.cfg.Logger.Warn("nothing is restored: the moment was in the future when it was set. Check its zone, and "+
		"choose another moment", zap.Time("moment", s.cfg.moment()))
}

// inheritMoment takes over what the cluster that the node enters has made of the moment.
func (s *starter) inheritMoment(witness inquiry.Answer) {
	switch {
	case s.settings.Over == 0:
	case start.IsRefused(witness.ClusterID, s.survey.peers):
		s.refuseMoment()
	case witness.RestoreTo.Equal(s.cfg.moment()):
	case s.settings.Future:
		s.refuseMoment()
	default: // the restore may be yet to come
		s.cfg.spentMoment = 0
	}
}

func (s *starter) mayOverwrite() bool { return start.MayOverwrite(directoryFacts(s.found), s.settings) }

// fate returns the value of start.Facts.Fate.
func (s *starter) fate() start.Fate {
	id, h := s.found.Identity, s.history
	switch {
	case h.State == lineage.Clean && h.Moment == lineage.Unset: // the home does not count these nodes as a shard
		return start.Kept
	case len(h.Clusters) == 0:
		return start.FateUnknown
	case h.Moment == lineage.Spent && !slices.Contains(h.Replaced, id.ClusterID):
		return start.Kept
	case id.ClusterID == 0, id.Quarantine != nil, slices.Contains(h.Clusters, id.ClusterID):
		return start.Overwritten
	}
	return start.Unarchived
}

// adoptRestoredRole gives the node its role in the restored cluster, which the stored id must not determine.
func (s *starter) adoptRestoredRole(stored datadir.Identity) {
	switch {
	case s.given.ID == 0 && s.given.Founder():
		s.cfg.ID = s.given.founderID()
		s.cfg.Cluster = s.given.Cluster
		s.settings.FounderID = s.cfg.ID
	case len(s.given.Cluster) == 0 && stored.Others && stored.NodeID != 1:
		// A member needs neither Cluster nor Join for a restart. Each such node would restore a cluster of its own.
		s.settings.FounderID = 0
	}
}

// resume prepares the start on a directory that may have been restored or recovered while the node waited.
func (s *starter) resume(alone bool) error {
	switch {
	case !s.mayOverwrite():
	case s.history.Refused, start.IsRefused(s.found.Identity.ClusterID, s.survey.peers):
		s.refuseMoment()
	default:
		s.cfg.Logger.Warn("nothing is restored over this node's data: the moment was restored before. To restore, " +
			"choose another moment")
	}
	if err := s.given.reserveFounders(alone); err != nil {
		return err
	}
	cfg, err := s.given.forStart()
	s.cfg.ID = cfg.ID
	s.cfg.Cluster = cfg.Cluster
	return err
}
