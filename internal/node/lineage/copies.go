package lineage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/recovery"
	"redoubt/internal/shard"
)

// Archive is one shard's archive, described in the terms of a recovery plan.
type Archive struct {
	Shard uint32
	Store objectstore.Store
	Lines archive.Outlines
	// Heads are the timelines whose writes nobody has given up.
	Heads []history.Copy
}

// Has reports whether a cluster has a timeline in the archive.
func (a Archive) Has(cluster uint64) bool {
	return slices.Contains(a.Lines.Clusters(), archive.ClusterID(cluster))
}

// ReadArchives returns the archives of all shards that have a timeline.
func ReadArchives(ctx context.Context, location objectstore.Store) (all []Archive, _ error) {
	parts, err := NewWatch(Config{Location: location}).readParts(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range parts {
		a := Archive{Shard: uint32(p.shard), Store: p.store, Lines: p.lines}
		a.Heads, err = DescribeLines(ctx, objectstore.Timed(p.store), p.lines.Heads())
		if err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	return all, nil
}

// DescribeLines returns a Copy for each timeline.
func DescribeLines(
	ctx context.Context, store objectstore.Store, lines archive.Outlines,
) (copies []history.Copy, _ error) {
	for _, line := range lines {
		t, err := archive.ReadTimeline(ctx, store, line.Cluster)
		if err != nil {
			return nil, err
		}
		if line.LastWrite.IsZero() { // any writes precede the log, and survive in the base snapshot
			t.LastWrite = history.Write{Index: cmp.Or(line.Listed, line.Base.Index+1) - 1}
		}
		t.Durable = max(t.Durable, line.Base.Index)
		copies = append(copies, history.Copy{
			Holder:       history.Holder{Addr: store.String()},
			Installation: line.Owner(),
			Cluster:      uint64(line.Cluster),
			Timeline:     t,
			Parent:       history.Ancestor{Cluster: uint64(line.Parent), Index: line.ParentIndex},
			Descent:      line.Descent,
		})
	}
	return copies, nil
}

// Point is a state that can be restored from an archive.
type Point struct {
	Source history.Source
	// Until is the time for which Source is the current state.
	Until time.Time
	Bytes int64 // of the newest base snapshot before it
}

// Point finds the state of a head's history at a time, or its last restorable state if the time is zero. It checks that
// the state can be downloaded and decrypted, and uses only the keys of cfg.
func (a Archive) Point(ctx context.Context, cfg Config, head archive.Outline, at time.Time) (p Point, _ error) {
	served := slices.DeleteFunc(a.Lines.Chain(head), archive.Outline.NeverServed)
	if len(served) == 0 {
		return p, fmt.Errorf("timeline %s has no base snapshot", head.Cluster)
	}
	w := Watch{cfg: cfg, own: part{store: a.Store}}
	w.cfg.RestoreTo = at
	if at.IsZero() {
		w.cfg.RestoreTo = served[0].Newest()
	}
	target, err := w.findTarget(ctx, served)
	if gap, ok := errors.AsType[*archive.LastGoodError](err); ok && at.IsZero() && !gap.Good.Time.IsZero() {
		w.cfg.RestoreTo = gap.Good.Time
		target, err = w.findTarget(ctx, served)
	}
	if err == nil {
		target, err = w.avoidDamage(ctx, target, at.IsZero())
	}
	if err != nil {
		return p, inTimes(err)
	}
	p.Until = w.cfg.RestoreTo
	p.Source = history.Source{
		Kind:    history.FromArchive,
		Cluster: uint64(target.Line),
		Index:   target.Before - 1,
		Time:    w.archived.Time,
	}
	p.Bytes, err = w.sample(ctx, target)
	return p, err
}

// checkedLogMax is the size up to which a plan reads all of the log that a restore would replay, instead of a sample.
const checkedLogMax = 256 << 20

// avoidDamage returns an error if the log up to a target is damaged, or with mayRetreat the last target before that.
func (w *Watch) avoidDamage(ctx context.Context, target recovery.Target, mayRetreat bool) (recovery.Target, error) {
	h, err := w.history(ctx, target.Line, target.Before-1)
	if err != nil {
		return target, err
	}
	err = recovery.CheckReplay(ctx, h, target.Before-1, checkedLogMax)
	if damaged, ok := errors.AsType[*archive.LastGoodError](err); ok && mayRetreat {
		good := damaged.Good
		w.cfg.RestoreTo = good.Time
		w.archived = recovery.LastArchived(ctx, h, good.Index, good.Time.UnixMilli())
		return recovery.Target{Line: target.Line, Before: good.Index + 1}, nil
	}
	return target, err
}

// inTimes rewords an error for an operator who selects restore points by time.
func inTimes(err error) error {
	if gap, ok := errors.AsType[*archive.LastGoodError](err); ok && !gap.Good.Time.IsZero() {
		return fmt.Errorf("%w. The last good time is %s", gap.Err, formatRestoreTime(gap.Good.Time))
	}
	return err
}

// Describe returns the Copy that a source in the archive stands for.
func (a Archive) Describe(ctx context.Context, s history.Source) (history.Copy, error) {
	i := slices.Index(a.Lines.Clusters(), archive.ClusterID(s.Cluster))
	if i < 0 {
		return history.Copy{}, fmt.Errorf("the archive has no timeline %s", archive.ClusterID(s.Cluster))
	}
	copies, err := DescribeLines(ctx, objectstore.Timed(a.Store), a.Lines[i:i+1])
	if err != nil {
		return history.Copy{}, err
	}
	return copies[0].UpTo(s.Index, history.Write{Index: s.Index, Time: s.Time}), nil
}

// RestoreStep restores the source of a step into the empty directory cfg.Recovery.Root. If the choice restores all
// shards together, it first agrees on the restore points.
func RestoreStep(ctx context.Context, cfg Config, all []Archive, c history.Choice, step history.Step) error {
	w := Watch{cfg: cfg}
	w.cfg.RestoreTo = time.UnixMilli(c.At)
	w.target = recovery.Target{Line: archive.ClusterID(step.Source.Cluster), Before: step.Source.Index + 1}
	for _, a := range all {
		p := part{shard: shard.ID(a.Shard), store: a.Store, lines: a.Lines, lost: true}
		if i := slices.IndexFunc(c.Steps, func(s history.Step) bool { return s.Shard == a.Shard }); i >= 0 {
			isOther := func(o archive.Outline) bool { return uint64(o.Cluster) != c.Steps[i].Source.Cluster }
			p.lines = slices.DeleteFunc(slices.Clone(a.Lines), isOther)
		}
		if a.Shard == step.Shard {
			w.own = p
		} else if c.At != 0 {
			w.others = append(w.others, p)
		}
	}
	if err := w.checkKeys(ctx, w.target.Line); err != nil {
		return err
	}
	_, err := w.restoreAgreed(ctx, cfg.Recovery)
	return err
}
