package node

import (
	"context"
	"fmt"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/logins"
	"redoubt/internal/node/recovery"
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

// checkSource implements inquiry.Responder.CheckSource.
func (c Config) checkSource(ctx context.Context, shardID uint32, source history.Source) (err error) {
	if c.ReadRestoreKeys != nil {
		if c.RestoreIdentities, err = c.ReadRestoreKeys(); err != nil {
			return err
		}
	}
	sources, err := c.sources()
	if err != nil {
		return err
	}
	return sources.Check(ctx, shardID, source)
}

// sources returns the node's access to its archive and to backups.
func (c Config) sources() (s recovery.Sources, _ error) {
	a, err := c.archiveConfig()
	if err != nil {
		return s, err
	}
	if a.Store != nil {
		s.Archive = c.env().Mount(a.Store)
	}
	s.S3 = objectstore.S3Options{Endpoint: c.S3Endpoint, Region: c.S3Region}
	s.Keys.Encrypts = a.Recipients.Encrypts()
	if s.Keys.Identities, err = archive.ParseIdentities(c.RestoreIdentities); err != nil {
		return s, fmt.Errorf("read Config.RestoreIdentities: %w", err)
	}
	return s, nil
}
