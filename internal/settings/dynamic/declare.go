package dynamic

import (
	"math"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/replication"
	"redoubt/internal/shard"
)

// BulkMaxMin and BulkMaxMax bound proto-max-bulk-len. The lower bound matches Redis. The upper bound exists because a
// value becomes a log entry, and a node briefly holds several copies of each entry in memory.
const (
	BulkMaxMin = 1 << 20
	BulkMaxMax = 512 << 20
)

const noMax = math.MaxInt64

// EvictionPolicies are the values of maxmemory-policy, in the order of Redis's error message.
var EvictionPolicies = []string{
	"volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl",
	"allkeys-lru", "allkeys-lfu", "allkeys-random", "noeviction",
}

// Client handling. Some settings have a flag although they lack the flag option: they also exist as a field of the
// public Config structs, and package settings binds their flag to that field.
var (
	ACLLogMaxLen  = local("acllog-max-len", integer(0, noMax), 128, "Number of entries kept in ACL LOG.")
	AuditLog      = local("audit-log", yesNo(), true, "Write audit records to the process log.")
	SearchTimeout = local("search-timeout", integer(0, noMax), 0, "Default search timeout in ms; 0 means no limit.")
	ProtectedMode = local("protected-mode", yesNo(), true,
		"Accept only local clients while the default user has no password.")
	RequirePass = external("requirepass", text(), "",
		"Password for the default user. A change applies once all nodes have restarted with it.",
		more("See [users](access-control.md)."))
	TLSAuthClientsUser = local("tls-auth-clients-user", oneOf("CN", "URI", "off"), "off",
		"Client certificate field that names the user to authenticate as: CN, URI or off.", flag("TLS and secrets"))
	ClusterMode = local("cluster-face", yesNo(), false,
		"Enable Redis Cluster mode, with slots and MOVED redirects. Each shard's leader appears as its master.",
		more("Set it on all nodes: see [Cluster clients](../concepts/client-modes.md#cluster-clients)."))
	SplitKeys = local("split-keys", yesNo(), false,
		"In a sharded cluster, let standalone clients run MGET, MSET, MSETEX, DEL, UNLINK, EXISTS and TOUCH across "+
			"slots, without atomicity.", flag("Clients"), more("See [below](#split-keys)."))
	MasterMode = local("master-face", yesNo(), false,
		"Always report this node as a master in ROLE and INFO, for clients that reject replicas.",
		more("See [standalone clients](../concepts/client-modes.md#standalone-clients)."))
	SentinelMode     = local("sentinel-face", yesNo(), true, "Also serve Redis Sentinel clients on the regular ports.")
	LatencyThreshold = local("latency-monitor-threshold", integer(0, noMax), 100,
		"Shortest event that LATENCY records, in ms; 0 disables it.")
	LatencyTracking    = local("latency-tracking", yesNo(), true, "Keep a latency histogram for each command.")
	LatencyPercentiles = local("latency-tracking-info-percentiles", text(), "50 99 99.9",
		"Percentiles shown by INFO latencystats.")
	MaxStaleness = external("max-staleness", duration(), 10*time.Second,
		"Maximum staleness of a local read; 0 means no limit.", more("See "+
			"[local reads](../concepts/guarantees.md#local-reads)."))
	LogLevel = external("loglevel", oneOf("debug", "verbose", "notice", "warning", "nothing"), "notice",
		"Redis's form of --log-level: debug, verbose, notice, warning or nothing.")
	MaxClients = local("maxclients", integer(1, math.MaxUint32), 10000, "Maximum number of client connections.",
		more("It is lowered to fit the open-file limit."))
	ProtoMaxBulkLen = local("proto-max-bulk-len", size(BulkMaxMin, BulkMaxMax), 64<<20,
		"Maximum size of a key, value or other argument.")
	BusyReplyThreshold = local("busy-reply-threshold", integer(0, noMax), 5000,
		"Milliseconds after which a running script counts as busy.", alias("lua-time-limit"))
	TCPKeepAlive = local("tcp-keepalive", integer(0, math.MaxInt32), 300,
		"Keepalive period in seconds; 0 disables it.")
	TrackingMaxLag = local("tracking-max-lag", duration(), 1200*time.Millisecond,
		"Node staleness at which client-side caches are flushed. Defaults to twice --election-timeout.")
	TrackingMaxKeys = local("tracking-table-max-keys", integer(0, noMax), 1_000_000,
		"Maximum number of keys tracked for client-side caching; 0 means no limit.")
	TurnGrace = local("turn-grace", duration(), 100*time.Millisecond,
		"How long another node gets to serve the blocked client whose turn it is.")
	IdleTimeout = local("timeout", integer(0, math.MaxInt32), 0, "Idle client timeout in seconds; 0 disables it.")
)

