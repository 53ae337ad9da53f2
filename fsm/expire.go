package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
)

// Count returns the number of keys in a logical database that have not expired.
func (tx *Txn) Count(db int) int64 {
	keys, _ := tx.ks.dbs[db].visible()
	return keys - tx.dueCount(db)
}

// Expires returns how many of these keys have an expiry time.
func (tx *Txn) Expires(db int) int64 {
	_, expires := tx.ks.dbs[db].visible()
	return expires - tx.dueCount(db)
}

// maxExpiry is later than the expiry time of any key.
const maxExpiry = math.MaxInt64 - 1

// dueCount returns the number of expired rows that no sweep has deleted yet, without those that clients never saw.
func (tx *Txn) dueCount(db int) (n int64) {
	tx.walkDue(db, func(at int64, key []byte) bool {
		if !isInternal(key) {
			n++
		}
		tx.isPast(at)
		return !tx.needsLogTime // the reply will be discarded
	})
	return n
}

// walkDue calls fn with the expired keys of a database, oldest first, until it returns false. key is valid
// until fn returns.
func (tx *Txn) walkDue(db int, fn func(at int64, key []byte) bool) {
	tx.walkExpiring(db, tx.ExpiredUntil(), fn)
}

// walkExpiring is walkDue with the keys that expire up to a time.
func (tx *Txn) walkExpiring(db int, at int64, fn func(at int64, key []byte) bool) {
	d := &tx.ks.dbs[db]
	if d.expires == 0 {
		return
	}
	from := tx.expiryFrom(db)
	if from > at {
		if tx.Version() >= 2 {
			tx.costWalk() // on other nodes, the bound may be lower
		}
		return
	}
	if tx.changes != nil {
		tx.costWalk()
		tx.walkPending(db, at, fn)
		return
	}
	it := tx.walkIter(appendExpiryBound(nil, d.space, from), appendExpiryBound(nil, d.space, at+1))
	if it == nil {
		return
	}
	defer tx.closeWalk(it)
	for ok := it.First(); ok; ok = it.Next() {
		at, key, err := splitExpiryKey(it.Key())
		if err != nil {
			tx.Fail(fmt.Errorf("%w %q in the expiry table", err, shorten(it.Key())))
			return
		}
		if !fn(at, key) {
			return
		}
	}
}

// expiryFrom returns a time that is not later than the first expiry time in a database.
func (tx *Txn) expiryFrom(db int) int64 {
	switch {
	case tx.snapshot != nil: // the bounds belong to a later state
		return 0
	case tx.changes == nil:
		return tx.m.expiryBound[db].Load()
	case tx.ks.dbs[db].space != tx.m.ks.dbs[db].space:
		return 0
	}
	return min(tx.m.expiryBound[db].Load(), tx.changes.minExpire)
}

// expiringKey is a key in the expiry table.
type expiringKey struct {
	at  int64
	db  int
	key []byte
}

// Sweep deletes up to limit expired keys and fields of hashes in all databases, oldest first, and returns how many. Those
// with the same time are deleted in the order of databases and storage, so that all nodes delete the same ones.
func (tx *Txn) Sweep(limit int) int {
	if !tx.write {
		tx.Fail(errWriteInRead)
		return 0
	}
	var found []expiringKey
	for db := range allDatabases {
		if tx.ks.keepsExpired(db) {
			continue
		}
		left := limit
		tx.walkDue(db, func(at int64, key []byte) bool {
			if left == 0 {
				return false
			}
			found = append(found, expiringKey{at, db, bytes.Clone(key)})
			left--
			return true
		})
	}
	slices.SortStableFunc(found, func(a, b expiringKey) int { return cmp.Compare(a.at, b.at) })
	found = found[:min(len(found), max(limit, 0))]
	tx.readExpired(found)
	back := tx.db
	swept := [allDatabases]bool{}
	keys, fields := 0, 0
	for i := range found {
		if keys+fields >= limit {
			break
		}
		d := &found[i]
		if tx.db = d.db; tx.isTimes(d.key) {
			fields += tx.sweepFields(d, limit-keys-fields)
		} else {
			tx.sweepKey(d)
			keys++
		}
		swept[found[i].db] = true
	}
	tx.db = back
	for db := range swept {
		if swept[db] { // find out when the next key expires: see ExpireDue
			tx.walkPending(db, tx.now, func(int64, []byte) bool { return false })
		}
	}
	if tx.err != nil {
		return 0
	}
	tx.m.expired.Add(uint64(keys))
	return keys + fields
}

