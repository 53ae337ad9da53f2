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
	"redoubt/raftnode/transport"
	"redoubt/wire"
)

// Config configures a Node. A field left at its zero value takes the default given in its comment.
type Config struct {
	// ID is this node's id in Cluster. Default: the id under which Cluster lists RaftAdvertise, or 1 if Cluster is
	// empty.
	ID uint64
	// DataDir is the directory for all data. Default: redoubt-data in the working directory.
	DataDir string
	// Cluster maps the id of each initial member to its Raft address. If it is empty, the node bootstraps a single-node
	// cluster. After the first startup the stored membership is authoritative, and Cluster only helps to locate the
	// members.
	Cluster map[uint64]string
	// Join lists client addresses of the cluster. A node without data tries them before it bootstraps, and joins the
	// cluster that it finds there. A node that is not listed in Cluster never bootstraps. Default: none.
	Join []string
	// SelfHeal lets a node whose data directory is lost or damaged rejoin the cluster once a healthy majority of the
	// other members admits it. A self-healing node bootstraps a cluster only after all initial members have met, so
	// Open waits for them. Default: the node can rejoin only after RAFT REPLACE.
	SelfHeal bool
	// Installation distinguishes this cluster from others with the same Cluster or Archive. All initial members must
	// use the same name. A directory that has run under another name counts as a copy, and waits for Recovery.
	// Default: no name.
	Installation string
	// RaftListen is the listen address for peer connections. Default: this node's address in Cluster, or
	// 127.0.0.1:16379.
	RaftListen string
	// RaftListener replaces RaftListen if the application opens the port itself. The node closes the listener, even if
	// Open fails.
	RaftListener net.Listener
	// RaftAdvertise is the address advertised to peers. Default: this node's address in Cluster, or RaftListen.
	RaftAdvertise string
	// ClientAdvertise is the address at which Redis clients are told to reach this node, normally the server's listen
	// address. Default: ClientTLSAdvertise. If both are empty, clients are never directed to this node.
	ClientAdvertise string
	// ClientTLSAdvertise is the address advertised to TLS clients. Default: none.
	ClientTLSAdvertise string
	// ClientListen and ClientTLSListen are the addresses on which the application serves this node's clients. A healing
	// peer connects to these ports on the host of this node's Raft address. Default: the peer uses the advertised
	// addresses.
	ClientListen, ClientTLSListen string
	// SentinelAdvertise and SentinelTLSAdvertise are the plaintext and TLS addresses of this node that other nodes
	// advertise to Sentinel clients. They belong to listeners that were wrapped by server.Server.Sentinel. Default:
	// none.
	SentinelAdvertise, SentinelTLSAdvertise string

	// PeerTLS selects the TLS mode for peer connections. TLS requires PeerCerts. Default: TLSOff.
	PeerTLS PeerTLS
	// PeerCerts holds this node's certificate and the cluster's CA. Load them with wire.LoadCerts, and use wire.Watch
	// to pick up renewals. Any certificate signed by the CA authenticates a peer, so the CA must sign nothing else.
	PeerCerts *wire.Certs
	// Secrets holds the cluster secret, which authenticates peers and joining nodes. See wire.LoadSecrets. Default:
	// none.
	Secrets *wire.Secrets
	// SecretRollover allows the secret to be rotated in one step: the node also keeps using its previous secret until
	// every node has the new one. The secrets are stored in DataDir. Default: false.
	SecretRollover bool
	// JoinTLS makes Join connect to the seeds over TLS. Default: plaintext.
	JoinTLS *tls.Config
	// JoinUser and JoinPassword are the credentials that Join presents to the seeds. Defaults: the user "default", and
	// no password.
	JoinUser, JoinPassword string

	// Learner makes Join add the node as a learner, which receives all writes but never votes or leads, until RAFT
	// PROMOTE. It has no effect on a node that is a member already. Default: the node becomes a voter when it has
	// caught up.
	Learner bool
	// ReplicaReadOnly makes a learner reject writes with READONLY. Default: it forwards them to the leader.
	ReplicaReadOnly bool
	// LeaderPriority controls leader placement. Leadership moves to the highest-priority voter that is healthy and up
	// to date. Default: 0, the lowest.
	LeaderPriority uint32
	// Machine is the machine name reported in the node's status and metrics. Default: none.
	Machine string

	// Reads selects the read mode. Default: ReadsLease.
	Reads Reads
	// MaxStaleness bounds the staleness of local reads. A read that would exceed it fails with ErrTooOld. A negative
	// value removes the bound. Default: 10 s.
	MaxStaleness time.Duration
	// RequestTimeout is how long a command waits for a leader. Default: 5 s.
	RequestTimeout time.Duration
	// HeartbeatInterval and ElectionTimeout set Raft's timing. The timeout must be at least four intervals, and each
	// node randomizes it to between one and two times the configured value. Defaults: 100 ms and 600 ms.
	HeartbeatInterval, ElectionTimeout time.Duration
	// MaxClusterVersion caps the cluster version while this node is a member, so that every node can still be rolled
	// back to a build of that version. It does not lower a version that is already higher, and does not hold back
	// custom commands (see Command.Added). It must be at least the version of the last release. Default: the newest
	// version that this build supports.
	MaxClusterVersion uint32

	// CacheBytes is the size of the hot-key cache. Pebble's block cache gets the same amount, but at least 32 MiB
	// unless memory is short. MemoryBytes returns the total for all buffers and caches. Default: 1/16 of the
	// memory available to the process.
	CacheBytes int64
	// SnapshotLogBytes is how much the log may grow before the node takes a snapshot and truncates it. Each node lowers
	// the threshold by up to a quarter to stagger snapshots across the cluster. Default: 64 MiB, or up to 256 MiB
	// within a second of the last snapshot; less with little disk or memory.
	SnapshotLogBytes int64
	// MinFreeDisk is the space to keep free on DataDir's file system. Below it, writes that add data are rejected. A
	// negative value reserves no space. Default: 256 MiB, and at most a quarter of the volume.
	MinFreeDisk int64
	// DiskUsage overrides how free space is measured. Default: the operating system is queried.
	DiskUsage DiskUsage
	// MaxMemory, MaxMemoryPolicy and MaxMemorySamples limit the size of the data set, as in Redis. They are
	// cluster-wide: a new or changed value applies once all nodes were opened with it. An unchanged or zero value does
	// not undo CONFIG SET. Defaults: 0 (no limit), noeviction and 5.
	MaxMemory        int64
	MaxMemoryPolicy  string
	MaxMemorySamples int64
	// LFULogFactor and LFUDecayTime are Redis's lfu-log-factor and lfu-decay-time (minutes), for the LFU policies. They
	// are cluster-wide, like MaxMemory. Defaults: 10 and 1. A negative value selects 0.
	LFULogFactor, LFUDecayTime int64
	// AppendFsync controls when nodes sync their logs: "always" (before a write is acknowledged) or "everysec". It is
	// cluster-wide, like MaxMemory. Default: always.
	AppendFsync string
	// RestoreAs names the cluster that Restore creates. Two clusters restored from one backup with the same Cluster
	// reject each other's nodes only if their names differ.
	RestoreAs string
	// RestoreKeepTTL gives each restored key the TTL it had left at the restore point, counted from the end of the
	// restore. Cluster must be empty. Default: keys keep their expiry times, so those that have since expired are gone.
	RestoreKeepTTL bool
	// AcceptLoss lets a single node start even though its log has lost acknowledged writes, which are then gone for
	// good. It does not override damage if the node can recover from other members. With AppendFsync everysec, it also
	// lets a node vote immediately after a power failure, without catching up first.
	AcceptLoss bool

	// Archive is where the cluster continuously archives its log and base snapshots: s3://bucket/prefix or a directory.
	// All nodes should use the same location. S3 credentials come from the environment, as with the AWS tools. Default:
	// none.
	Archive string
	// ArchiveKeep is the retention period for point-in-time restores. A negative value keeps everything. Default: 7
	// days.
	ArchiveKeep time.Duration
	// ArchiveMaxBytes limits the size of this cluster's timeline in the archive. The oldest history is pruned to stay
	// below it. Default: no limit.
	ArchiveMaxBytes int64
	// ArchiveLogBytes is how much unarchived log the node retains. A larger backlog leaves a gap in the archive.
	// Default: 1 GiB.
	ArchiveLogBytes int64
	// ArchiveRecipients are the age public keys to which the archive is encrypted. Default: no encryption.
	ArchiveRecipients []string
	// ArchiveNewLine lets a restored cluster start its own timeline in its parent's archive; otherwise it archives only
	// to an empty location. It also lets any cluster start over in a directory whose archive has disappeared. Setting
	// it once, on one node, is enough.
	ArchiveNewLine bool
	// Recovery is a token from `redoubt recover --plan`. The nodes that it names stay out of the cluster until the
	// chosen copy has replaced the others, so all must be opened concurrently. A token is ignored an hour after
	// its plan.
	Recovery string
	// RestoreIdentities are the private keys for restoring an encrypted archive or backup. Each is the content of an
	// age-keygen file.
	RestoreIdentities []string
	// S3Endpoint is the URL of the S3-compatible object store, and S3Region is the bucket's region. Defaults: Amazon
	// S3, and the region that the service reports.
	S3Endpoint, S3Region string

	// Shards is reserved for the redoubt binary. An embedded node cannot be part of a sharded cluster.
	Shards *link.Options
	// Starting is reserved for the redoubt binary, which answers clients while the node waits to start. It must not
	// block.
	Starting func(command.Desk)
	// Options are reserved for the redoubt binary.
	node.Options

	// Commands are the application's custom commands. Nodes with different commands reject each other, except for
	// commands introduced by a later version of the application (see Command.Added).
	Commands []Command
	// CommandSet identifies the implementation of Commands. Change it whenever the effect of a command changes. Nodes
	// with different values reject each other.
	CommandSet string
	// Hooks are called when the node's role or the cluster's membership changes.
	Hooks Hooks
	// Logger receives the node's log messages. Default: they are discarded.
	Logger *zap.Logger
}

