package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/lineage"
	"redoubt/internal/node/offline"
	"redoubt/internal/shard"
	"redoubt/internal/shard/restorepoint"
)

// restoreArchive restores the source of the step into the empty directory opts.Root. If the choice restores all shards
// together, it first agrees on the restore points.
func (r *Recoverer) restoreArchive(ctx context.Context, opts offline.Options) error {
	own := r.ownArchive()
	target := offline.Target{Line: archive.ClusterID(r.Step.Source.Cluster), Before: r.Step.Source.Index + 1}
	if err := own.CheckKeys(ctx, r.Sources.Keys, target.Line); err != nil {
		return err
	}
	reader, err := archive.OpenReader(ctx, own.Store, r.Sources.Keys.Identities)
	if err != nil {
		return err
	}
	opts.Now = func() time.Time { return time.UnixMilli(r.Choice.At) } // a future time selects the newest state
	if r.Choice.At != 0 && len(r.archives) > 1 && r.involvesOtherShards() {
		target, err = r.agreedTarget(ctx, opts, target)
	}
	if err == nil {
		_, err = offline.RestoreArchive(ctx, opts, reader, target, nil)
	}
	return err
}

// involvesOtherShards reports whether other shards are restored too, or have a history after the chosen time. Any other
// archive is that of a removed shard, and ends with an outdated map.
func (r *Recoverer) involvesOtherShards() bool {
	// Every timeline counts, since a shard that has been restored first may not serve yet.
	isLater := func(line archive.Outline) bool { return line.Newest().UnixMilli() > r.Choice.At }
	outlastsChoice := func(a lineage.Archive) bool {
		return a.Shard != r.Step.Shard && slices.ContainsFunc(a.Lines, isLater)
	}
	return len(r.Choice.Steps) > 1 || slices.ContainsFunc(r.archives, outlastsChoice)
}

// agreedTarget adjusts the target so that all restored shards agree on the outcome of every slot move. Each shard
// computes the same restore points, regardless of the order in which they are restored.
func (r *Recoverer) agreedTarget(
	ctx context.Context, opts offline.Options, target offline.Target,
) (none offline.Target, _ error) {
	c := r.Choice
	id := shard.ID(r.Step.Shard)
	readers := map[shard.ID]*archive.Reader{}
	for _, a := range r.archives {
		reader, err := archive.OpenReader(ctx, a.Store, r.Sources.Keys.Identities)
		if err != nil {
			return none, err
		}
		i := slices.IndexFunc(c.Steps, func(s history.Step) bool { return s.Shard == a.Shard })
		lines := slices.DeleteFunc(slices.Clone(a.Lines), func(line archive.Outline) bool {
			isResult := !line.RestoredTo.IsZero() && line.RestoredTo.UnixMilli() == c.At
			return isResult || i >= 0 && uint64(line.Cluster) != c.Steps[i].Source.Cluster
		})
		readers[shard.ID(a.Shard)] = reader.Only(lines.Clusters())
	}
	cuts, _, err := offline.FindRestorePointsIn(ctx, opts, opts.Root, readers, time.UnixMilli(c.At))
	own, isPart := cuts[id]
	switch {
	case errors.Is(err, restorepoint.ErrNoSharding) && id == shard.Home:
		return target, nil
	case err != nil:
		return none, fmt.Errorf("find states of all shards that agree: %w", err)
	case !isPart:
		return none, fmt.Errorf("the cluster had no shard %d at that time", id)
	case own.Last < own.Start:
		return none, fmt.Errorf("the archive of another shard lacks slots that this shard gave away, so %d log "+
			"entries have to be left out. To accept that, run `redoubt restore --shard %d` on one initial member",
			own.Start-own.Last, id)
	}
	return offline.Target{Line: own.Line, Before: own.Last + 1}, nil
}