// readExpired reads what sweepKey needs to know of these keys, if calls have to wait for the disk.
func (tx *Txn) readExpired(keys []expiringKey) {
	if !tx.slowDisk {
		return
	}
	lookups := make([]Prefetch, len(keys))
	for i := range keys {
		lookups[i] = func(tx *Txn) {
			tx.db = keys[i].db
			tx.PrefetchReplaced(keys[i].key)
		}
	}
	tx.readTogether(lookups)()
}

// sweepKey deletes a key that the expiry table lists.
func (tx *Txn) sweepKey(d *expiringKey) {
	tx.db = d.db
	before := tx.putRow(d.key, Row{})
	if before.expireAt != d.at {
		tx.Fail(fmt.Errorf("the expiry table has key %q at %d, its row at %d", shorten(d.key), d.at, before.expireAt))
	}
	if !before.unfinished {
		tx.Notify(EventExpired, "expired", d.key)
	}
}

// ExpireDue reports whether a key has expired at now, in milliseconds since 1970, so that a sweep would find
// something. It usually needs no lookup.
func (m *Machine) ExpireDue(now int64) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.closed {
		return false
	}
	for db := range m.expiryBound {
		bound := m.expiryBound[db].Load()
		if m.ks.dbs[db].expires == 0 || bound > now || m.ks.keepsExpired(db) {
			continue
		}
		// Ask the buffers first, because their rows may reach the engine at any time.
		buffered := m.bufferedExpiry()
		// The earliest row in the buffers may have been replaced since. The sweep that follows then finds
		// nothing but the next time.
		if f := &m.firstExpiries[db]; f.space == m.ks.dbs[db].space {
			buffered = max(buffered, f.at)
		}
		first, err := m.firstExpiry(db, bound, min(buffered, now+1))
		if err != nil {
			m.fail(fmt.Errorf("read the expiry table: %w", located(err)))
			return false
		}
		at := min(first.at, buffered)
		// Nothing is published while the lock is held, so the table is still the one that first was read
		// from.
		m.expiryBound[db].CompareAndSwap(bound, at)
		if at <= now {
			return true
		}
	}
	return false
}

// firstExpiry returns the first row of a database's expiry table that is valid in the engine and not changed by
// the buffers, or one with the highest time. Starting at the bound from avoids walking over deleted rows. From the time
// enough on any row will do: the buffers may have changed all that follow.
func (m *Machine) firstExpiry(db int, from, enough int64) (expiryRow, error) {
	space := m.ks.dbs[db].space
	it, err := m.db.NewIter(m.firstExpiries.after(db, space, from).options())
	if err != nil {
		return expiryRow{}, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		row, err := splitExpiryRow(it.Key())
		if err != nil {
			it.Close()
			return expiryRow{}, err
		}
		if e := m.buffered(space, keyHash(row.key), row.key); e == nil || e.row.ExpireAt == row.at || row.at >= enough {
			return row.clone(), it.Close()
		}
	}
	return expiryRow{space: space, at: math.MaxInt64}, it.Close()
}

// raiseExpiryBounds finds the beginning of each expiry table, so that a search does not walk over deleted
// rows. The caller holds the lock, and the buffers are empty.
func (m *Machine) raiseExpiryBounds() (from firstExpiries, err error) {
	for db := range m.expiryBound {
		bound := m.expiryBound[db].Load()
		if m.ks.dbs[db].expires == 0 {
			continue
		}
		first, err := m.firstExpiry(db, bound, math.MaxInt64)
		if err != nil {
			return from, err
		}
		m.expiryBound[db].CompareAndSwap(bound, first.at)
		from[db] = first
	}
	return from, nil
}

// lowerExpiryBounds keeps the bounds valid for the expiry times that are about to become visible.
func (m *Machine) lowerExpiryBounds(tx *Txn) {
	tx.firstExpiries.lower(tx.changes.expiring.unsorted())
	m.firstExpiries = tx.firstExpiries
	for db := range m.expiryBound {
		if tx.ks.dbs[db].space != m.ks.dbs[db].space {
			m.expiryBound[db].Store(0)
		} else if at := tx.changes.minExpire; at != math.MaxInt64 {
			m.expiryBound[db].Store(min(at, m.expiryBound[db].Load()))
		}
	}
}
