package fsm

import (
	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/eviction"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/payload"
	"redoubt/fsm/internal/store"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/slots"
)

// Slots is the number of hash slots of Redis Cluster.
const Slots = slots.Count

// Slot returns the hash slot of Redis Cluster: the CRC16 of the key, or of the text between the first '{'
// and the next '}' if that is not empty.
func Slot(key []byte) uint16 { return slots.Of(key) }

// Databases is the number of logical databases that clients can select.
const Databases = keyspace.Databases

// SessionDB is an internal database for sessions. Clients cannot select it, and FLUSHALL does not empty it.
const SessionDB = keyspace.SessionDB

type (
	// Position is a place in the Raft log.
	Position = keyspace.Position
	// Settings are what CONFIG SET changes for the whole cluster. They are part of the state.
	Settings = keyspace.Settings
	// Fsync indicates when the nodes sync their logs.
	Fsync = keyspace.Fsync
	// EventClass is a set of classes of keyspace events, and of the two kinds of channels for them.
	EventClass = keyspace.EventClass
	// Following reports whether the cluster follows a Redis server.
	Following = keyspace.Following
	// Limit limits the size of the data set.
	Limit = keyspace.Limit
	// Policy determines which keys are evicted when the data set exceeds its limit.
	Policy = keyspace.Policy
	// CorruptError reports that the stored rows do not match the running checksums that every write updates.
	CorruptError = keyspace.CorruptError
)

// The values of Fsync.
const (
	FsyncDefault  = keyspace.FsyncDefault  // never set; the same as FsyncAlways
	FsyncAlways   = keyspace.FsyncAlways   // before a write is acknowledged
	FsyncEverySec = keyspace.FsyncEverySec // within a second
)

// Redis's eviction policies.
const (
	NoEviction     = keyspace.NoEviction
	AllKeysLRU     = keyspace.AllKeysLRU
	AllKeysLFU     = keyspace.AllKeysLFU
	AllKeysRandom  = keyspace.AllKeysRandom
	VolatileLRU    = keyspace.VolatileLRU
	VolatileLFU    = keyspace.VolatileLFU
	VolatileRandom = keyspace.VolatileRandom
	VolatileTTL    = keyspace.VolatileTTL
)

// DefaultLimit has Redis's defaults.
var DefaultLimit = keyspace.DefaultLimit

// ParsePolicy returns the policy with the given name.
func ParsePolicy(name string) (Policy, bool) { return keyspace.ParsePolicy(name) }

type (
	// Call is one command.
	Call = payload.Call
	// Watched is a key as a client saw it when it called WATCH.
	Watched = payload.Watched
	// Usage is what a node knows about the use of a key.
	Usage = cache.Usage
	// EvictionCandidate is a key to evict. The key stays if it was written after Version.
	EvictionCandidate = eviction.Candidate
	// EvictionCursor is where the last search for candidates has ended. The zero value starts anywhere.
	EvictionCursor = eviction.Cursor
)

// MemTables is the maximum number of memtables that are flushed together.
const MemTables = store.MemTables

// ErrClosed is returned by all methods of a closed machine.
var ErrClosed = store.ErrClosed

// Kind is the type of a value. The numbers are part of the stored format.
type Kind = datatype.Kind

// The kinds of Redis's own types, and two that clients never see.
const (
	String = datatype.String
	Hash   = datatype.Hash
	List   = datatype.List
	Set    = datatype.Set
	ZSet   = datatype.ZSet
	Stream = datatype.Stream
	// LongString is a string that is stored in chunks. Clients see no difference to a String.
	LongString = datatype.LongString
	// Page is a part of a collection that does not fit into its row. It belongs to no key of a client.
	Page = datatype.Page
)

// Row is the value of a key. A Row that was returned or stored never changes. Value may be shared with
// replies and with the cache, so nobody may write to it.
type Row = datatype.Row
