package fsm

import (
	"redoubt/fsm/internal/indexing"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
)

// This file decides which rows clients see as keys. Lookups, scans, random keys and counts all use it, so that EXISTS,
// SCAN, KEYS, RANDOMKEY and DBSIZE agree. A stored row is invisible if:
//
//   - it is a spread key in a hidden slot, which is migrating in or has migrated away;
//   - it is a system row;
//   - it has expired but has not been swept yet; or
//   - it was dropped along with a search index but has not been deleted yet.
//
// The first case is decided from the key name, without reading the row: lookups are redirected (checkKey), since the
// key may exist on another shard, and iterators skip it (ownershipOf). visibilityOf handles the rest.

// visibility indicates whether clients see a row, or why they do not.
type visibility uint8

const (
	visible visibility = iota
	missingRow
	systemRow
	expiredRow
	droppedRow
)

// visibilityOf classifies a row of the current database, which may be nil. dropped is the result of Txn.dropped.
//
// It has two side effects. Searching dropped adds to the call's cost, so changing which rows a logged call classifies
// requires a version gate. And a read that sees a row expire ahead of the log is marked for a retry: see callClock.
func (tx *Txn) visibilityOf(key []byte, row *Row, dropped indexing.Dropped) visibility {
	switch {
	case row == nil:
		return missingRow
	case row.Kind == datatype.System:
		return systemRow
	}
	return tx.visibilityOfKey(key, row.ExpireAt, dropped)
}

// visibilityOfKey is like visibilityOf, for a client key when only its expiry time is known.
func (tx *Txn) visibilityOfKey(key []byte, expireAt int64, dropped indexing.Dropped) visibility {
	switch {
	case tx.clock.hasExpired(expireAt):
		return expiredRow
	case tx.isDropped(dropped, key):
		return droppedRow
	}
	return visible
}

// isDropped reports whether a key is a dropped document. Writing a key takes it out of the set, but a draft leaves the
// indexes to its commit, and so has to remember its writes.
func (tx *Txn) isDropped(dropped indexing.Dropped, key []byte) bool {
	return dropped.Has(key) && (tx.mode != modeDraft || !tx.hasWritten(key))
}

// noneDropped is for a caller to which dropped documents count as visible.
var noneDropped indexing.Dropped

// dropped returns the dropped documents of the current database. A loop over keys calls it once.
func (tx *Txn) dropped() indexing.Dropped {
	if !tx.HasIndexes() {
		return noneDropped
	}
	return tx.indexes().Hides()
}

// droppedFor is dropped for a single row, which may be nil. It skips the search for strings, which cannot be documents.
func (tx *Txn) droppedFor(row *Row) indexing.Dropped {
	if row == nil || row.Kind == String {
		return noneDropped
	}
	return tx.dropped()
}

// droppedForCounts is dropped for counts and random keys, which include these documents before gate.OneVisibility.
func (tx *Txn) droppedForCounts() indexing.Dropped {
	if tx.Version() < gate.OneVisibility {
		return noneDropped
	}
	return tx.dropped()
}

// findsPieces reports whether a lookup treats the system row at a key like the row of a client. That is for the pieces
// of a draft, if the caller has asked for them. Before gate.OneVisibility every lookup finds them.
func (tx *Txn) findsPieces(key []byte, asked bool) bool {
	return (asked || tx.Version() < gate.OneVisibility) && !layout.IsTimesKey(key) && !layout.IsIndexKey(key)
}

// survivesDelete reports whether a key has a system row that a client's deletion treats as missing. Without its
// companion row, no sweep would find the expired fields of a hash. The rows of indexes need no such care, because
// indexing.Keeper rejects every change of them.
func (tx *Txn) survivesDelete(key []byte) bool {
	if !layout.IsSystemKey(key) || layout.IsIndexKey(key) || tx.Version() < gate.OneVisibility {
		return false
	}
	tx.checkKey(key, true)
	tx.AddCost(lookupCost)
	row := tx.findKey(key)
	return row != nil && row.Kind == datatype.System
}

// ownershipOf returns the ownership that hides slots of a database, or nil if none are hidden.
func (tx *Txn) ownershipOf(db int) *Ownership {
	if db != tx.ks.SpreadDB() {
		return nil
	}
	return tx.Ownership()
}

// Count returns the number of keys that clients see in a logical database.
func (tx *Txn) Count(db int) int64 {
	// Classifying every row would be too slow, so subtract each invisible category as a whole. The counters already
	// exclude hidden slots and system rows. A document that is both dropped and expired must only be subtracted once.
	defer tx.Use(tx.Use(db))
	dropped := tx.droppedForCounts()
	keys, _ := tx.ks.Visible(db)
	expired := tx.countExpiring(tx.ExpiredUntil(), func(key []byte, at int64) bool {
		return tx.visibilityOfKey(key, at, dropped) == expiredRow && !tx.isDropped(dropped, key)
	})
	return keys - expired - dropped.Len()
}

// countExpiring counts the keys in the current database that expire by until and satisfy test, among those counted by
// keyspace.State.Visible. The expiry table does not store kinds, so system rows are recognized by name.
func (tx *Txn) countExpiring(until int64, test func(key []byte, at int64) bool) (n int64) {
	o := tx.ownershipOf(tx.db)
	tx.walkExpiring(tx.db, until, func(at int64, key []byte) bool {
		if !layout.IsSystemKey(key) && (o == nil || !o.Hides(o.Place(tx.db, key))) && test(key, at) {
			n++
		}
		tx.AddWork(lookupCost + int64(len(key))/loadedBytesPerUnit)
		return !tx.clock.needsLogTime // the reply will be discarded
	})
	return n
}

// Stored returns the number of keys of the current database, and how many of them have an expiry time. It reads no
// rows, so it includes expired keys and dropped documents that are not deleted yet.
func (tx *Txn) Stored() (keys, expires int64) { return tx.ks.Visible(tx.db) }
