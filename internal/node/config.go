package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/health"
	"redoubt/internal/command"
	"redoubt/internal/node/datadir"
	"redoubt/internal/shard/link"
	"redoubt/internal/system/dial"
	"redoubt/internal/system/memory"
	"redoubt/internal/system/osenv"
	"redoubt/internal/system/sizes"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
	"redoubt/wire"
)

// Config configures a Node. Package redoubt documents the fields under the same names, with their defaults.
type Config struct {
	ID      uint64
	DataDir string
	Cluster map[uint64]string

	Join              []string
	SelfHeal          bool
	Installation      string
	Recovery          string
	RestoreIdentities []string

	RaftListen         string
	RaftListener       net.Listener
	RaftAdvertise      string
	ClientAdvertise    string
	ClientTLSAdvertise string

	ClientListen, ClientTLSListen           string
	SentinelAdvertise, SentinelTLSAdvertise string

	PeerTLS                transport.TLSMode
	PeerCerts              *wire.Certs
	Secrets                *wire.Secrets
	SecretRollover         bool
	tlsSettled             bool // see rollover.Record
	JoinTLS                *tls.Config
	JoinUser, JoinPassword string

	Learner, ReplicaReadOnly bool
	Machine                  string
	LeaderPriority           uint32

	Reads                              Reads
	MaxStaleness                       time.Duration
	RequestTimeout                     time.Duration
	HeartbeatInterval, ElectionTimeout time.Duration
	MaxClusterVersion                  uint32

	CacheBytes       int64
	SnapshotLogBytes int64
	MinFreeDisk      int64
	DiskUsage        func(dir string) (free uint64, err error)
	MaxMemory        int64
	MaxMemoryPolicy  string
	MaxMemorySamples int64
	LFULogFactor     int64
	LFUDecayTime     int64
	AppendFsync      string
	AcceptLoss       bool
	RestoreAs        string
	RestoreKeepTTL   bool

	Archive              string
	ArchiveKeep          time.Duration
	ArchiveMaxBytes      int64
	ArchiveLogBytes      int64
	ArchiveRecipients    []string
	ArchiveNewLine       bool
	S3Endpoint, S3Region string

	Shards   *link.Options
	Starting func(command.Desk)

	Commands   []command.Spec
	CommandSet string
	Logger     *zap.Logger
	Options

	listenLate bool // a node without peers does not open RaftListen: see lateListener

	shortOfSpace bool   // see datadir.Options
	existing     bool   // see datadir.Options
	clusterID    uint64 // see datadir.Options

	renamedFrom *string // see datadir.Options

	snapshotBurstBytes int64 // see raftnode.Config
	diskUnit           int64 // see withVolumeDefaults
	availableMemory    int64 // 0: unknown
}

// Options are the settings of a node that only the redoubt binary and tests set.
type Options struct {
	// Env is the operating system that the node runs on. The default is osenv.System.
	Env *osenv.Env
	// Sizes is zero except in tests.
	Sizes sizes.Overrides
	// LoadRedis is set if the node runs as redis-server. It is called when the node has decided to bootstrap a cluster,
	// and may populate the data directory from Redis's files.
	LoadRedis func(context.Context) error
	// ConfiguredLogins returns the startup.Values of the server's password and ACL file, for a restore from a backup.
	ConfiguredLogins func() (map[string]string, error)
	// ReadRestoreKeys returns the RestoreIdentities that the node would have if it restarted with a recovery token.
	ReadRestoreKeys func() ([]string, error)
	// ListenLate keeps the Raft port closed while the node has no peers.
	ListenLate bool
	// ListenRefusal, if set, is why the Raft port must not open at all. A node with peers fails to start with this
	// error, and a node without peers admits none.
	ListenRefusal error
	// BeforeListen, if set, is called before the Raft port opens. An error keeps the port closed.
	BeforeListen func() error
}

// mayListen returns why the Raft port must not open now, or nil.
func (o Options) mayListen() error {
	if o.BeforeListen != nil {
		return o.BeforeListen()
	}
	return o.ListenRefusal
}

func (o Options) env() *osenv.Env { return cmp.Or(o.Env, osenv.System) }