// The node's role in its cluster.
var (
	ReplicaReadOnly = external("replica-read-only", yesNo(), false,
		"Reject writes with READONLY while this node is a learner.", alias("slave-read-only"))
	LeaderPriority = external("leader-priority", integer(0, math.MaxUint32), 0,
		"Leadership moves to the healthy voter with the highest priority.", perNode,
		more("See [leader placement](../guides/choose-the-leader.md)."))
)

// The four logs of COMMANDLOG. A threshold of -1 disables a log.
var (
	SlowLogThreshold = local("slowlog-log-slower-than", integer(-1, noMax), 10_000,
		"SLOWLOG threshold in µs; -1 disables the log.", alias("commandlog-execution-slower-than"))
	SlowLogMaxLen = local("slowlog-max-len", integer(0, noMax), 128, "Length of SLOWLOG.",
		alias("commandlog-slow-execution-max-len"))
	SlowWaitThreshold = local("commandlog-wait-slower-than", integer(-1, noMax), 100_000,
		"Slow-wait threshold in µs.")
	SlowWaitMaxLen = local("commandlog-slow-wait-max-len", integer(0, noMax), 128,
		"Length of the slow-wait log.")
	LargeRequestThreshold = local("commandlog-request-larger-than", integer(-1, noMax), 1<<20,
		"Large-request threshold in bytes.")
	LargeRequestMaxLen = local("commandlog-large-request-max-len", integer(0, noMax), 128,
		"Length of the large-request log.")
	LargeReplyThreshold = local("commandlog-reply-larger-than", integer(-1, noMax), 1<<20,
		"Large-reply threshold in bytes.")
	LargeReplyMaxLen = local("commandlog-large-reply-max-len", integer(0, noMax), 128, "Length of the large-reply log.")
)

// Links to Redis replicas, to a followed Redis and to other nodes. The credentials are per node because the log must
// not contain passwords.
var (
	ReplBacklogSize = local("repl-backlog-size", size(0, noMax), 32<<20, "Backlog kept for Redis replicas.")
	ReplPingPeriod  = local("repl-ping-replica-period", integer(1, math.MaxInt32), 10,
		"Seconds between heartbeats to Redis replicas, capped at 10.", alias("repl-ping-slave-period"))
	ReplTimeout = local("repl-timeout", integer(1, math.MaxInt32), 60, "Redis replica timeout in seconds.")
	MasterAuth  = local("masterauth", text(), "",
		"Password for --masteruser. Use REDOUBT_MASTERAUTH or the settings file to keep it out of the process list.")
	MasterUser = local("masteruser", text(), "", "User name for the Redis server that the cluster follows.",
		more("Set it and the password on all nodes: see [following](following.md)."))
	TLSReplication = local("tls-replication", yesNo(), false,
		"Use TLS to connect to the followed Redis server. Its certificate is verified against --tls-ca-cert-file if "+
			"set, and otherwise against the system roots and the host name.")
	PeerTLS = external("peer-tls", oneOf("off", "allow", "auto", "require"), "off",
		"TLS between nodes: off, allow (with nodes that support it), auto (allow until all nodes use it, then "+
			"require) or require.",
		more("[Turning it on or off](../guides/enable-tls.md#configure-the-nodes) takes a restart."))
)

