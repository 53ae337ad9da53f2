package archiver

import (
	"context"
	"fmt"

	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/lineage"
	"redoubt/raftnode"
)

// readTimeline reads which history the line holds. The group decides whether that proves a lost write.
func (o *opener) readTimeline(ctx context.Context) error {
	t, err := archive.ReadTimeline(ctx, o.cfg.Store, archive.ClusterID(o.id.ClusterID))
	if err == nil {
		o.archived = t
		o.cfg.Group.ReportArchive(o.cfg.Store.String(), t)
	}
	return err
}

// refuseFork closes the archive if the line holds another history than own, and reports whether it does.
func (o *opener) refuseFork(own history.Timeline) bool {
	relation := history.Compare(own, o.archived).Relation
	if relation != history.Forked && relation != history.Unrelated {
		return false
	}
	o.diverge()
	return true
}

func (o *opener) diverge() {
	o.refuse(nodeinfo.ArchiveRefused, o.describeLoss())
	o.stage = stageDiverged
	o.tracker.open(0, progress{})
}

func (o *opener) describeLoss() string {
	return fmt.Sprintf("%s has entries up to %d that this cluster has lost, as after a start from old files. Restore "+
		"the cluster from the archive, or give it an empty prefix", o.cfg.Store, max(o.end.Last, o.archived.Durable))
}

// compare checks that the log of this node continues the archive. A node that is behind has to wait. The last archived
// entry decides where epochs cannot: before gate.Epochs, and after virtual machines have returned to snapshots of their
// memory.
func (o *opener) compare(ctx context.Context, s raftnode.Status) error {
	own, last := o.cfg.Group.Timeline(), o.end.Last
	if o.refuseFork(own) {
		return nil
	}
	if own.Durable < last {
		evident := s.Leader == o.id.NodeID && max(s.Commit, s.LastIndex) < last
		o.refuseIfLasting(evident, nodeinfo.ArchiveRefused, o.describeLoss())
		return nil
	}
	var diverged bool
	entries, err := o.cfg.Log.Entries(last, last+1, 0)
	if err != nil {
		diverged, err = o.writer.IsDeadEnd(ctx, o.end)
	} else if !o.end.EndsWith(entries[0]) {
		diverged, err = true, o.writer.MarkDeadEnd(ctx, o.end)
	}
	switch {
	case err != nil:
	case diverged:
		o.diverge()
	default:
		o.findSuccessor(ctx)
		o.proceed(stageOpen)
		o.tracker.permit(o.writer)
		o.cfg.Logger.Info("archive opened", zap.Stringer("archive", o.cfg.Store), zap.Uint64("index", last))
	}
	return err
}

// findSuccessor reports a line that has replaced this cluster. That proves no loss, because the line may be that of a
// drill, or of a restore that the operator has undone.
func (o *opener) findSuccessor(ctx context.Context) {
	if len(o.survey.Lines) < 2 {
		return
	}
	lines, _ := lineage.ReadOutlines(ctx, o.cfg.Store) // a notice must not hold up the log
	if next, found := lines.Successor(archive.ClusterID(o.id.ClusterID)); found {
		last := history.FormatTime(next.Newest().UnixMilli())
		o.tracker.update(func(_ *report, t *problemSet) {
			t.superseded = fmt.Sprintf("Cluster %v has replaced this one in the archive, and has served until %s. "+
				"This cluster lacks its writes. To return to it, restart all members with `--overwrite-to %[2]s`.",
				next.Cluster, last)
		})
	}
}

// shippable returns the last entry that this node may ship, or 0. It first makes sure that the line lists the epoch of
// that entry, and has not been continued by another branch.
func (o *opener) shippable(ctx context.Context, s raftnode.Status) (uint64, error) {
	own := o.cfg.Group.Timeline()
	epoch := own.Current()
	if epoch.Term == 0 || epoch.Term == o.listed && s.Leader != 0 {
		return own.End(), nil
	}
	if err := o.readTimeline(ctx); err != nil || o.refuseFork(own) {
		return 0, err
	}
	if o.archived.Current().First < epoch.First {
		if own.End() < o.archived.Durable { // the list was lost, and this node's may be too old to replace it
			return 0, nil
		}
		if err := o.writer.RecordEpochs(ctx, own); err != nil {
			return 0, err
		}
	}
	o.listed = epoch.Term
	return own.End(), nil
}