func (o Options) replacesRedis() bool { return o.LoadRedis != nil }

// Reads is the consistency mode for reads.
type Reads string

// The read modes.
const (
	ReadsLease        Reads = "lease"
	ReadsLinearizable Reads = "linearizable"
	ReadsLocal        Reads = "local"
)

// dirOptions returns the identity expected in the data directory.
func (c Config) dirOptions() datadir.Options {
	return datadir.Options{
		Root:         c.DataDir,
		NodeID:       c.ID,
		Cluster:      c.Cluster,
		ShortOfSpace: c.shortOfSpace,
		Existing:     c.existing,
		ClusterID:    c.clusterID,
		Now:          c.env().Wall(),
		Installation: c.Installation,
		HasArchive:   c.Archive != "",
		RenamedFrom:  c.renamedFrom,
	}
}

// closeListener closes RaftListener after a failed start.
func (c Config) closeListener() error {
	if c.RaftListener == nil {
		return nil
	}
	if err := c.RaftListener.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

const dataDirDefault = "redoubt-data"

// ticksPerHeartbeat is the resolution of Raft's clock.
const ticksPerHeartbeat = 2

// Check returns the error that Prepare would find in the configuration. It opens nothing.
func (c Config) Check() error {
	_, err := c.forStart()
	return err
}

// forStart returns the complete configuration for startup. It forbids creating a cluster until package start decides to
// bootstrap.
func (c Config) forStart() (Config, error) {
	if c.onlyJoins() {
		c.ID = 0
		c.Cluster = nil
	}
	c.existing = true
	c, err := c.withStoredID().withDefaults()
	if err != nil {
		return c, err
	}
	if c.ListenRefusal != nil && c.knowsPeers() {
		return c, c.ListenRefusal
	}
	return c, c.checkVolume()
}

// knowsPeers reports whether the settings or the data directory name other nodes.
func (c Config) knowsPeers() bool {
	joinsShards := c.Shards != nil && len(c.Shards.ShardOf) > 0
	return len(c.Cluster) > 1 || len(c.Join) > 0 || joinsShards || datadir.IdentityIn(c.DataDir).HasPeers()
}

func (c Config) onlyJoins() bool { return len(c.Join) > 0 && !c.Founder() }

// withStoredID fills in ID and Cluster for a restarting node, whose address may have changed. The data directory
// determines the node's identity, and Cluster is then only a hint for finding peers.
func (c Config) withStoredID() Config {
	stored := datadir.IdentityIn(cmp.Or(c.DataDir, dataDirDefault))
	id := cmp.Or(stored.FounderID, stored.NodeID)
	if len(c.Cluster) == 0 || id == 0 || c.ID != 0 && c.ID != id && c.ID != stored.NodeID {
		return c
	}
	c.ID = id
	if own := cmp.Or(c.RaftAdvertise, c.RaftListen); c.Cluster[id] == "" && own != "" {
		c.Cluster = maps.Clone(c.Cluster)
		c.Cluster[id] = own
	}
	return c
}

// withDefaults fills in all defaults and validates the result.
func (c Config) withDefaults() (Config, error) {
	def := func(s *string, value string) { *s = cmp.Or(*s, value) }
	switch {
	case c.ID != 0:
	case len(c.Cluster) == 0:
		c.ID = 1
	default:
		c.ID = c.initialMemberID()
	}
	if len(c.Cluster) > 0 && c.ID == 0 {
		return c, fmt.Errorf("cannot find this node in the cluster %s: set Config.ID, or set Config.RaftAdvertise to "+
			"its address there", datadir.FormatCluster(c.Cluster))
	}
	if len(c.Cluster) > 0 && c.Cluster[c.ID] == "" {
		return c, fmt.Errorf("node id %d is not in the cluster %s: add it there, or start the node with redoubt.Join",
			c.ID, datadir.FormatCluster(c.Cluster))
	}
	def(&c.DataDir, dataDirDefault)
	if c.RaftListener != nil {
		def(&c.RaftListen, c.RaftListener.Addr().String())
	}
	def(&c.RaftListen, c.Cluster[c.ID])
	staysClosed := c.RaftListen == "" || c.replacesRedis() || c.ListenLate || c.ListenRefusal != nil
	c.listenLate = c.listenLate || c.RaftListener == nil && staysClosed
	def(&c.RaftListen, defaultRaftListen.String())
	def(&c.RaftAdvertise, c.Cluster[c.ID])
	def(&c.RaftAdvertise, c.RaftListen)
	def(&c.ClientAdvertise, c.ClientTLSAdvertise)
	def((*string)(&c.Reads), string(ReadsLease))
	c.RaftAdvertise = dial.Advertised(c.RaftAdvertise)
	for _, addr := range []*string{
		&c.ClientAdvertise, &c.ClientTLSAdvertise, &c.SentinelAdvertise, &c.SentinelTLSAdvertise,
	} {
		*addr = dial.Advertised(*addr)
	}
	c.MaxStaleness = cmp.Or(c.MaxStaleness, 10*time.Second)
	c = c.withMemoryDefaults().withVolumeDefaults()
	c.ArchiveKeep = cmp.Or(c.ArchiveKeep, 7*24*time.Hour)
	c.ArchiveLogBytes = cmp.Or(c.ArchiveLogBytes, 1<<30)
	if c.DiskUsage == nil {
		c.DiskUsage = c.env().FreeBytes
	}
	c.HeartbeatInterval = cmp.Or(c.HeartbeatInterval, 100*time.Millisecond)
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, 600*time.Millisecond)
	c.RequestTimeout = cmp.Or(c.RequestTimeout, 5*time.Second)
	c.MaxClusterVersion = cmp.Or(c.MaxClusterVersion, raftnode.VersionMax)
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return c, c.validate()
}

