package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/replication"
)

// expiringKey is a key in the expiry table.
type expiringKey struct {
	at  int64
	db  int
	key []byte
}

// A sweep collects keys until their names have sweepNamesMax bytes in one database. It deletes keys until it has
// changed sweepBytesMax bytes, or has cost as much as an entry may.
const sweepNamesMax, sweepBytesMax = 1 << 20, 4 << 20

// Sweep deletes up to limit expired keys and fields of hashes in all databases, oldest first, and returns how many.
// Keys with the same time are deleted in the order of databases and storage, so that all nodes delete the same ones. It
// deletes fewer if they have many bytes. The garbage of trims counts like keys.
func (tx *Txn) Sweep(limit int) (swept int) {
	s := sweep{
		tx:    tx,
		limit: limit,
	}
	tx.runAs(modeOverride, func() { swept = s.run() }) // otherwise one locked key would stall the expiry of all keys
	return swept
}

// A sweep is one execution of Txn.Sweep. Like a command, it uses the transaction and is not a part of it.
type sweep struct {
	tx    *Txn
	limit int
	keys  int // deleted so far
	parts int // fields, and the equivalent of garbage, deleted so far
	steps int // the equivalent of the work on indexes
}

func (s *sweep) left() int { return s.limit - s.keys - s.parts - s.steps }

func (s *sweep) run() int {
	tx := s.tx
	if !tx.mayChange() {
		return 0
	}
	found := s.oldest(tx.beginChore())
	s.readExpired(found)
	back := tx.db
	var swept [keyspace.AllDatabases]bool
	for i := 0; i < len(found) && s.left() > 0 && (i == 0 || !s.sweptEnough(0)); i++ {
		d := &found[i]
		tx.db = d.db
		swept[d.db] = true
		switch t := taskAt(d.db, d.key); {
		case t.kind == freeGarbage:
			s.parts += s.sweepGarbage(t, s.left())
		case t.kind == stepIndexes:
			s.steps += s.sweepIndexes(t)
		case s.isTimes(d.key):
			s.parts += s.sweepFields(d, s.left())
		default:
			s.sweepKey(d)
			s.keys++
		}
	}
	tx.db = back
	for db := range swept {
		if swept[db] { // move the cursor to the next key that expires, for Machine.ExpireDue
			tx.walkPending(db, tx.Now(), func(int64, []byte) bool { return false })
		}
	}
	if tx.failed() {
		return 0
	}
	tx.env.counters.expired.Add(uint64(s.keys))
	tx.env.counters.swept.Add(int64(s.keys + s.parts))
	return s.keys + s.parts + s.steps
}

// oldest returns the expired keys that the sweep may delete. If bounded is set, long names shorten the list.
func (s *sweep) oldest(bounded bool) (found []expiringKey) {
	for db := range keyspace.AllDatabases {
		if s.tx.ks.KeepsExpired(db) {
			continue
		}
		left, names := s.limit, 0
		s.tx.walkExpiring(db, s.tx.ExpiredUntil(), func(at int64, key []byte) bool {
			if left == 0 || bounded && names >= sweepNamesMax {
				return false
			}
			if s.tx.isFrozen(db, key) {
				return true
			}
			found = append(found, expiringKey{at, db, bytes.Clone(key)})
			left, names = left-1, names+len(key)
			return true
		})
	}
	slices.SortStableFunc(found, func(a, b expiringKey) int { return cmp.Compare(a.at, b.at) })
	return found[:min(len(found), max(s.limit, 0))]
}

// sweptEnough reports whether the sweep must end. more is what it has read besides the rows that it has changed.
func (s *sweep) sweptEnough(more int) bool {
	tx := s.tx
	enough := tx.changes.Charged()+int64(more) >= tx.env.scaled(sweepBytesMax) ||
		tx.Cost() >= tx.env.scaled(entryCostMax)
	return enough && tx.Version() >= gate.BoundedChores
}

