// Package gate defines a named constant for each behaviour that is enabled by a cluster version. Code compares the
// version in effect at its log position with one of these gates, never with a literal number: see
// docs/internals/design/versions.md.
//
// A released gate never changes. A new gate has the value Next.
package gate

const (
	// First is the cluster version of the first release, which has none of what is listed here.
	First = 1
	// Released is the cluster version of the last release.
	Released = 6
	// Next is the cluster version that all changes since the last release share.
	Next = Released + 1
)

// The gates of cluster version 2.
const (
	// VersionInState makes the cluster version, the members and the numbers of spaces part of the state and of its
	// hash.
	VersionInState = 2
	// Bounds limits the cost and the changes of calls, transactions and entries, and undoes scripts that reach theirs.
	Bounds = 2
	// Drafts builds large values outside the log, while writes to their keys may have to wait.
	Drafts = 2
	// LongStrings stores long strings in chunks once a command modifies a part of them.
	LongStrings = 2
	// RowsInParts stores rows of 1 MB or more in parts.
	RowsInParts = 2
	// PagesOnce lets calls that add, remove or combine many elements read and write each page once.
	PagesOnce = 2
	// RandomInOrder returns many random elements in the order of their collection.
	RandomInOrder = 2
	// DeliveryLimit bounds the number of entries that one XREADGROUP delivers.
	DeliveryLimit = 2
	// ShortCursors keeps the cursors of scans below 2^53.
	ShortCursors = 2
	// EqualExpiryCost charges the same cost on all nodes for a search for expired keys.
	EqualExpiryCost = 2
	// UsersApart stores each user in a row of its own, without a row that lists all names.
	UsersApart = 2
	// FieldExpiry lets fields of hashes expire.
	FieldExpiry = 2
	// Redis8 adds the commands, options, replies and payloads of Redis 7.4 to 8.6.
	Redis8 = 2
	// ScriptRules gives scripts C-style integer conversion and a TIME that advances, and charges for loading them.
	ScriptRules = 2
	// UsedKeys checks permissions for the keys that a command actually uses, even if options are repeated or optional
	// keys are omitted.
	UsedKeys = 2
	// ArgumentDocs lets COMMAND DOCS describe arguments, and refuses it in scripts that write, which may store the
	// reply.
	ArgumentDocs = 2
	// Following lets the cluster follow a Redis, and be copied by one.
	Following = 2
	// AppendFsync adds the setting appendfsync.
	AppendFsync = 2
	// LogPieces keeps log entry payloads in the WAL.
	LogPieces = 2
	// LogTime introduces log time, which is unaffected by changes to any single node's clock.
	LogTime = 2
	// MemberRuns logs the run and the starts of each member.
	MemberRuns = 2
	// Farewell lets a node that shuts down tell its peers that they have received all of its broadcasts.
	Farewell = 2
	// RestoreJump jumps key versions far ahead when a multi-node cluster is restored.
	RestoreJump = 2
)

// The gates of cluster version 3.
const (
	// BoundedCalls counts what a logged call returns and the bytes of the pages that it reads, lets consumers of
	// streams get fewer entries than they ask for, and removes ranges without reading their pages.
	BoundedCalls = 3
	// WholeTransactions executes a transaction as one unit even if it was proposed before Bounds.
	WholeTransactions = 3
	// GatheredBytes bounds the elements that a logged call gathers to sort, combine, serialise or restore them.
	GatheredBytes = 3
	// CostOfWork charges for reading or replacing long rows, processing payloads, computing distances and counting
	// expired keys.
	CostOfWork = 3
	// ShortBounds keeps full members and fields out of B-tree interior nodes.
	ShortBounds = 3
	// ReportedVoters requires a member that reports the end of its log to report the voters that it knows, too.
	ReportedVoters = 3
	// BoundedChores ends an expiry sweep when it has changed enough bytes, and never refuses a sweep or an eviction for
	// its size.
	BoundedChores = 3
	// UniformRandomKey lets RANDOMKEY in scripts that write weight slots by their keys. In a large database, the first
	// draws of a call still neglect crowded slots that together have less than about an eighth of the keys.
	UniformRandomKey = 3
	// GroupLag counts the entries that a consumer group has read, and its lag, as Redis 8.0 does after trims and
	// deletions.
	GroupLag = 3
	// FormerMasterID remembers the replication id of a followed master that has to send a new copy, to recognise a
	// restart.
	FormerMasterID = 3
	// ClockVersions makes key versions follow the clock in a restored or recovered cluster.
	ClockVersions = 3
	// SwapVersions gives new versions to the keys of databases that are swapped.
	SwapVersions = 3
	// TimeArguments converts the durations and times that a custom command passes to other commands into their units.
	TimeArguments = 3
	// ClusterRules logs whether a client uses Redis Cluster, so that cluster restrictions apply to its scripts and
	// calls.
	ClusterRules = 3
	// ChosenSettings records which settings were ever set, so that no node's configuration overrides a default that was
	// chosen.
	ChosenSettings = 3
	// CheapScans stores the values of long strings apart from their headers, and charges a scan neither for those
	// values nor for the other changes of its call.
	CheapScans = 3
	// LongMembers stores a long member of a sorted set once.
	LongMembers = 3
	// ProportionalCost keeps the cost of calls on large collections and long strings in proportion to their work.
	ProportionalCost = 3
	// UnloggedWaits lets a client whose blocking call finds nothing wait without a log entry.
	UnloggedWaits = 3
	// Shards lets several Raft groups divide the slots.
	Shards = 3
	// Documents adds the JSON type, Bloom filters and search indexes, with their ACL categories.
	Documents = 3
	// Redis810 adds the core commands and options of Redis 8.8 and 8.10.
	Redis810 = 3
)

