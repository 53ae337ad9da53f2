package cli

import (
	"context"
	"time"

	"redoubt/internal/operator/client"
	"redoubt/internal/operator/restore"
	"redoubt/internal/settings"
)

// restoreCmd makes the data directory of a new cluster's node from a backup or an archive.
type restoreCmd struct {
	From          string  `placeholder:"SOURCE" help:"Backup or archive: a file, a directory, s3://bucket/key, or - for standard input." required:""`
	At            *string `placeholder:"TIME" help:"Point in time to restore from an archive: 2026-12-24T18:00:00Z, \"2026-12-24 18:00\", 18:00:05 or \"10m ago\". Default: the latest state."`
	Before        *uint64 `placeholder:"INDEX" help:"Restore an archive to just before this log index, as printed by \"archive find\"."`
	lineFlag      `embed:""`
	Shard         *uint32  `placeholder:"N" help:"Restore this shard to a point that is consistent with the other shards' archives. --from must be the home shard's --archive."`
	AlsoFrom      []string `placeholder:"SOURCE" help:"With --shard: any --archive locations that differ from the home shard's."`
	identityFlags `embed:""`
	KeepTTL       bool   `name:"keep-ttl" help:"Give each key the TTL it had left at the restore point. Default: keys that have since expired are dropped."`
	As            string `placeholder:"NAME" help:"Name for the new cluster, identical on all its nodes. Set it if another cluster was restored from the same state with the same --cluster, so that the two reject each other's nodes."`
}

func (*restoreCmd) uses() []string {
	return storeSettings("id", "data-dir", "cluster", "raft-listen", "raft-advertise", "cache-bytes")
}

// Run is called by kong.
func (r *restoreCmd) Run(ctx context.Context, node *settings.Node) error {
	cfg, err := node.NodeConfig()
	if err != nil {
		return err
	}
	cfg.RestoreAs = r.As
	cfg.RestoreKeepTTL = r.KeepTTL
	return restore.Run(ctx, cfg, restore.Options{
		From:     r.source(node, r.From),
		At:       r.At,
		Before:   r.Before,
		Line:     r.Line,
		Shard:    r.Shard,
		AlsoFrom: r.AlsoFrom,
	})
}

// recoverCmd makes a new cluster of one node from the directory of a stopped node. It is the last resort.
type recoverCmd struct {
	LoseWhatWasNotCopied string   `placeholder:"CLUSTER-ID" help:"Skip the confirmation prompt by giving the id of the cluster to abandon."`
	OtherLogEnd          []string `placeholder:"TERM/INDEX" help:"Last log position of another surviving node, as printed by recover on that node. If it is more recent, nothing is changed."`
	Undo                 bool     `help:"Restore the directory to its state before the recovery. The node must not have been started since."`
	TrustState           bool     `help:"Use this node's state even though it is marked corrupt, because the nodes have diverged and no majority agrees."`
}

func (*recoverCmd) uses() []string {
	return storeSettings("id", "data-dir", "raft-listen", "raft-advertise", "archive")
}

// Run is called by kong.
func (r *recoverCmd) Run(node *settings.Node) error {
	cfg, err := node.NodeConfig()
	if err != nil {
		return err
	}
	if r.Undo {
		return restore.UndoRecovery(cfg)
	}
	return restore.Recover(cfg, restore.Recovery{
		ID:           node.Config.ID,
		Confirmed:    r.LoseWhatWasNotCopied,
		OtherLogEnds: r.OtherLogEnd,
		TrustState:   r.TrustState,
		Peers:        node.Target("", time.Second, client.Login{}),
	})
}

// skipCmd skips a log entry that no node can execute.
type skipCmd struct {
	Entry   uint64 `placeholder:"INDEX" help:"Log index to skip; use the same one on every node. Default: report the first failing entry and change nothing."`
	Untried bool   `help:"Do not execute the entry first to confirm that it fails. Use this for an entry that crashes the process."`
}

func (*skipCmd) uses() []string { return []string{"config", "data-dir"} }

// Run is called by kong.
func (c *skipCmd) Run(node *settings.Node) error {
	cfg, err := node.NodeConfig()
	if err != nil {
		return err
	}
	return restore.Skip(cfg, restore.SkipOptions{Entry: c.Entry, Untried: c.Untried})
}
