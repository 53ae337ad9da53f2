package server

import (
	"cmp"
	"crypto/tls"
	"time"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/internal/redis/saving"
	"redoubt/internal/settings/dynamic"
	"redoubt/internal/system/osenv"
	"redoubt/internal/system/sizes"
	"redoubt/wire"
)

// Config configures a server. Zero values select the defaults.
type Config struct {
	Listen    string // host:port, for CONFIG GET and INFO; empty if there is only a TLS listener
	Advertise string // host:port that clients can connect to; Listen if empty, or TLS.Listen
	TLS       TLSConfig
	// Certificates are those that the node uses for clients and for other nodes. The server only reports when they
	// expire.
	Certificates []*wire.Certs

	MaxClients int // concurrent connections; 10000 if 0
	// ClientsPossible is the number of clients that the open-file limit allows: see redoubt.ClientsPossible. 0 means no
	// limit.
	ClientsPossible int
	// ProtoMaxBulkLen is the maximum argument size in bytes: 64 MiB by default, and at least 1 MiB. A whole request may
	// be 1 MiB larger.
	ProtoMaxBulkLen int64
	// MaxMemoryClients bounds the total memory for client connections, requests, replies and messages. When it is
	// exhausted, clients wait or the largest is disconnected. It defaults to a quarter of the machine's or container's
	// memory.
	MaxMemoryClients int64
	// MaxMemoryReplies is the part of MaxMemoryClients for replies that are queued while commands continue. Beyond it,
	// commands wait for their clients, and a client that reads nothing for a minute is disconnected. It defaults to a
	// quarter of MaxMemoryClients.
	MaxMemoryReplies int64

	ClusterFace bool // speak Redis Cluster; changed by CONFIG SET cluster-face
	// MasterFace makes ROLE and INFO always report this node as a master; changed by CONFIG SET master-face.
	MasterFace bool
	// NoSentinelFace answers clients of Redis Sentinel only on the listeners of Server.Sentinel; changed by CONFIG SET
	// sentinel-face.
	NoSentinelFace bool
	SentinelMaster string // name of the leader in SENTINEL commands, mymaster if empty

	// SplitKeys lets standalone clients run MGET, MSET, DEL, UNLINK, EXISTS and TOUCH across slots, without atomicity;
	// changed by CONFIG SET split-keys.
	SplitKeys bool
	// RequestTimeout is how long a call waits for another shard: 5 s if 0.
	RequestTimeout time.Duration

	// TrackingMaxLag is the staleness of this node at which clients must empty their caches (CLIENT
	// TRACKING): 1.2 s if 0. CONFIG SET tracking-max-lag changes it.
	TrackingMaxLag time.Duration

	// RequirePass is the password of the default user. It may be empty. A change applies once all nodes have it.
	RequirePass string
	// ResetPassword enables the default user at startup, and replaces its passwords with RequirePass.
	ResetPassword bool
	// UnixSocket and UnixSocketPerm are only reported by CONFIG GET. The application opens the socket.
	UnixSocket, UnixSocketPerm string
	// ACLFile is the file for ACL LOAD and ACL SAVE. It also provides the initial users, and may be empty. Edited
	// lines apply once all nodes were started with them.
	ACLFile string
	// ACLFileMissing makes ACLFile mandatory for a cluster without users. If the file does not exist, nobody can log in
	// to such a cluster, and the function is called once the leader has confirmed that there are no users. If nil, the
	// file is optional.
	ACLFileMissing func()
	// Unprotected accepts remote connections even if the default user has no password.
	Unprotected bool

	// MasterUser and MasterAuth are the credentials for a server that the cluster follows; changed by CONFIG SET.
	MasterUser, MasterAuth string

	// Parameters holds initial values for CONFIG SET parameters, by name: see CheckParameter. A cluster-wide value
	// applies if it is new or changed, once all nodes were started with it.
	Parameters map[string]string
	File       string // the settings file that CONFIG REWRITE changes; may be empty

	LogLevel zap.AtomicLevel // changed by CONFIG SET loglevel
	Logger   *zap.Logger
	DataDir  string
	Version  string // of Redoubt

	// Handlers implements the application's node-local commands (redoubt.AtNode), by command name. Handlers run on the
	// node that serves the client, and may block.
	Handlers map[string]func(c *Client, args [][]byte) redoubt.Reply

	// Shutdown is called by SHUTDOWN, in a goroutine of its own. It should stop the process.
	Shutdown func()

	// The remaining fields are reserved for the redoubt binary.

	// Env is the operating system that the server runs on. The default is osenv.System.
	Env *osenv.Env
	// Sizes is zero except in tests.
	Sizes sizes.Overrides

	// BeforeRestrict is set if anybody may use the Raft port once it is open. It is called before clients are
	// restricted, which an error prevents. If they were restricted before this run, Stop gets that error.
	BeforeRestrict func() error
	Stop           func(error)
	// PlaintextRefusal, if set, is why peer-tls must remain require.
	PlaintextRefusal error

	// These fields are set if the process runs as redis-server. Saver writes Redis's files. Users has the
	// configured users in the syntax of an ACL file, and ReloadUsers reads them again.
	Saver       *saving.Saver
	Users       string
	ReloadUsers func() (string, error)
}

const sentinelMasterDefault = "mymaster"

func (cfg *Config) env() *osenv.Env { return cmp.Or(cfg.Env, osenv.System) }

// withDefaults replaces zero values by the defaults.
func (cfg Config) withDefaults() Config {
	cfg.MaxClients = cmp.Or(cfg.MaxClients, int(dynamic.MaxClients.Default))
	cfg.ProtoMaxBulkLen = max(cmp.Or(cfg.ProtoMaxBulkLen, dynamic.ProtoMaxBulkLen.Default), BulkMaxMin)
	cfg.TLS.Advertise = cmp.Or(cfg.TLS.Advertise, cfg.TLS.Listen)
	cfg.Advertise = cmp.Or(cfg.Advertise, cfg.Listen, cfg.TLS.Advertise)
	cfg.SentinelMaster = cmp.Or(cfg.SentinelMaster, sentinelMasterDefault)
	cfg.RequestTimeout = cmp.Or(cfg.RequestTimeout, 5*time.Second)
	cfg.Logger = cmp.Or(cfg.Logger, zap.NewNop())
	cfg.LogLevel = cmp.Or(cfg.LogLevel, zap.NewAtomicLevel())
	return cfg
}

// TLSConfig describes the listener for TLS, for CONFIG GET and for the addresses that clients get. The zero
// value means that there is no such listener.
type TLSConfig struct {
	Listen    string // host:port
	Advertise string // host:port that clients with TLS get; Listen if empty
	Files     wire.Files
	Auth      wire.ClientAuth
	// Migrate is the configuration with which MIGRATE connects to its targets; nil disables TLS.
	Migrate *tls.Config
	// Replication makes the node connect by TLS to a server that the cluster follows; changed by CONFIG SET
	// tls-replication. Source is the configuration for that connection. If it is nil, the server needs a certificate
	// for its name that the system trusts.
	Replication bool
	Source      *tls.Config
}
