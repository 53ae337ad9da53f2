package archiver

import (
	"cmp"
	"context"
	"slices"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/lineage"
	"redoubt/raftnode"
)

// successionInterval is how often a restored cluster checks whether its parent has stopped.
const successionInterval = lineage.QuietPeriod / 3

// claim is the progress of Config.Succession.
type claim struct {
	next      time.Duration
	objection error
	heads     []archive.ClusterID // the lines to supersede; empty until the cluster may do so
}

// needsClaim reports whether the cluster has no line in the archive of its parent, and no person has asked for one.
func (o *opener) needsClaim(parent datadir.Parent) bool {
	return !o.cfg.NewLine && parent.RestoredTo == 0 &&
		slices.Contains(o.survey.Lines, archive.ClusterID(parent.ClusterID)) &&
		!slices.Contains(o.survey.Lines, archive.ClusterID(o.id.ClusterID))
}

// pursueClaim checks, when that is due, whether the cluster replaces its parent.
func (o *opener) pursueClaim(ctx context.Context) error {
	succession, now := o.cfg.Succession, o.cfg.Clock()
	if succession == nil || succession.IsCopy() || now < o.claim.next {
		return nil
	}
	lines, err := lineage.ReadOutlines(ctx, o.cfg.Store)
	if err != nil {
		return err
	}
	if own := archive.ClusterID(o.id.ClusterID); slices.Contains(lines.Clusters(), own) { // another member was faster
		o.claim = claim{next: now + successionInterval, objection: lineage.ErrWatching}
		o.stage = stageSurvey
		return nil
	}
	o.claim = claim{next: now + successionInterval, objection: succession.Check(ctx, lines, now)}
	if o.claim.objection == nil {
		o.claim.heads = lines.Heads().Clusters()
	}
	return nil
}

// newLine returns the manifest with which the cluster begins its line.
func (o *opener) newLine(parent datadir.Parent) archive.Line {
	line := archive.Line{
		Cluster:      archive.ClusterID(o.id.ClusterID),
		Parent:       archive.ClusterID(parent.ClusterID),
		ParentIndex:  parent.Index,
		Created:      o.cfg.Group.TimeOfDay(),
		Supersedes:   o.claim.heads,
		Installation: cmp.Or(parent.Installation, o.cfg.Installation),
	}
	if parent.RestoredTo != 0 {
		line.RestoredTo = time.UnixMilli(parent.RestoredTo).UTC()
		line.Supersedes = []archive.ClusterID{archive.ClusterID(parent.Supersedes)}
	}
	return line
}

// recordRoster writes the addresses of the members to the archive, if they have changed. Only the node that ships does
// so.
func (o *opener) recordRoster(ctx context.Context, s raftnode.Status) error {
	var members []string
	for _, m := range s.Members {
		if m.RaftAddr != "" {
			members = append(members, m.RaftAddr)
		}
	}
	slices.Sort(members)
	if !o.tracker.shipsFirst(s) || s.Leader == 0 {
		o.roster = nil
		return nil
	}
	if o.roster != nil && slices.Equal(members, o.roster.Members) {
		return nil
	}
	roster := archive.Roster{
		Index:         s.Applied,
		Installation:  o.cfg.Installation,
		Members:       members,
		RestoreTo:     o.cfg.RestoreTo,
		RefusedMoment: o.id.RefusedMoment,
	}
	if err := o.writer.RecordRoster(ctx, roster); err != nil {
		return err
	}
	o.roster = &roster
	return nil
}
