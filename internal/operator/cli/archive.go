package cli

import (
	"cmp"
	"context"
	"time"

	"redoubt"
	"redoubt/internal/archive"
	"redoubt/internal/operator/backup"
	"redoubt/internal/operator/moment"
	"redoubt/internal/settings"
)

// archiveCmd inspects and maintains a continuous archive.
type archiveCmd struct {
	List   listArchiveCmd   `cmd:"" help:"Show the time ranges that can be restored."`
	Verify verifyArchiveCmd `cmd:"" help:"Replay an archive and check it against the recorded state hashes. Exits 0 if all of it can be restored."`
	Find   findArchiveCmd   `cmd:"" help:"Find when a command ran or a key was written, and print the log index for restore --before."`
	Base   baseArchiveCmd   `cmd:"" help:"Take a base snapshot of a running cluster and wait until it is archived."`
	Prune  pruneArchiveCmd  `cmd:"" help:"Ask a running node to delete archived data that is no longer needed."`
}

// lineFlag selects a timeline.
type lineFlag struct {
	Line archive.ClusterID `placeholder:"CLUSTER-ID" help:"Timeline to use instead of the live one; see \"archive list\". The commands list and verify cover all by default."`
}

// archiveArg names the archive to inspect.
type archiveArg struct {
	lineFlag `embed:""`
	Location string `arg:"" optional:"" help:"Directory or s3://bucket/prefix. Default: --archive."`
}

func (*archiveArg) uses() []string { return storeSettings("archive") }

func (a archiveArg) archive(node *settings.Node, keys identityFlags) backup.Archive {
	return backup.Archive{Source: keys.source(node, cmp.Or(a.Location, node.Config.Archive)), Line: a.Line}
}

// listArchiveCmd shows the ranges of an archive.
type listArchiveCmd struct {
	archiveArg `embed:""`
}

// Run is called by kong.
func (l *listArchiveCmd) Run(ctx context.Context, node *settings.Node) error {
	return l.archive(node, identityFlags{}).List(ctx)
}

// verifyArchiveCmd replays an archive.
type verifyArchiveCmd struct {
	archiveArg    `embed:""`
	identityFlags `embed:""`
}

func (*verifyArchiveCmd) uses() []string { return storeSettings("archive", "cache-bytes") }

// Run is called by kong.
func (v *verifyArchiveCmd) Run(ctx context.Context, node *settings.Node) error {
	return v.archive(node, v.identityFlags).Verify(ctx, redoubt.Config{
		CacheBytes: node.Config.CacheBytes,
		Options:    node.Config.Options,
	})
}

// findArchiveCmd searches the log of an archive.
type findArchiveCmd struct {
	archiveArg    `embed:""`
	identityFlags `embed:""`
	Command       string  `placeholder:"NAME" help:"Match this command, and scripts that contain its name in quotes."`
	Key           *string `placeholder:"NAME" env:"-" help:"Match commands that name this key or replace whole databases. A double-quoted name may contain escapes, such as \"a\\x00b\"."`
	Since         string  `placeholder:"TIME" help:"Start the search at this time, in any format that restore --at accepts. Default: the whole archive."`
}

// Run is called by kong.
func (f *findArchiveCmd) Run(ctx context.Context, node *settings.Node) error {
	return f.archive(node, f.identityFlags).Find(ctx, redoubt.Config{Options: node.Config.Options}, backup.Query{
		Key:     f.Key,
		Command: f.Command,
		Since:   f.Since,
	})
}

// baseArchiveCmd asks a running cluster to take a base snapshot.
type baseArchiveCmd struct {
	nodeAddr `embed:""`
}

// Run is called by kong.
func (b *baseArchiveCmd) Run(node *settings.Node) error {
	return backup.MakeBase(b.target(node))
}

// pruneArchiveCmd asks a running node to prune its archive.
type pruneArchiveCmd struct {
	nodeAddr  `embed:""`
	OlderThan *moment.Retention `placeholder:"TIME" env:"-" help:"Drop restore points older than this, such as 36h or 2d. Default: the node's --archive-keep."`
}

// Run is called by kong.
func (p *pruneArchiveCmd) Run(node *settings.Node) error {
	return backup.Prune(p.target(node), (*time.Duration)(p.OlderThan))
}
