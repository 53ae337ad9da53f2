package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"redoubt/internal/operator/advice"
	"redoubt/internal/operator/client"
	"redoubt/internal/operator/moment"
	"redoubt/internal/operator/restore"
	"redoubt/internal/settings"
)

// restoreCmd makes the data directory of a new cluster's node from a backup, an archive or another directory.
type restoreCmd struct {
	From          string  `placeholder:"SOURCE" help:"Backup, archive or stopped node's data directory: a file, a directory, s3://bucket/key, or - for standard input." required:""`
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
	return storeSettings("id", "data-dir", "cluster", "raft-listen", "raft-advertise", "cache-bytes", "archive")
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
		Env:      node.Env,
		From:     r.source(node, r.From),
		At:       r.At,
		Before:   r.Before,
		Line:     r.Line,
		Shard:    r.Shard,
		AlsoFrom: r.AlsoFrom,
	})
}

// recoverCmd plans a recovery.
type recoverCmd struct {
	Plan       bool    `env:"-" help:"Show every copy of the data, what each choice gives up, and its token for --recovery. Changes nothing."`
	At         *string `env:"-" placeholder:"TIME" help:"Rewind to this time in the archive, such as 2026-12-24T18:00:00Z or \"10m ago\"." xor:"source"`
	From       *string `env:"-" placeholder:"BACKUP" help:"Restore this backup, a file or s3://bucket/key, on the node at --addr." xor:"source"`
	Addr       string  `help:"Client address of a node. Default: the locally configured node, or 127.0.0.1:6379."`
	loginFlags `embed:""`
}

var errNeedsPlan = errors.New(`nothing was changed: run "redoubt recover --plan", and restart the nodes with a ` +
	`token that it prints. To read a data directory, copy it with "redoubt restore --from DIR"`)

func (*recoverCmd) uses() []string {
	return connectSettings(storeSettings("id", "data-dir", "cluster", "raft-listen", "raft-advertise", "archive",
		"archive-recipient", "restore-identity", "installation")...)
}

// inquiryTimeout bounds the login at a node. One that has just lost its leader first waits for its request timeout.
const inquiryTimeout = 10 * time.Second

// Run is called by kong.
func (r *recoverCmd) Run(ctx context.Context, node *settings.Node) error {
	if !r.Plan {
		return errNeedsPlan
	}
	node.Config.Recovery = "" // a mistyped token must not prevent a new plan
	cfg, err := node.NodeConfig()
	if err != nil {
		return err
	}
	site := restore.Site{Env: node.Env, Config: cfg, IsRemote: r.Addr != ""}
	site.RaftAddr, site.StatesRaftAddr = node.RaftAddr(cfg)
	site.Nodes, err = node.Inquirer(node.Target(r.Addr, inquiryTimeout, client.Login(r.loginFlags)))
	if err != nil {
		return advice.ToolError(err)
	}
	return advice.ToolError(r.plan(ctx, node, site))
}

func (r *recoverCmd) plan(ctx context.Context, node *settings.Node, site restore.Site) (err error) {
	var o restore.PlanOptions
	if r.At != nil {
		if o.At, err = moment.Parse(*r.At, node.Env.Wall()); err != nil {
			return fmt.Errorf("--at: %w", err)
		}
	}
	if r.From != nil {
		o.From = *r.From
		if o.From == "" || o.From == "-" {
			return errors.New("--from needs a file or an S3 object, which a node can read too")
		}
	}
	if site.Config.RestoreIdentities, err = node.RestoreKeys(); err != nil {
		return err
	}
	return restore.Plan(ctx, site, o)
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
	return restore.Skip(node.Env, cfg, restore.SkipOptions{Entry: c.Entry, Untried: c.Untried})
}
