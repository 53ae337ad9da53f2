package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt"
	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
)

// comparisonTimeout bounds the wait for an archive, which may have been lost together with the majority.
const comparisonTimeout = 20 * time.Second

// compareWithArchive returns advice on whether the survivor's log or the archive holds more of the cluster's history.
func compareWithArchive(cfg redoubt.Config, survivor *redoubt.Survivor) string {
	if cfg.Archive == "" {
		return "If the cluster has an archive, pass --archive: the archive may have writes that this log lacks."
	}
	ctx, cancel := context.WithTimeout(context.Background(), comparisonTimeout)
	defer cancel()
	line := archive.ClusterID(survivor.ClusterID)
	store, ranges, err := findTimeline(ctx, cfg, line)
	if err != nil {
		return fmt.Sprintf("The archive could not be read, and may have writes that this log lacks: %v", err)
	}
	if len(ranges) == 0 {
		return fmt.Sprintf("The archive %s has no restorable state of this cluster.", cfg.Archive)
	}
	restore := fmt.Sprintf("  redoubt restore --from %s --line %s --data-dir EMPTY-DIRECTORY", store, line)
	switch end := ranges[len(ranges)-1].To; {
	case end.Index > survivor.Last.Index:
		return fmt.Sprintf(
			"THE ARCHIVE IS LONGER: it ends at %s, and this log at index %d. Restore the archive instead:\n%s",
			end, survivor.Last.Index, restore)
	case end.Index > survivor.Committed:
		return fmt.Sprintf("This log is at least as long as the archive, which ends at %s. But if the cluster had a "+
			"leader after term %d,\nthat leader may have replaced the entries after index %d. In that case, "+
			"restore the archive instead:\n%s",
			end, survivor.Last.Term, survivor.Committed, restore)
	default:
		return fmt.Sprintf("This log is at least as long as the archive, which ends at %s.", end)
	}
}

// findTimeline returns a cluster's restorable history and the part of the archive that holds it. The cluster may be any
// shard.
func findTimeline(
	ctx context.Context, cfg redoubt.Config, line archive.ClusterID,
) (objectstore.Store, []archive.Range, error) {
	location, err := objectstore.Open(cfg.Archive, objectstore.S3Options{
		Endpoint: cfg.S3Endpoint,
		Region:   cfg.S3Region,
	})
	if err != nil {
		return nil, nil, err
	}
	shards, err := archive.ListShards(ctx, location)
	if err != nil {
		return nil, nil, err
	}
	var faults error
	for _, shard := range append([]uint32{1}, shards...) {
		store := archive.ShardStore(location, shard)
		reader, err := archive.OpenReader(ctx, store, archive.Identities{})
		faults = errors.Join(faults, err)
		if err != nil || !slices.ContainsFunc(reader.Lines(), func(l archive.Line) bool { return l.Cluster == line }) {
			continue
		}
		history, err := reader.History(ctx, line)
		if err != nil {
			return nil, nil, err
		}
		return store, history.Ranges(), nil
	}
	return nil, nil, faults
}