// The gates of cluster version 4.
const (
	// WatchTurns lets the leader order the clients that watch a contended key.
	WatchTurns = 4

	// DatabaseRules lets ACL rules confine users to databases.
	DatabaseRules = 4

	// Trunks lets the clients of another shard share connections to the nodes of this one.
	Trunks = 4

	// RisingTime lets TIME give each script a later time than all scripts before it.
	RisingTime = 4

	// ClampedEntriesRead limits ENTRIESREAD of XGROUP to the number of entries that were added to the stream.
	ClampedEntriesRead = 4

	// ScriptSubscribers gives PUBLISH and PUBSUB in scripts the counts of subscribers that their entry carries.
	ScriptSubscribers = 4

	// BoundedMessages counts the messages of a logged call, and the notifications of a script, against its limit of
	// memory.
	BoundedMessages = 4

	// BlockInScripts lets scripts call XREAD and XREADGROUP with BLOCK, which does not wait there.
	BlockInScripts = 4

	// AcknowledgedMessages acknowledges a PUBLISH once the other nodes have its message, or the log says that they do
	// not.
	AcknowledgedMessages = 4

	// EvictionAcrossSlots lets one eviction delete keys of several slots while sharding is on.
	EvictionAcrossSlots = 4

	// OneVisibility hides the documents of dropped indexes from DBSIZE and RANDOMKEY, and the pieces of drafts from
	// lookups, as they are hidden from scans. DEL spares system rows, and RANDOMKEY ends its search among invisible
	// rows early.
	OneVisibility = 4

	// HomeCatalog lets the home shard keep the sessions and libraries of all shards, and shards fetch scripts from each
	// other.
	HomeCatalog = 4

	// Placement lets SHARD SPREAD choose which keys are sharded. It also stops a plain client's script from mistaking
	// one shard's keys for the whole keyspace.
	Placement = 4

	// RoomForMoves lets a move's target rely on eviction only if eviction is certain to free enough space. The target
	// checks again before it commits to the move, and keeps accepting scripts while it evicts.
	RoomForMoves = 4

	// UnchargedHiddenRows keeps a slot move's hidden rows from causing evictions, or the rejection of scripts and
	// moves.
	UnchargedHiddenRows = 4

	// ExactTimes lets a move between shards whose clocks agree keep the times of day at which keys expire.
	ExactTimes = 4

	// NewHome lets a cluster take the place of a home shard that was lost.
	NewHome = 4

	// DatabaseLimits adds the settings dbN-maxmemory and dbN-maxmemory-policy.
	DatabaseLimits = 4

	// Healing records in the membership when members were admitted and healed, and the addresses of removed members.
	Healing = 4

	// BalancedBytes adds slot size scans, the balancer's goal in the map, and SHARD CANCEL.
	BalancedBytes = 4

	// IndexStructures gives search indexes their second format, to which steps convert the existing ones, and lets
	// queries use its structures.
	IndexStructures = 4

	// SearchLanguage adds the search commands, options, syntax, scores and replies in which Documents differed from
	// Redis.
	SearchLanguage = 4

	// SaturatedCount gives PFCOUNT of a saturated HyperLogLog the same result on all CPU architectures.
	SaturatedCount = 4

	// Causes stops special-casing errors whose text merely resembles a script limit, or a duplicate in a followed
	// search index.
	Causes = 4
)

