package cli

import (
	"context"

	"redoubt/internal/operator/advice"
	"redoubt/internal/operator/backup"
	"redoubt/internal/settings"
)

// backupCmd makes backups and checks them.
type backupCmd struct {
	Make   makeBackupCmd  `cmd:"" default:"withargs" help:"Write a backup of a running cluster. This is the default."`
	Verify checkBackupCmd `cmd:"" help:"Verify the integrity of a backup."`
}

// makeBackupCmd writes a backup of the state of one node, or of one node of each shard.
type makeBackupCmd struct {
	nodeAddr  `embed:""`
	Out       string   `placeholder:"FILE" help:"Output file, s3://bucket/key, or - for standard output. A sharded cluster writes one file per shard, with the suffix .shardN." required:""`
	OneShard  bool     `help:"Back up only the shard at --addr, without pausing slot moves."`
	Recipient []string `placeholder:"KEY" help:"Encrypt the backup to these comma-separated age public keys (age1...). Default: no encryption."`
}

func (*makeBackupCmd) uses() []string { return connectSettings(storeSettings()...) }

// Run is called by kong.
func (b *makeBackupCmd) Run(ctx context.Context, node *settings.Node) error {
	return advice.ToolError(backup.Make(ctx, backup.Options{
		Node:       b.target(node),
		Store:      node.Store(),
		Recipients: b.Recipient,
		Out:        b.Out,
		OneShard:   b.OneShard,
	}))
}

// checkBackupCmd checks a backup.
type checkBackupCmd struct {
	identityFlags `embed:""`
	From          string `arg:"" help:"File, - for standard input, or s3://bucket/key."`
}

func (*checkBackupCmd) uses() []string { return storeSettings() }

// Run is called by kong.
func (c *checkBackupCmd) Run(ctx context.Context, node *settings.Node) error {
	return backup.Verify(ctx, c.source(node, c.From))
}

// identityFlags name the private keys for encrypted backups and archives.
type identityFlags struct {
	Identity []string `placeholder:"FILE" help:"Private key files from age-keygen, for reading encrypted data."`
}

func (i identityFlags) source(node *settings.Node, name string) backup.Source {
	return backup.Source{
		Name:     name,
		Store:    node.Store(),
		KeyFiles: i.Identity,
	}
}

// storeSettings appends the settings needed to reach S3 to more.
func storeSettings(more ...string) []string {
	return append(more, "config", "s3-endpoint", "s3-region")
}