// Founder reports whether the node is listed in Cluster. Any other node has to Join.
func (c Config) Founder() bool { return len(c.Cluster) > 0 && (c.ID != 0 || c.initialMemberID() != 0) }

// initialMemberID looks up the node's id in Cluster by its address. It returns 0 if the address is not listed.
func (c Config) initialMemberID() uint64 {
	for id, addr := range c.Cluster {
		if addr == c.RaftAdvertise {
			return id
		}
	}
	return 0
}

// allowsOldVersions reports whether a test holds the cluster at a version that otherwise only old data has.
func (c Config) allowsOldVersions() bool {
	value, _ := c.env().LookupEnv("_REDOUBT_OLD_VERSIONS")
	return value != ""
}

func (c Config) validate() error {
	if err := c.validateAddresses(); err != nil {
		return err
	}
	if _, err := c.archiveConfig(); err != nil {
		return err
	}
	if _, err := c.readChoice(); err != nil {
		return err
	}
	switch {
	case c.ID > raftnode.IDMax:
		return fmt.Errorf("node id %d is too large: the largest is %d", c.ID, uint64(raftnode.IDMax))
	case !slices.Contains([]Reads{ReadsLease, ReadsLinearizable, ReadsLocal}, c.Reads):
		return fmt.Errorf("reads must be linearizable, lease or local, not %q", c.Reads)
	case c.MaxClusterVersion > raftnode.VersionMax:
		return fmt.Errorf("max cluster version must be from %d to %d, not %d",
			raftnode.VersionMin, raftnode.VersionMax, c.MaxClusterVersion)
	case c.MaxClusterVersion < raftnode.VersionMin && !c.allowsOldVersions():
		return fmt.Errorf("max cluster version must be from %d to %d, not %d: this build cannot be rolled back that "+
			"far. To keep the way back, upgrade to the last release first; otherwise remove the limit",
			raftnode.VersionMin, raftnode.VersionMax, c.MaxClusterVersion)
	case c.SnapshotLogBytes < 64<<10:
		return fmt.Errorf("snapshot log bytes must be at least 64 KiB, not %d", c.SnapshotLogBytes)
	case c.CacheBytes < memory.MinCache:
		return fmt.Errorf("cache bytes must be at least 1 MiB, not %d", c.CacheBytes)
	case !c.limit().Valid() || c.MaxMemoryPolicy != "" && c.limit().Policy.String() != c.MaxMemoryPolicy:
		return fmt.Errorf("maxmemory %d, maxmemory-policy %q or maxmemory-samples %d is not valid", c.MaxMemory,
			c.MaxMemoryPolicy, c.MaxMemorySamples)
	case !slices.Contains([]string{"", "always", "everysec"}, c.AppendFsync):
		return fmt.Errorf("appendfsync must be everysec or always, not %q", c.AppendFsync)
	case !slices.Contains([]transport.TLSMode{
		"", transport.TLSOff, transport.TLSAllow, transport.TLSAuto, transport.TLSRequire,
	}, c.PeerTLS):
		return fmt.Errorf("peer TLS must be off, allow, auto or require, not %q", c.PeerTLS)
	case c.PeerTLS != "" && c.PeerTLS != transport.TLSOff && c.PeerCerts == nil:
		return errors.New("peer TLS needs certificates (peer certs)")
	case c.HeartbeatInterval < 10*time.Millisecond || c.HeartbeatInterval > time.Hour:
		return fmt.Errorf("heartbeat interval must be from 10 ms to 1 h, not %v", c.HeartbeatInterval)
	case c.ElectionTimeout < 4*c.HeartbeatInterval:
		return fmt.Errorf("election timeout must be at least four heartbeat intervals (%v), not %v",
			4*c.HeartbeatInterval, c.ElectionTimeout)
	case c.MaxStaleness > 0 && c.MaxStaleness < health.LiveHeartbeats*c.HeartbeatInterval:
		return fmt.Errorf("max staleness must be at least %d heartbeat intervals (%v), not %v",
			health.LiveHeartbeats, health.LiveHeartbeats*c.HeartbeatInterval, c.MaxStaleness)
	case c.RequestTimeout < c.ElectionTimeout:
		return fmt.Errorf("request timeout %v is shorter than the election timeout %v",
			c.RequestTimeout, c.ElectionTimeout)
	}
	return nil
}