// The gates of cluster version 5.
const (
	// HotKeys allows HOTKEYS in ACL rules.
	HotKeys = 5

	// ValkeyNames gives scripts the "server" table and the constants that identify Valkey.
	ValkeyNames = 5

	// ValkeyCommands adds SCRIPT SHOW, HSETEX with NX or XX, and BITCOUNT without an end. It also allows CLIENT CAPA in
	// ACL rules.
	ValkeyCommands = 5

	// UnreadVictims lets EVICT delete a key without reading its value, and so without being charged for that.
	UnreadVictims = 5

	// Ancestors records in the membership of a restored cluster which clusters its state has come from.
	Ancestors = 5

	// Epochs lets leaders log a nonce for each term, and halts a cluster that has lost acknowledged writes.
	Epochs = 5

	// SpreadEvictedFirst lets a full home take slots whose keys it may evict, since any leader evicts those before home
	// keys. It also lets EVICT take a key whatever its version is.
	SpreadEvictedFirst = 5

	// ClampingSources applies ClampedEntriesRead to the commands of a followed server that has that limit itself.
	ClampingSources = 5

	// Offers lets a router wait for its client's turn at this shard before it sends a blocking call that may pop.
	Offers = 5

	// HomeChannels lets the map say that plain messages are published at the home shard, and stores the index of a
	// shard's last logged plain message.
	HomeChannels = 5

	// ThriftySearch lets searches skip redundant work on expired documents, duplicate vectors and vector filters, and
	// probe further among near-duplicates.
	ThriftySearch = 5

	// SearchReplies keeps the last word in the summary of a short text, and lets FT.HYBRID warn of LINEAR with IP.
	SearchReplies = 5

	// SplitKeys stores SHARD SPLIT-KEYS in the map.
	SplitKeys = 5

	// CaughtRefusals lets a script catch the error for a key that is not colocated with its declared keys.
	CaughtRefusals = 5

	// Replicas adds the replicate-for setting with its replication stream, and the write fence. It also makes FUNCTION
	// RESTORE drop all replaced libraries before storing any, and logged ACL checks require all databases for PSYNC.
	Replicas = 5
)

// The gates of cluster version 6.
const (
	// Allowances lets a request carry a limit on the bytes that it changes, so that its rows fit on the disk.
	Allowances = 6

	// PausedBuilds lets a sweep leave search indexes unbuilt while disk space is low.
	PausedBuilds = 6

	// Units lets a request contain several transactions and single calls, and logs the messages that follow its writes.
	Units = 6

	// AwaitedKeys lets a request list the keys from which its scripts must not take elements.
	AwaitedKeys = 6

	// FaithfulEffects sends Redis replicas the whole value of a key whose changes a command did not report, and of a
	// copied module type. It also sends plain pops, a SELECT after each full sync, only the items that a Bloom filter
	// took, SETBIT for a BITFIELD that only grew its key, and the fields of an index that are named like an option.
	FaithfulEffects = 6

	// Redis74Replicas adds the values redis-7.4 and redis-7.4+modules to replicate-for.
	Redis74Replicas = 6

	// Clones logs that a fork in the archive belongs to a clone, and halts a cluster that empty initial members have
	// bootstrapped beside a survivor.
	Clones = 6
)

// The gates of cluster version 7.
const (
	// WatchedAbsence lets a transaction notice that a watched key, which was missing, has come and gone.
	WatchedAbsence = Next

	// RepeatablePops records the reply of a routed pop, so that the router can send it again.
	RepeatablePops = Next

	// StartupValues stores the settings and users that were last applied from the nodes' own configuration.
	StartupValues = Next

	// ShortKeys limits the names of new keys to 1 MB, and rejects writes to stored keys with far longer names.
	ShortKeys = Next

	// NamedLimits states the limit in the errors that exceeding one causes, and rejects a suggestion that is too long
	// instead of ignoring it.
	NamedLimits = Next

	// ScriptReplies ends a script whose reply exceeds its limit of memory, before all of it has been built.
	ScriptReplies = Next

	// UnicodePatterns gives regular expressions in a JSONPath the classes and word boundaries of Unicode, and rejects
	// those whose syntax means something else to Redis.
	UnicodePatterns = Next

	// OrderedMessages lets deliveries wait for a learner that has subscribers, and adds fences between shards. In the
	// log, it postpones the rest of a request after a write that was redirected.
	OrderedMessages = Next
)
