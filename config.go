package redoubt

import (
	"crypto/tls"
	"net"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/node"
	"redoubt/raftnode/transport"
	"redoubt/wire"
)

// Config configures a Node. The zero value of each field stands for the default that its comment names.
type Config struct {
	// ID is the number of the node in Cluster. Default: the number of RaftAdvertise there; 1 without a Cluster.
	ID uint64
	// DataDir is the directory for all data. Default: redoubt-data in the working directory.
	DataDir string
	// Cluster has the peer address of every node of a new cluster, by its number. Empty: the cluster begins
	// with this node alone. Later the node uses the members that it has stored, and Cluster only says where they
	// may be found.
	Cluster map[uint64]string
	// RaftListen is the address that the other nodes connect to. Default: this node's address in Cluster, or
	// 127.0.0.1:16379.
	RaftListen string
	// RaftListener is used in place of RaftListen by a program that opens the port itself. The node closes it,
	// also when Open fails.
	RaftListener net.Listener
	// RaftAdvertise is the address that the other nodes are told. Default: this node's address in Cluster, or
	// RaftListen.
	RaftAdvertise string
	// ClientAdvertise is the address that Redis clients are told, also by other nodes: that of the listener
	// for package server. Default: ClientTLSAdvertise. Empty: clients are never sent to this node.
	ClientAdvertise string
	// ClientTLSAdvertise is the address that clients with TLS are told. Default: none.
	ClientTLSAdvertise string
	// SentinelAdvertise and SentinelTLSAdvertise are the addresses of this node that clients of Redis Sentinel are told by
	// other nodes, without and with TLS: those of listeners made by server.Server.Sentinel. Default: none.
	SentinelAdvertise, SentinelTLSAdvertise string

	// PeerTLS says whether nodes use TLS among themselves. It needs PeerCerts then. Default: TLSOff.
	PeerTLS PeerTLS
	// PeerCerts has the certificate of this node and the CA of all nodes: see wire.LoadCerts, and wire.Watch
	// for renewed files. A certificate of that CA makes its owner a node, so the CA must sign nothing else.
	PeerCerts *wire.Certs
	// Secrets has the cluster's secret, which nodes prove to each other and when they join: see
	// wire.LoadSecrets. Default: none.
	Secrets *wire.Secrets
	// JoinTLS makes Join connect to the seeds by TLS. Default: without TLS.
	JoinTLS *tls.Config
	// JoinUser and JoinPassword log Join in at the seeds. Defaults: the user default, without a password.
	JoinUser, JoinPassword string

	// Reads says what a read waits for. Default: ReadsLease.
	Reads Reads
	// MaxStaleness bounds the age of what a local read returns. A read that can't keep to it fails with
	// ErrTooOld. Default: 10 s. Negative: no bound.
	MaxStaleness time.Duration
	// RequestTimeout is how long a command waits for a leader. Default: 5 s.
	RequestTimeout time.Duration
	// HeartbeatInterval and ElectionTimeout are those of Raft. The timeout must be at least four intervals,
	// and each node adds a random part of up to as much again. Defaults: 100 ms and 600 ms.
	HeartbeatInterval, ElectionTimeout time.Duration

	// CacheBytes bounds the cache of hot keys. Pebble's block cache gets as much again, and at least 64 MiB.
	// Default: a sixteenth of the memory that the process may use. MemoryBytes returns the sum of all buffers
	// and caches.
	CacheBytes int64
	// SnapshotLogBytes is the growth of the log after which the node makes a snapshot and truncates the log.
	// Each node does so up to a fourth earlier, so that not all do it at once. Default: 64 MiB, and up to 256 MiB
	// within a second of the last snapshot.
	SnapshotLogBytes int64
	// MinFreeDisk is the space to keep free on the file system of DataDir. Below it, writes that add data are
	// refused. Default: 256 MiB. Negative: none.
	MinFreeDisk int64
	// DiskUsage measures the free space. Default: it asks the operating system.
	DiskUsage DiskUsage
	// MaxMemory, MaxMemoryPolicy and MaxMemorySamples are Redis's limit of the data set. The leader gives them
	// to a cluster that has no limit yet; after that only CONFIG SET changes it. Defaults: 0 (no limit),
	// noeviction and 5.
	MaxMemory        int64
	MaxMemoryPolicy  string
	MaxMemorySamples int64
	// LFULogFactor and LFUDecayTime are Redis's lfu-log-factor and lfu-decay-time (minutes), for the policies with lfu.
	// The leader gives them to a cluster like MaxMemory. Defaults: 10 and 1. Negative: 0.
	LFULogFactor, LFUDecayTime int64
	// AppendFsync says when the nodes sync their logs: always, before a write is acknowledged, or everysec. The leader gives
	// it to a cluster like MaxMemory. Default: always.
	AppendFsync string
	// RestoreAs names a restored cluster, for Restore. Two clusters that are restored from one backup with the same
	// Cluster refuse each other's nodes only if their names differ.
	RestoreAs string
	// AcceptLoss lets a node that is alone start although its log has lost acknowledged writes. They are then
	// gone for good. Such a node is refused otherwise, and always if it has other members to recover from. One
	// that has lost power with AppendFsync everysec votes at once with it, and not when it has caught up.
	AcceptLoss bool

	// Commands are added to the built-in ones. All nodes need the same: nodes with different commands refuse
	// to work together, except for commands that are newer than the program of the other node (Command.Added).
	Commands []Command
	// CommandSet names the behaviour of Commands. Change it whenever a command writes something else than
	// before: nodes with different names refuse to work together.
	CommandSet string
	// Hooks are called when the role of the node or the members of the cluster change.
	Hooks Hooks
	// Logger gets the log of the node. Default: none.
	Logger *zap.Logger
}

