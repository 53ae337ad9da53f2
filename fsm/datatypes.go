package fsm

import (
	"iter"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/hashtype"
	"redoubt/internal/datatype/listtype"
	"redoubt/internal/datatype/settype"
	"redoubt/internal/datatype/streamtype"
	"redoubt/internal/datatype/zsettype"
)

// These aliases keep the public names of the built-in Redis types, which are implemented and documented under
// internal/datatype. A new type needs no alias; its commands use StoreOf.

type (
	// Packing holds the sizes up to which Redis keeps values in their compact encodings.
	Packing = datatype.Packing
	// HashValue is the hash at a key.
	HashValue = hashtype.Value
	// HashPlace is where HashValue.From continues.
	HashPlace = hashtype.Place
	// HashField is a field with its value and expiry time.
	HashField = hashtype.Field
	// ListValue is the list at a key.
	ListValue = listtype.Value
	// SetValue is the set at a key.
	SetValue = settype.Value
	// ZSetValue is the sorted set at a key.
	ZSetValue = zsettype.Value
	// ScoredMember is an element of a sorted set.
	ScoredMember = zsettype.ScoredMember
	// ScoredMembers is a compact list of such elements.
	ScoredMembers = zsettype.ScoredMembers
	// HashWalk iterates over a set or sorted set in the order of the hashes of its members.
	HashWalk = zsettype.HashWalk
	// StreamValue is the stream at a key.
	StreamValue = streamtype.Value
	// StreamID is the ID of a stream entry.
	StreamID = streamtype.ID
	// StreamEntry is an entry of a stream.
	StreamEntry = streamtype.Entry
	// StreamGroup is a consumer group.
	StreamGroup = streamtype.Group
	// StreamConsumer is a consumer of a group.
	StreamConsumer = streamtype.Consumer
	// StreamPending is an entry that was delivered and not acknowledged.
	StreamPending = streamtype.Pending
	// StreamProducers remembers what producers have added to a stream.
	StreamProducers = streamtype.Producers
	// ProducedEntry is an entry that a producer has added.
	ProducedEntry = streamtype.ProducedEntry
	// StreamReferences finds the entries that consumer groups still need.
	StreamReferences = streamtype.References
	// StreamTrim indicates which entries StreamValue.TrimReferences deletes.
	StreamTrim = streamtype.TrimOptions
)

// DefaultPacking has Redis's defaults.
var DefaultPacking = datatype.DefaultPacking

// MaxStreamID is the highest possible ID.
var MaxStreamID = streamtype.MaxID

// Hash returns the hash at a key. row is its row, of Kind Hash, or nil.
func (tx *Txn) Hash(key []byte, row *Row) *HashValue {
	if v := tx.workspace.open(Hash); v != nil {
		return hashtype.OpenIn(&v.hash, &v.trees, StoreOf(tx), key, row)
	}
	return hashtype.Open(StoreOf(tx), key, row)
}

// List returns the list at a key. row is its row, of Kind List, or nil.
func (tx *Txn) List(key []byte, row *Row) *ListValue {
	if v := tx.workspace.open(List); v != nil {
		return listtype.OpenIn(&v.list, &v.trees, StoreOf(tx), key, row)
	}
	return listtype.Open(StoreOf(tx), key, row)
}

// Set returns the set at a key. row is its row, of Kind Set, or nil.
func (tx *Txn) Set(key []byte, row *Row) *SetValue {
	if v := tx.workspace.open(Set); v != nil {
		return settype.OpenIn(&v.set, &v.trees, StoreOf(tx), key, row)
	}
	return settype.Open(StoreOf(tx), key, row)
}

// ZSet returns the sorted set at a key. row is its row, of Kind ZSet, or nil.
func (tx *Txn) ZSet(key []byte, row *Row) *ZSetValue {
	if v := tx.workspace.open(ZSet); v != nil {
		return zsettype.OpenIn(&v.zset, &v.trees, StoreOf(tx), key, row)
	}
	return zsettype.Open(StoreOf(tx), key, row)
}

// Stream returns the stream at a key. row is its row, of Kind Stream, or nil.
func (tx *Txn) Stream(key []byte, row *Row) *StreamValue {
	if v := tx.workspace.open(Stream); v != nil {
		return streamtype.OpenIn(&v.stream, &v.trees, StoreOf(tx), key, row)
	}
	return streamtype.Open(StoreOf(tx), key, row)
}

// StoreZSet replaces the value at a key with a sorted set of different members, or deletes the key if there are none.
func (tx *Txn) StoreZSet(key []byte, members *ScoredMembers) {
	zsettype.Replace(StoreOf(tx), key, members)
}

// CollectMembers returns the elements of an iteration for StoreZSet. The iteration may be repeated.
func (tx *Txn) CollectMembers(all iter.Seq[ScoredMember]) *ScoredMembers {
	return zsettype.Collect(StoreOf(tx), all)
}

// Merge calls fn with the members of all walks and the index of their walk, until fn returns false.
func Merge(walks []*HashWalk, fn func(walk int, m ScoredMember) bool) { zsettype.Merge(walks, fn) }

// Union iterates over the members of all sets. No member is repeated.
func Union(sets []*SetValue) iter.Seq[[]byte] { return settype.Union(sets) }

// ParseInt parses a 64-bit integer that has exactly the form in which it would be printed.
func ParseInt(b []byte) (int64, bool) { return datatype.ParseInt(b) }