// PeerTLS is the TLS mode for connections between nodes. A running cluster can move to an adjacent mode, in either
// direction, one node at a time.
type PeerTLS = transport.TLSMode

// The PeerTLS modes.
const (
	TLSOff     PeerTLS = "off"     // no TLS
	TLSAllow   PeerTLS = "allow"   // TLS with peers that support it
	TLSAuto    PeerTLS = "auto"    // as TLSAllow until all nodes use TLS, and then as TLSRequire
	TLSRequire PeerTLS = "require" // TLS only
)

// DiskUsage returns the number of free bytes on the file system that contains dir.
type DiskUsage func(dir string) (free uint64, err error)

// Reads is a read mode, which determines how a node makes sure that a read is current. All modes but ReadsLocal are
// linearizable.
type Reads string

// The read modes.
const (
	// ReadsLease lets the leader serve reads immediately while it holds a lease; other nodes check with the leader
	// first. The lease assumes that clock rates differ by at most 10%.
	ReadsLease Reads = "lease"
	// ReadsLinearizable makes the leader confirm its leadership with a majority for each batch of reads. It does not
	// depend on clocks.
	ReadsLinearizable Reads = "linearizable"
	// ReadsLocal serves reads from this node's state, which may be stale by up to Config.MaxStaleness.
	ReadsLocal Reads = "local"
)