// PeerTLS says whether nodes use TLS among themselves. A running cluster can go from one mode to the next, in
// either direction, node by node.
type PeerTLS string

// The modes of PeerTLS.
const (
	TLSOff     PeerTLS = "off"     // no TLS
	TLSAllow   PeerTLS = "allow"   // TLS with the nodes that have it
	TLSRequire PeerTLS = "require" // TLS only
)

// DiskUsage returns the free bytes of the file system that has a directory.
type DiskUsage func(dir string) (free uint64, err error)

// Reads says what a read waits for. All modes but ReadsLocal are linearizable.
type Reads string

// The modes of reading.
const (
	// ReadsLease lets the leader answer at once while it holds a lease; the other nodes ask it. The lease
	// relies on clocks that run at the same speed, to within a tenth.
	ReadsLease Reads = "lease"
	// ReadsLinearizable makes the leader ask a majority for every batch of reads. It relies on no clock.
	ReadsLinearizable Reads = "linearizable"
	// ReadsLocal answers from the state of this node, which may be as old as Config.MaxStaleness.
	ReadsLocal Reads = "local"
)

// Check returns what is wrong with the configuration, as Open would. It opens nothing.
func (c Config) Check() error { return c.resolve().Check() }

// Founder says whether the node is one of Cluster. One that is not has to Join.
func (c Config) Founder() bool { return c.resolve().Founder() }

// MemoryBytes returns how much memory the caches and buffers of a node take at most. That does not include the
// requests and replies of clients, and garbage that Go has yet to collect.
func (c Config) MemoryBytes() int64 { return c.resolve().MemoryBytes() }

// resolve returns the configuration of the inner node, whose fields have the same names.
func (c Config) resolve() node.Config {
	return node.Config{ID: c.ID, DataDir: c.DataDir, Cluster: c.Cluster,
		RaftListen: c.RaftListen, RaftListener: c.RaftListener, RaftAdvertise: c.RaftAdvertise,
		ClientAdvertise: c.ClientAdvertise, ClientTLSAdvertise: c.ClientTLSAdvertise,
		SentinelAdvertise: c.SentinelAdvertise, SentinelTLSAdvertise: c.SentinelTLSAdvertise,
		PeerTLS: transport.TLSMode(c.PeerTLS), PeerCerts: c.PeerCerts, Secrets: c.Secrets,
		JoinTLS: c.JoinTLS, JoinUser: c.JoinUser, JoinPassword: c.JoinPassword,
		Reads: node.Reads(c.Reads), MaxStaleness: c.MaxStaleness, RequestTimeout: c.RequestTimeout,
		HeartbeatInterval: c.HeartbeatInterval, ElectionTimeout: c.ElectionTimeout,
		CacheBytes: c.CacheBytes, SnapshotLogBytes: c.SnapshotLogBytes, MinFreeDisk: c.MinFreeDisk, DiskUsage: c.DiskUsage,
		MaxMemory: c.MaxMemory, MaxMemoryPolicy: c.MaxMemoryPolicy, MaxMemorySamples: c.MaxMemorySamples,
		LFULogFactor: c.LFULogFactor, LFUDecayTime: c.LFUDecayTime,
		AppendFsync: c.AppendFsync, AcceptLoss: c.AcceptLoss, RestoreAs: c.RestoreAs, Commands: specs(c.Commands), CommandSet: c.CommandSet, Logger: c.Logger}
}

// HasData tells whether a directory belongs to a node, so that Open finds its data there.
func HasData(dir string) bool { return node.HasData(dir) }

// NodeIn returns the number of the node that a directory belongs to, or 0 if it has yet to get one.
func NodeIn(dir string) uint64 { return node.NodeIn(dir) }

// ClientsPossible returns how many clients a server can have beside a node, as far as the process may open files. 0:
// unknown.
func ClientsPossible() int { return node.ClientsPossible() }

// ParseCluster reads the nodes of a cluster from text of the form 1=host:port,2=host:port.
func ParseCluster(s string) (map[uint64]string, error) { return node.ParseCluster(s) }

// FormatCluster is the inverse of ParseCluster. The nodes are in the order of their numbers.
func FormatCluster(cluster map[uint64]string) string { return node.FormatCluster(cluster) }
