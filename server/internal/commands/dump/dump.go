// Package dump implements the commands that export data in Redis formats: SYNC, PSYNC, REPLCONF and MIGRATE.
package dump

import (
	"crypto/tls"

	"go.uber.org/zap"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/network"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/remote/replicas"
	"redoubt/server/internal/remote/source"
	"redoubt/server/internal/socket/output"
)

// Client is this family's view of the calling client.
type Client interface {
	commands.Client
	Output() *output.Writer
	Profile() *clientlist.Profile
	// SyncOptions returns the connection's options, which the handlers change in place.
	SyncOptions() *Options
	// ClientInfo returns the line of the client for ACL LOG.
	ClientInfo() string
	// BeginInterruptibleWait is BeginWait for a time that SLOWLOG does not count. unblock may be nil.
	BeginInterruptibleWait(unblock func(resp.Reply) bool) (end func())
	// Kill ends the connection at once.
	Kill()
}

// Engine is the part of the node that the handlers use.
type Engine interface {
	relay.Engine
	Members() []nodeinfo.Member
}

// Family holds the handlers' dependencies.
type Family struct {
	Engine     Engine
	NodeID     uint64
	Barrier    func(latest bool) error
	Replicas   *replicas.Feed
	Table      *command.Table
	Denials    *access.Log
	Shards     link.Cluster
	Source     *source.Source
	Network    network.Network
	MigrateTLS *tls.Config // for the targets of MIGRATE; nil disables TLS
	Log        *zap.Logger
}

// Register registers the family's commands.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	r.Add("REPLCONF", replConf, commands.Plain)
	r.Add("SYNC", f.fullSync, commands.Slow)
	r.Add("PSYNC", f.partialSync, commands.Slow|commands.AboutAllNodes)
	r.Add("MIGRATE", f.migrate, commands.Slow|commands.Routed)
}
