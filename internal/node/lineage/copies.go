package lineage

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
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
func ReadArchives(ctx context.Context, location objectstore.Store) ([]Archive, error) {
	all, err := outlineArchives(ctx, location)
	for i, a := range all {
		all[i].Heads, err = DescribeLines(ctx, objectstore.Timed(a.Store), a.Lines.Heads())
		if err != nil {
			return nil, err
		}
	}
	return all, err
}

// outlineArchives is ReadArchives without Archive.Heads. A cluster without shards counts as the home shard.
func outlineArchives(ctx context.Context, location objectstore.Store) (all []Archive, _ error) {
	if location == nil {
		return nil, nil
	}
	ids, err := archive.ListShards(ctx, objectstore.Timed(location))
	if err != nil {
		return nil, err
	}
	for _, id := range append(ids, uint32(shard.Home)) {
		a := Archive{Shard: id, Store: archive.ShardStore(location, id)}
		found, err := archive.HasLines(ctx, objectstore.Timed(a.Store))
		if found {
			a.Lines, err = ReadOutlines(ctx, objectstore.Timed(a.Store))
		}
		if err != nil {
			return nil, err
		}
		if len(a.Lines) > 0 {
			all = append(all, a)
		}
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