// Check validates the configuration as Open would, without opening anything.
func (c Config) Check() error { return c.resolve().Check() }

// Founder reports whether the node is an initial member: Cluster is not empty, and either ID is set or Cluster lists
// RaftAdvertise. Any other node must Join to become a member of that cluster.
func (c Config) Founder() bool { return c.resolve().Founder() }

// MemoryBytes returns the maximum size of a node's caches and buffers. It excludes client requests and replies, and
// uncollected garbage.
func (c Config) MemoryBytes() int64 { return c.resolve().MemoryBytes() }

// resolve converts c to the inner node's configuration, whose fields have the same names. The two cannot share a type,
// because Commands and Hooks use types from this package, which imports the inner one.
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
		PeerTLS:              c.PeerTLS,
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
		Recovery:             c.Recovery,
		RestoreIdentities:    c.RestoreIdentities,
		S3Endpoint:           c.S3Endpoint,
		S3Region:             c.S3Region,
		Shards:               c.Shards,
		Starting:             c.Starting,
		Commands:             specs(c.Commands),
		CommandSet:           c.CommandSet,
		Logger:               c.Logger,
		Options:              c.Options,
	}
}

// ClientsPossible returns how many client connections fit within the process's open-file limit after reserving a node's
// own files, or 0 if the limit is unknown.
func ClientsPossible() int { return node.ClientsPossible() }

// ParseCluster parses a member list of the form 1=host:port,2=host:port.
func ParseCluster(s string) (map[uint64]string, error) { return datadir.ParseCluster(s) }