// readExpired prefetches what sweepKey needs to know of these keys, if the disk is slow.
func (s *sweep) readExpired(keys []expiringKey) {
	tx := s.tx
	if !tx.env.readAhead.slowDisk {
		return
	}
	lookups := make([]Prefetch, len(keys))
	for i := range keys {
		lookups[i] = func(tx *Txn) {
			tx.db = keys[i].db
			tx.PrefetchReplaced(keys[i].key)
		}
	}
	tx.env.readAhead.start(lookups)()
}

// sweepKey deletes a key that the expiry table lists.
func (s *sweep) sweepKey(d *expiringKey) {
	tx := s.tx
	before := tx.putRow(d.key, Row{})
	if before.ExpireAt != d.at {
		tx.Fail(fmt.Errorf("the expiry table has key %q at %d, its row at %d",
			layout.Shorten(d.key), d.at, before.ExpireAt))
	}
	if !before.System {
		tx.Notify(EventExpired, "expired", d.key)
	}
}

// isTimes reports whether a key belongs to the companion row of a hash with expiring fields. That row is missing if
// the sweep has deleted the whole hash already.
func (s *sweep) isTimes(key []byte) bool {
	tx := s.tx
	if !layout.IsTimesKey(key) {
		return false
	}
	row := tx.findKey(key)
	return row == nil || row.Kind == datatype.System
}

// sweepFields deletes up to limit expired fields of the hash whose companion row is d, and returns how many.
func (s *sweep) sweepFields(d *expiringKey, limit int) int {
	tx := s.tx
	key := layout.TimedKey(d.key)
	row := tx.findKey(key)
	if row == nil || row.FieldsDue() != d.at || row.ExpireAt != 0 && row.ExpireAt <= tx.clock.now {
		tx.storeTimes(d.key, Row{}) // the key expires as a whole
		return 1
	}
	if tx.visibilityOf(key, row, tx.dropped()) == droppedRow {
		// Storing it would count as a write after the drop, which spares a document.
		tx.Delete(key)
		return 1
	}
	swept, deleted := 0, false
	tx.Internal().InStyle(replication.ByElements, func() {
		swept, deleted = registry.Of(row.Kind).SweepFields(StoreOf(tx), key, row, limit, s.sweptEnough)
	})
	if deleted {
		tx.Notify(EventGeneric, "del", key)
	}
	return swept
}

// sweptPerKey is how many bytes of pages count as one key towards the limit of a sweep.
const sweptPerKey = 4 << 10

// sweepGarbage deletes garbage of the collection that a task names, with the effort of up to limit keys. It returns
// the effort that it has spent, in keys.
func (s *sweep) sweepGarbage(t task, limit int) int {
	tx, key := s.tx, t.key
	effort := btree.Effort{Left: int64(limit) * tx.env.scaled(sweptPerKey)}
	taskQueue{tx}.run(t, func() taskOutcome {
		switch frozen := tx.isFrozen(tx.db, key); {
		case frozen && tx.findKey(key).HasGarbage():
			return taskPaused
		case !frozen && s.freePages(key, &effort):
			return taskContinues
		}
		return taskDone
	})
	return max(1, limit-int(max(effort.Left, 0)/tx.env.scaled(sweptPerKey)))
}

// sweepIndexes does a step of building and dropping the indexes of the database that a task names. That ends the sweep,
// so it returns what is left of the limit. No index is built while the data set is too large for writes.
func (s *sweep) sweepIndexes(t task) int {
	tx := s.tx
	taskQueue{tx}.run(t, func() taskOutcome {
		switch worked, paused := tx.indexes().Step(!tx.OverMemoryLimit()); {
		case worked:
			return taskContinues
		case paused:
			return taskPaused
		}
		return taskDone
	})
	return s.left()
}

// freePages deletes garbage of the collection at a key, and reports whether some is left.
func (s *sweep) freePages(key []byte, effort *btree.Effort) (left bool) {
	tx := s.tx
	defer func(noTouch bool) { tx.rows.NoTouch = noTouch }(tx.rows.NoTouch)
	tx.rows.NoTouch = true
	row := tx.findKey(key)
	if !row.HasGarbage() {
		return false
	}
	next := *row
	next.Value = registry.Of(row.Kind).Free(StoreOf(tx), key, row, effort)
	tx.storeUnseen(key, next)
	return next.HasGarbage()
}
