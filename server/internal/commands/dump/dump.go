// Package dump implements the commands that send keys elsewhere in the formats of Redis: SYNC with its relatives, and
// MIGRATE.
package dump

import (
	"crypto/tls"

	"go.uber.org/zap"

	"redoubt/internal/command"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/network"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/remote/source"
	"redoubt/server/internal/socket/output"
)

// Client is the caller as this family sees it.
type Client interface {
	commands.Client
	Output() *output.Writer
	// SyncOptions returns the options of the connection, which the handlers change in place.
	SyncOptions() *Options
	// ClientInfo returns the line of the client for ACL LOG.
	ClientInfo() string
	// Kill ends the connection at once.
	Kill()
}

// Family has the parts of the server that the handlers use.
type Family struct {
	Table      *command.Table
	Denials    *access.Log
	Shards     link.Cluster
	Source     *source.Source
	Network    network.Network
	MigrateTLS *tls.Config // for the targets of MIGRATE; nil disables TLS
	Log        *zap.Logger
}

// Register adds the commands of the family.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	r.Add("REPLCONF", replConf, commands.Plain)
	r.Add("SYNC", f.fullSync, commands.Slow)
	r.Add("PSYNC", partialSync, commands.Plain)
	r.Add("MIGRATE", f.migrate, commands.Slow|commands.Routed)
}
