package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/backup"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/lineage"
)

// Sources is a node's access to its archive and to backups.
type Sources struct {
	Archive objectstore.Store // nil if the node has none
	S3      objectstore.S3Options
	Keys    lineage.Keys
}

// Check returns an error unless this process can open and decrypt a backup, or a restore point in its archive.
func (s Sources) Check(ctx context.Context, shardID uint32, source history.Source) (err error) {
	if source.Kind == history.FromBackup {
		_, err = s.describeBackup(ctx, source)
	} else {
		err = s.checkArchive(ctx, shardID, source)
	}
	if errors.Is(err, backup.ErrEncrypted) || errors.Is(err, archive.ErrIdentity) {
		return inquiry.ErrNoKey
	}
	return err
}

func (s Sources) checkArchive(ctx context.Context, shardID uint32, source history.Source) error {
	if s.Archive == nil {
		return errors.New("it has no Config.Archive")
	}
	archives, err := lineage.ReadArchives(ctx, s.Archive)
	if err != nil {
		return err
	}
	line := archive.ClusterID(source.Cluster)
	i := slices.IndexFunc(archives, func(a lineage.Archive) bool { return a.Shard == shardID && a.Has(source.Cluster) })
	if i < 0 {
		return fmt.Errorf("its archive %s has no timeline %v", s.Archive, line)
	}
	h, err := archives[i].History(ctx, s.Keys, line, source.Index)
	if err == nil {
		_, err = h.Sample(ctx, source.Index)
	}
	return err
}

// describeBackup returns the copy that a source stands for, or an error if another backup is at its location.
func (s Sources) describeBackup(ctx context.Context, source history.Source) (keep history.Copy, err error) {
	err = s.readBackup(ctx, source.Location, func(from *backup.Reader) (err error) {
		keep, _, err = backup.Describe(from)
		return err
	})
	if err == nil && (keep.Cluster != source.Cluster || keep.Durable != source.Index) {
		err = fmt.Errorf("%s is another backup than in the plan", source.Location)
	}
	return keep, err
}

func (s Sources) readBackup(ctx context.Context, location string, read func(*backup.Reader) error) error {
	return backup.ReadAt(ctx, location, s.S3, s.Keys.Identities, read)
}
