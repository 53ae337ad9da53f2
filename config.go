package redoubt

import (
	"crypto/tls"
	"net"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/command"
	"redoubt/internal/node"
	"redoubt/internal/node/datadir"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/osenv"
	"redoubt/raftnode/transport"
	"redoubt/wire"
)

// Config configures a Node. The zero value of each field stands for the default that its comment names.
type Config struct {
	// ID is the id of the node in Cluster. Default: the id under which Cluster lists RaftAdvertise, or 1 without a
	// Cluster.
	ID uint64
	// DataDir is the directory for all data. Default: redoubt-data in the working directory.
	DataDir string
	// Cluster maps the id of every node of a new cluster to its Raft address. If it is empty, the cluster starts with
	// this node alone. On later starts the node uses its stored membership, and Cluster only tells it where to look for
	// the members.
	Cluster map[uint64]string
	// Join has client addresses of the cluster. A node without data asks there before it founds a cluster, and joins
	// the cluster that it finds. A node that Cluster does not list never founds one. Default: none.
	Join []string
	// SelfHeal lets a node whose data directory is lost or damaged take its place in the cluster again, once a healthy
	// majority of the other members admits it. Such a node founds a cluster only after all founders have met, so Open
	// waits for them. Default: the node returns only after RAFT REPLACE.
	SelfHeal bool
	// Installation tells this cluster from others with the same Cluster or the same Archive. All founders need the same
	// name. Default: no name.
	Installation string
	// RaftListen is the address that the other nodes connect to. Default: this node's address in Cluster, or
	// 127.0.0.1:16379.
	RaftListen string
	// RaftListener is used in place of RaftListen by a program that opens the port itself. The node closes it,
	// also when Open fails.
	RaftListener net.Listener
	// RaftAdvertise is the address that is advertised to the other nodes. Default: this node's address in Cluster, or
	// RaftListen.
	RaftAdvertise string
	// ClientAdvertise is the address of this node that all nodes advertise to Redis clients, normally that of the
	// server's listener. Default: ClientTLSAdvertise. Empty: clients are never sent to this node.
	ClientAdvertise string
	// ClientTLSAdvertise is the address that is advertised to clients that use TLS. Default: none.
	ClientTLSAdvertise string
	// ClientListen and ClientTLSListen are the addresses on which the program serves the clients of this node. A node
	// that heals connects to their ports, on the host of this node's Raft address. Default: it uses the advertised
	// addresses.
	ClientListen, ClientTLSListen string
	// SentinelAdvertise and SentinelTLSAdvertise are the plaintext and TLS addresses of this node that other nodes
	// advertise to Sentinel clients. They belong to listeners that were wrapped by server.Server.Sentinel. Default:
	// none.
	SentinelAdvertise, SentinelTLSAdvertise string

	// PeerTLS selects whether nodes use TLS among themselves. TLS requires PeerCerts. Default: TLSOff.
	PeerTLS PeerTLS
	// PeerCerts has the certificate of this node and the CA of all nodes: see wire.LoadCerts, and wire.Watch
	// for renewed files. A certificate of that CA makes its owner a node, so the CA must sign nothing else.
	PeerCerts *wire.Certs
	// Secrets has the cluster's secret, which nodes prove to each other and when they join: see
	// wire.LoadSecrets. Default: none.
	Secrets *wire.Secrets
	// SecretRollover lets the secret change in one step: the node also uses its former secret until all nodes have the
	// new one. It stores the secrets in DataDir. Default: false.
	SecretRollover bool
	// JoinTLS makes Join connect to the seeds by TLS. Default: without TLS.
	JoinTLS *tls.Config
	// JoinUser and JoinPassword are the credentials with which Join authenticates at the seeds. Defaults: the user
	// "default", and no password.
	JoinUser, JoinPassword string

	// Learner makes Join add the node as a learner, which receives all writes but never votes or leads, until RAFT
	// PROMOTE. It has no effect on a node that is a member already. Default: the node becomes a voter when it has
	// caught up.
	Learner bool
	// ReplicaReadOnly makes the node refuse writes with the error READONLY while it is a learner. Default: it forwards
	// them to the leader.
	ReplicaReadOnly bool
	// LeaderPriority says where the leader should be. Leadership moves to the voter with the highest priority among
	// those that are healthy and up to date. Default: 0, the lowest.
	LeaderPriority uint32
	// Machine names the machine on which the node runs, in its status and its metrics. Default: none.
	Machine string

	// Reads selects the read mode. Default: ReadsLease.
	Reads Reads
	// MaxStaleness bounds the age of what a local read returns. A read that would exceed the bound fails with
	// ErrTooOld. Default: 10 s. Negative: no bound.
	MaxStaleness time.Duration
	// RequestTimeout is how long a command waits for a leader. Default: 5 s.
	RequestTimeout time.Duration
	// HeartbeatInterval and ElectionTimeout are those of Raft. The timeout must be at least four intervals,
	// and each node randomizes it to between one and two times the configured value. Defaults: 100 ms and 600 ms.
	HeartbeatInterval, ElectionTimeout time.Duration
	// MaxClusterVersion keeps the cluster version from rising above this value while the node is a member, so that
	// every node can still return to a build of that version. It has no effect on a cluster whose version is already
	// higher. It does not hold back custom commands (see Command.Added). Default: the newest version that this build
	// supports.
	MaxClusterVersion uint32

	// CacheBytes bounds the cache of hot keys. Pebble's block cache gets as much again, and at least 32 MiB. Default: a
	// sixteenth of the memory that the process may use. MemoryBytes returns the sum of all buffers and caches.
	CacheBytes int64
	// SnapshotLogBytes is the growth of the log after which the node makes a snapshot and truncates the log.
	// Each node lowers the threshold by up to a quarter, so that the nodes do not all take snapshots at once. Default:
	// 64 MiB, and up to 256 MiB within a second of the last snapshot.
	SnapshotLogBytes int64
	// MinFreeDisk is the space to keep free on the file system of DataDir. Below it, writes that add data are
	// refused. Default: 256 MiB. Negative: none.
	MinFreeDisk int64
	// DiskUsage measures the free space. Default: it asks the operating system.
	DiskUsage DiskUsage
	// MaxMemory, MaxMemoryPolicy and MaxMemorySamples are Redis's limit of the data set. They are cluster-wide
	// settings. The cluster adopts them if it has never had a limit and all nodes were opened with the same values.
	// Afterwards only CONFIG SET changes them. Defaults: 0 (no limit), noeviction and 5.
	MaxMemory        int64
	MaxMemoryPolicy  string
	MaxMemorySamples int64
	// LFULogFactor and LFUDecayTime are Redis's lfu-log-factor and lfu-decay-time (minutes), for the LFU policies. They
	// are cluster-wide, like MaxMemory. Defaults: 10 and 1. A negative value selects 0.
	LFULogFactor, LFUDecayTime int64
	// AppendFsync says when the nodes sync their logs: always, before a write is acknowledged, or everysec. It is
	// cluster-wide, like MaxMemory. Default: always.
	AppendFsync string
	// RestoreAs names a restored cluster, for Restore. Two clusters that are restored from one backup with the same
	// Cluster refuse each other's nodes only if their names differ.
	RestoreAs string
	// RestoreKeepTTL lets the keys of a restore keep the time to live that they had left at the restored moment,
	// counted from the end of the restore. It needs an empty Cluster. Default: keys whose time has passed since that
	// moment are gone.
	RestoreKeepTTL bool
	// AcceptLoss lets a single node start although its log has lost acknowledged writes, which are then permanently
	// gone. It does not override damage if the node has other members to recover from. With AppendFsync everysec, it
	// also lets a node that has lost power vote immediately, instead of after it has caught up.
	AcceptLoss bool

	// Archive is where the cluster continuously archives its log and base backups: s3://bucket/prefix, or a directory.
	// All nodes should name the same location. The keys for S3 come from the environment, as for the tools of AWS.
	// Default: none.
	Archive string
	// ArchiveKeep is for how long every moment stays restorable. Default: 7 days. Negative: forever.
	ArchiveKeep time.Duration
	// ArchiveMaxBytes limits the size of this cluster's line in the archive, which gives up its oldest moments to stay
	// below the limit. Default: no limit.
	ArchiveMaxBytes int64
	// ArchiveLogBytes is how much of the log the node keeps while it is not archived. Beyond that, the archive gets a
	// gap. Default: 1 GiB.
	ArchiveLogBytes int64
	// ArchiveRecipients are public keys of age, to which the archive is encrypted. Default: no encryption.
	ArchiveRecipients []string
	// ArchiveNewLine lets a restored cluster begin its own line of history in the archive of its parent. Without it,
	// such a cluster writes only to an empty location. It also lets any cluster begin again in a directory whose
	// archive is gone. It is needed once, on one node.
	ArchiveNewLine bool
	// RestoreTo lets founders that are all empty restore the last state of Archive at or before this moment. All
	// founders need the same moment. It has no effect on a node with data, and none after it was used once. Default:
	// founders that find their history in the archive do not start.
	RestoreTo time.Time
	// OverwriteTo is like RestoreTo, but acts on nodes with data too. Such a node waits until all members were
	// restarted with the same moment, and keeps its former content in the subdirectory set-aside. It refuses a moment
	// in the future. A moment that was restored or refused has no further effect. Any other overrides RestoreTo.
	OverwriteTo time.Time
	// RestoreOver makes RestoreTo the default of OverwriteTo. It is deprecated: if it stays set, any later RestoreTo
	// overwrites the data too.
	RestoreOver bool
	// RestoreWithout lets a restore give up writes from before its moment that a member has and Archive lacks. Each
	// value names one such loss, as the waiting nodes report it. Default: such a restore waits.
	RestoreWithout []string
	// RestoreIdentities are the private keys for a restore, if the archive is encrypted. Each is the content of a file
	// that age-keygen has written.
	RestoreIdentities []string
	// S3Endpoint is the URL of the S3-compatible storage, and S3Region the region of the bucket. Defaults: Amazon S3,
	// and the region that the service reports.
	S3Endpoint, S3Region string

	// Shards is for the program redoubt. A node that another program embeds cannot be a shard.
	Shards *link.Options
	// Starting is for the program redoubt, which answers clients while the node waits to start. It must not block.
	Starting func(command.Desk)
	// Internal is for the program redoubt, and no part of the API.
	Internal *osenv.Env

	// Commands are added to the built-in ones. All nodes must have the same commands, or they reject each other. The
	// exception is a command that a later version of the program adds (see Command.Added).
	Commands []Command
	// CommandSet identifies the implementation of Commands. Change it whenever the effect of a command changes. Nodes
	// with different values reject each other.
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
	TLSAuto    PeerTLS = "auto"    // as TLSAllow until all nodes use TLS, and then as TLSRequire
	TLSRequire PeerTLS = "require" // TLS only
)

