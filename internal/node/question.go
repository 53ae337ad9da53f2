package node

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
	"redoubt/internal/node/logins"
	"redoubt/internal/shard"
	"redoubt/internal/system/await"
)

// responder returns what responds to the questions of a recovery plan, or of a node that builds a cluster.
func (n *Node) responder() inquiry.Responder {
	return inquiry.Responder{CheckSource: n.cfg.checkSource, Logins: n.copiedLogins, Changes: n.loginChanges}
}

// copiedLogins returns the logins that this node's shard has copied from the home shard, which may be lost, or nil.
func (n *Node) copiedLogins() *logins.Set {
	n.answerMu.RLock()
	defer n.answerMu.RUnlock()
	if !await.IsClosed(n.Opened()) || n.isLogClosed {
		return nil
	}
	if v := n.Shards().View(); v == nil || v.Self == shard.Home {
		return nil
	}
	set, _ := logins.Of(n.state) // the view was decoded from the same record
	return set
}

// loginChanges implements inquiry.Responder.Changes.
func (n *Node) loginChanges(after uint64) (_ logins.Changes, first uint64) {
	n.answerMu.RLock()
	defer n.answerMu.RUnlock()
	if !await.IsClosed(n.Opened()) || n.isLogClosed {
		return nil, 0
	}
	changes, err := logins.InLog(n.table, n.log, after)
	if err == nil {
		first, _ = n.log.FirstIndex() // it is in memory
	}
	return changes, first
}

// checkSource returns an error unless this process can open and decrypt a backup, or a restore point in its archive.
func (c Config) checkSource(ctx context.Context, shardID uint32, source history.Source) (err error) {
	if c.ReadRestoreKeys != nil {
		if c.RestoreIdentities, err = c.ReadRestoreKeys(); err != nil {
			return err
		}
	}
	if source.Kind == history.FromBackup {
		_, err := c.describeBackup(ctx, source)
		if errors.Is(err, backup.ErrEncrypted) {
			return inquiry.ErrNoKey
		}
		return err
	}
	settings, err := c.archiveConfig()
	if err != nil {
		return err
	}
	if settings.Store == nil {
		return errors.New("it has no Config.Archive")
	}
	archives, err := lineage.ReadArchives(ctx, c.env().Mount(settings.Store))
	if err != nil {
		return err
	}
	i := slices.IndexFunc(archives, func(a lineage.Archive) bool { return a.Shard == shardID && a.Has(source.Cluster) })
	if i < 0 {
		return fmt.Errorf("its archive %s has no timeline %v", c.Archive, archive.ClusterID(source.Cluster))
	}
	h, err := c.openTimeline(ctx, archives[i], source.Cluster, source.Index)
	if err == nil {
		_, err = h.Sample(ctx, source.Index)
	}
	if errors.Is(err, archive.ErrIdentity) {
		return inquiry.ErrNoKey
	}
	return err
}

// openTimeline lists as much of a timeline as the states from an index on need.
func (c *Config) openTimeline(ctx context.Context, a lineage.Archive, cluster, from uint64) (*archive.History, error) {
	keys, err := archive.ParseIdentities(c.RestoreIdentities)
	if err != nil {
		return nil, err
	}
	reader, err := archive.OpenReader(ctx, a.Store, keys)
	if err != nil {
		return nil, err
	}
	return reader.HistoryFor(ctx, archive.ClusterID(cluster), from)
}

// describeBackup returns the copy that a source stands for, or an error if another backup is at its location.
func (c *Config) describeBackup(ctx context.Context, source history.Source) (keep history.Copy, err error) {
	err = c.readBackup(ctx, source.Location, func(from *backup.Reader) (err error) {
		keep, _, err = backup.Describe(from)
		return err
	})
	if err == nil && (keep.Cluster != source.Cluster || keep.Durable != source.Index) {
		err = fmt.Errorf("%s is another backup than in the plan", source.Location)
	}
	return keep, err
}

func (c *Config) readBackup(ctx context.Context, location string, read func(*backup.Reader) error) error {
	keys, err := archive.ParseIdentities(c.RestoreIdentities)
	if err != nil {
		return err
	}
	return backup.ReadAt(ctx, location, objectstore.S3Options{Endpoint: c.S3Endpoint, Region: c.S3Region}, keys, read)
}