// Cluster-wide settings. Commands read them from fsm.Settings, so most need no name here.
var (
	WriteFence = replicated(command.FenceName, integer(0, math.MaxInt32), "Raises or lifts the write fence.",
		alias("min-slaves-to-write"), more("See [the write fence](redis-replicas.md#the-write-fence)."))
	AppendFsync = replicated("appendfsync", oneOf("always", "everysec"),
		"When to sync writes: always (before replying) or everysec.", flag("Storage"),
		more("See [the guarantees](../concepts/guarantees.md#appendfsync)."))

	_ = replicated("hash-max-listpack-entries", integer(0, noMax), encodingHelp, alias("hash-max-ziplist-entries"))
	_ = replicated("hash-max-listpack-value", size(0, noMax), encodingHelp, alias("hash-max-ziplist-value"))
	_ = replicated("hll-sparse-max-bytes", size(0, noMax), encodingHelp)
	_ = replicated("lfu-decay-time", integer(0, math.MaxInt32),
		"Minutes after which an LFU counter is decremented; 0 means never.", flag("Memory"))
	_ = replicated("lfu-log-factor", integer(0, math.MaxInt32), "How slowly LFU counters grow.", flag("Memory"))
	_ = replicated("list-max-listpack-size", integer(math.MinInt32, math.MaxInt32), encodingHelp,
		alias("list-max-ziplist-size"))
	// At the upper bound a script runs for several minutes, during which no node applies anything else.
	_ = replicated("lua-instruction-limit", integer(1000, 10_000_000_000), "Work limit for a script that writes.")
	_ = replicated("maxmemory", size(0, noMax),
		"Data set size above which keys are evicted or writes are rejected; 0 means no limit.", flag("Memory"))
	_ = replicated("maxmemory-policy", oneOf(EvictionPolicies...),
		"Eviction policy, such as allkeys-lru, volatile-ttl or noeviction.", flag("Memory"), lenient)
	_ = replicated("maxmemory-samples", integer(1, math.MaxInt32), "Keys sampled per eviction.", flag("Memory"))

	KeyspaceEvents = replicated("notify-keyspace-events", text(), "Classes of keyspace events to publish.")

	_ = replicated(command.TargetName, oneOf(replication.TargetNames()...), "Server version that Redis replicas run.",
		more("See [replicas](redis-replicas.md#replica-versions)."))
	_ = replicated(command.ApproximationName, yesNo(), "Allow approximate vector search.",
		more("A new cluster [turns it on](search.md#vectors); an upgraded one does not."))
	_ = replicated("set-max-intset-entries", integer(0, noMax), encodingHelp)
	_ = replicated("set-max-listpack-entries", integer(0, noMax), encodingHelp)
	_ = replicated("set-max-listpack-value", integer(0, noMax), encodingHelp)
	_ = replicated("stream-node-max-bytes", size(0, noMax), encodingHelp)
	_ = replicated("stream-node-max-entries", integer(0, noMax), encodingHelp)
	_ = replicated("zset-max-listpack-entries", integer(0, noMax), encodingHelp, alias("zset-max-ziplist-entries"))
	_ = replicated("zset-max-listpack-value", size(0, noMax), encodingHelp, alias("zset-max-ziplist-value"))
	_ = databaseLimits()
)

const encodingHelp = "Encoding threshold."

// databaseLimits declares a limit and a policy for each database. Only database 0 is listed in the help.
func databaseLimits() (all []*Setting) {
	policies := oneOf(append([]string{command.InheritedPolicy}, EvictionPolicies...)...)
	for db := range fsm.Databases {
		limit, policy := command.DatabaseLimitNames(db)
		unlisted := func(s *Setting) { s.Unlisted = db > 0 }
		all = append(all,
			replicated(limit, size(0, noMax), "Size limit for database 0. Likewise for db1 to db15.",
				flag("Memory"), unlisted),
			replicated(policy, policies, "Eviction policy for database 0. Likewise for db1 to db15.",
				flag("Memory"), unlisted, lenient))
	}
	return all
}

// Settings stored in the home shard.
var (
	Sharding = external("sharding", yesNo(), false,
		"Enable sharding at startup. This cluster, or the one named by --shard-of, becomes the home shard.",
		more("Remove the flag before `CONFIG SET sharding no`. See [sharding](../concepts/sharding.md)."))
	MovePause = external("move-pause", duration(), shard.DefaultPauseMS*time.Millisecond,
		"How long a slot move may block writes to its slots, from 1ms to 1h.")
)