// DiskUsage returns the free bytes of the file system that has a directory.
type DiskUsage func(dir string) (free uint64, err error)

// Reads is a read mode, which determines how a node makes sure that a read is current. All modes but ReadsLocal are
// linearizable.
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

// Founder reports whether the node founds the cluster that Cluster describes: Cluster is not empty, and either ID is
// set or Cluster lists RaftAdvertise. Any other node has to Join in order to become a member of that cluster.
func (c Config) Founder() bool { return c.resolve().Founder() }

// MemoryBytes returns how much memory the caches and buffers of a node take at most. That does not include the
// requests and replies of clients, and garbage that Go has yet to collect.
func (c Config) MemoryBytes() int64 { return c.resolve().MemoryBytes() }

// resolve returns the configuration of the inner node, whose fields have the same names. The two cannot be one type,
// because Commands and Hooks have types of this package, which imports the inner one.
func (c Config) resolve() node.Config {
	return node.Config{
		ID:                   c.ID,
		DataDir:              c.DataDir,
		Cluster:              c.Cluster,
		Join:                 c.Join,
		SelfHeal:             c.SelfHeal,
		Installation:         c.Installation,
		RaftListen:           c.RaftListen,
		RaftListener:         c.RaftListener,
		RaftAdvertise:        c.RaftAdvertise,
		ClientAdvertise:      c.ClientAdvertise,
		ClientTLSAdvertise:   c.ClientTLSAdvertise,
		ClientListen:         c.ClientListen,
		ClientTLSListen:      c.ClientTLSListen,
		SentinelAdvertise:    c.SentinelAdvertise,
		SentinelTLSAdvertise: c.SentinelTLSAdvertise,
		PeerTLS:              transport.TLSMode(c.PeerTLS),
		PeerCerts:            c.PeerCerts,
		Secrets:              c.Secrets,
		SecretRollover:       c.SecretRollover,
		JoinTLS:              c.JoinTLS,
		JoinUser:             c.JoinUser,
		JoinPassword:         c.JoinPassword,
		Learner:              c.Learner,
		ReplicaReadOnly:      c.ReplicaReadOnly,
		LeaderPriority:       c.LeaderPriority,
		Machine:              c.Machine,
		Reads:                node.Reads(c.Reads),
		MaxStaleness:         c.MaxStaleness,
		RequestTimeout:       c.RequestTimeout,
		HeartbeatInterval:    c.HeartbeatInterval,
		ElectionTimeout:      c.ElectionTimeout,
		MaxClusterVersion:    c.MaxClusterVersion,
		CacheBytes:           c.CacheBytes,
		SnapshotLogBytes:     c.SnapshotLogBytes,
		MinFreeDisk:          c.MinFreeDisk,
		DiskUsage:            c.DiskUsage,
		MaxMemory:            c.MaxMemory,
		MaxMemoryPolicy:      c.MaxMemoryPolicy,
		MaxMemorySamples:     c.MaxMemorySamples,
		LFULogFactor:         c.LFULogFactor,
		LFUDecayTime:         c.LFUDecayTime,
		AppendFsync:          c.AppendFsync,
		RestoreAs:            c.RestoreAs,
		RestoreKeepTTL:       c.RestoreKeepTTL,
		AcceptLoss:           c.AcceptLoss,
		Archive:              c.Archive,
		ArchiveKeep:          c.ArchiveKeep,
		ArchiveMaxBytes:      c.ArchiveMaxBytes,
		ArchiveLogBytes:      c.ArchiveLogBytes,
		ArchiveRecipients:    c.ArchiveRecipients,
		ArchiveNewLine:       c.ArchiveNewLine,
		RestoreTo:            c.RestoreTo,
		OverwriteTo:          c.OverwriteTo,
		RestoreWithout:       c.RestoreWithout,
		RestoreOver:          c.RestoreOver,
		RestoreIdentities:    c.RestoreIdentities,
		S3Endpoint:           c.S3Endpoint,
		S3Region:             c.S3Region,
		Shards:               c.Shards,
		Starting:             c.Starting,
		Commands:             specs(c.Commands),
		CommandSet:           c.CommandSet,
		Logger:               c.Logger,
		Env:                  c.Internal,
	}
}

// HasData reports whether a directory belongs to a node, so that Open finds its data there.
func HasData(dir string) bool { return datadir.HasData(dir) }

// NodeIn returns the id of the node that a directory belongs to, or 0 if it has yet to get one.
func NodeIn(dir string) uint64 { return datadir.NodeIn(dir) }

// ClientsPossible returns how many client connections the open-file limit of the process allows in addition to the
// files of a node, or 0 if the limit is unknown.
func ClientsPossible() int { return node.ClientsPossible() }

// ParseCluster reads the nodes of a cluster from text of the form 1=host:port,2=host:port.
func ParseCluster(s string) (map[uint64]string, error) { return datadir.ParseCluster(s) }

// FormatCluster is the inverse of ParseCluster. The nodes are sorted by id.
func FormatCluster(cluster map[uint64]string) string { return datadir.FormatCluster(cluster) }