// validateAddresses rejects malformed and duplicate addresses. An empty host is allowed, and means all interfaces.
func (c Config) validateAddresses() error {
	listen := c.RaftListen
	if c.RaftListener != nil {
		listen = "" // it is open, and need not be TCP
	}
	for _, a := range []struct{ name, addr string }{
		{"raft listen", listen}, {"raft advertise", c.RaftAdvertise},
		{"client TLS advertise", c.ClientTLSAdvertise}, {"client advertise", c.ClientAdvertise},
		{"sentinel advertise", c.SentinelAdvertise}, {"sentinel TLS advertise", c.SentinelTLSAdvertise},
	} {
		_, port, err := net.SplitHostPort(a.addr)
		if _, bad := strconv.ParseUint(port, 10, 16); a.addr != "" && (err != nil || bad != nil) {
			return fmt.Errorf("%s: %q is not host:port", a.name, a.addr)
		}
	}
	at := make(map[string]uint64)
	for id, addr := range c.Cluster {
		switch _, port, err := net.SplitHostPort(addr); {
		case err != nil || port == "":
			return fmt.Errorf("cluster: address %q of node %d is not host:port", addr, id)
		case id == 0 || id > raftnode.IDMax:
			return fmt.Errorf("cluster: node id %d is not from 1 to %d", id, uint64(raftnode.IDMax))
		case at[addr] != 0:
			return fmt.Errorf("cluster: nodes %d and %d have the same address %s",
				min(id, at[addr]), max(id, at[addr]), addr)
		}
		at[addr] = id
	}
	return nil
}

// limit returns the configured limit of the data set.
func (c Config) limit() fsm.Limit {
	l := fsm.DefaultLimit
	l.MaxMemory = c.MaxMemory
	l.Policy, _ = fsm.ParsePolicy(c.MaxMemoryPolicy)
	l.Samples = cmp.Or(c.MaxMemorySamples, l.Samples)
	l.LogFactor = max(cmp.Or(c.LFULogFactor, l.LogFactor), 0)
	l.DecayTime = max(cmp.Or(c.LFUDecayTime, l.DecayTime), 0)
	return l
}
