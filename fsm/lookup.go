package fsm

import (
	"slices"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
)

// Lookup returns the row of a key, or nil if clients see none. A write deletes a row that has expired or was dropped
// with its index, because it must not build on that row.
func (tx *Txn) Lookup(key []byte) *Row { return tx.lookup(key, false) }

// lookup is Lookup. If pieces is set, it also finds the pieces of a draft.
func (tx *Txn) lookup(key []byte, pieces bool) *Row {
	tx.checkKey(key, false)
	row := tx.findKey(key)
	dropped := tx.droppedFor(row)
	seen := tx.visibilityOf(key, row, dropped)
	if seen == systemRow {
		if tx.findsPieces(key, pieces) {
			seen = tx.visibilityOfKey(key, row.ExpireAt, dropped)
		} else {
			row = nil // it costs as much as a missing row
		}
	}
	if tx.mode == modeDraft {
		tx.draft.watch(tx, key, row, seen)
	}
	tx.AddCost(tx.cost.lookup(row))
	if row != nil && (row.Kind == String || row.IsInParts()) {
		size := int64(row.ValueSize())
		if tx.rows.NoValue {
			size = min(size, layout.LongStringRow)
		} else if tx.rows.Lazy {
			size = min(size, layout.LongRow)
		}
		tx.AddWork(loadCost(size))
	}
	switch {
	case !tx.mode.intendsWrite():
	case seen == expiredRow && !tx.ks.KeepsExpired(tx.db):
		tx.putRow(key, Row{})
		tx.noteExpired(key)
	case seen == droppedRow:
		tx.putRow(key, Row{})
		tx.Notify(EventGeneric, "del", key)
	}
	if tx.lookups.count(tx.db, seen == visible) {
		tx.NotifyKeyMiss(key)
	}
	if seen != visible {
		return nil
	}
	if !tx.mode.isReplicated() && !tx.rows.NoTouch {
		tx.store.Cache().SampleRead(tx.space(), key, row)
	}
	return row
}

// LookupLazy is Lookup for commands that access strings through LongString. A string that is stored in parts and too
// large for the cache is not loaded; the returned row then has Kind LongString and holds only the length.
func (tx *Txn) LookupLazy(key []byte) *Row { return tx.lookupAs(key, 0) }

// LookupHeader is LookupLazy for commands that need at most the length of a string. It leaves far shorter strings on
// disk.
func (tx *Txn) LookupHeader(key []byte) *Row { return tx.lookupAs(key, headerOnly) }

// Peek is a LookupHeader that does not count as a use of the key.
func (tx *Txn) Peek(key []byte) *Row { return tx.lookupAs(key, headerOnly|neverTouch) }

// Touch is a LookupHeader that counts as a use of the key even if the client has set NO-TOUCH.
func (tx *Txn) Touch(key []byte) *Row { return tx.lookupAs(key, headerOnly|alwaysTouch) }

// Release recycles a row, so that a read of many keys only needs memory for one. The row's value stays valid.
func (tx *Txn) Release(row *Row) { tx.rows.Release(row) }

// lookupOptions are flags that modify LookupLazy.
type lookupOptions uint8

const (
	headerOnly lookupOptions = 1 << iota
	neverTouch
	alwaysTouch
	withPieces // see findsPieces
)

func (tx *Txn) lookupAs(key []byte, options lookupOptions) *Row {
	noTouch := tx.rows.NoTouch
	defer func() {
		tx.rows.Lazy = false
		tx.rows.NoValue = false
		tx.rows.NoTouch = noTouch
	}()
	tx.rows.Lazy = true
	tx.rows.NoValue = options&headerOnly != 0
	tx.rows.NoTouch = options&neverTouch != 0 || noTouch && options&alwaysTouch == 0
	return tx.lookup(key, options&withPieces != 0)
}

// cleanMax limits the bytes of unmodified rows that the writer retains. A call may read an entire collection, and
// retaining all its pages would cost as much as looking them up.
const cleanMax = 512 << 10

// find returns the row of a key, whether or not clients see it, or nil.
func (tx *Txn) find(space uint32, hash uint64, key []byte) *Row {
	row, _ := tx.findChange(space, hash, key)
	return row
}

// findChange is like find, but also returns the change that holds the row, if any.
func (tx *Txn) findChange(space uint32, hash uint64, key []byte) (*Row, *changeset.Change) {
	tx.entry.work.Rows++
	if !tx.InLog() {
		return tx.rows.Row(space, hash, key), nil
	}
	if c := tx.changes.Find(space, hash, key); c != nil {
		if tx.mode == modeBetween && tx.request.quota.ask != nil {
			tx.replies.seen.add(c)
		}
		return c.Row.OrNil(), c
	}
	if tx.rows.Detached() || !tx.mode.writes() || tx.changes.CleanBytes() >= tx.env.scaled(cleanMax) {
		return tx.rows.Row(space, hash, key), nil
	}
	// A write usually changes the row next, so keep it to save a second lookup.
	var stored layout.RowInfo
	row := tx.rows.RowAndInfo(space, hash, key, &stored)
	if tx.failed() || row != nil && row.IsInParts() {
		return row, nil
	}
	return row, tx.changes.Add(space, hash, key, row, &stored)
}

// findKey is find for a key of the current database.
func (tx *Txn) findKey(key []byte) *Row {
	row, c := tx.findChange(tx.space(), layout.KeyHash(key), key)
	tx.workspace.noteKey(c)
	return row
}

// CountLookups sets whether the lookups of the current call count as keyspace hits and misses, and whether a
// missing key causes a keymiss event, if the settings include that event.
func (tx *Txn) CountLookups(count, notify bool) {
	tx.lookups.enable(count, notify && tx.ks.Settings.Events&EventKeyMiss != 0)
}

// lookupCounter counts the keyspace hits and misses of a transaction, which are reported together.
type lookupCounter struct {
	byDB     [keyspace.AllDatabases]struct{ hits, misses uint32 }
	dbs      int  // from here on, byDB is zero
	counts   bool // lookups are counted
	notifies bool // a counted miss causes a keymiss event
	aside    bool // see Call.Aside
}

func (c *lookupCounter) beginCall(aside bool) {
	c.counts = false
	c.notifies = false
	c.aside = aside
}

func (c *lookupCounter) enable(count, notify bool) {
	c.counts = count && !c.aside
	c.notifies = notify
}

// count counts a lookup, and reports whether it causes a keymiss event.
func (c *lookupCounter) count(db int, hit bool) (notify bool) {
	if !c.counts {
		return false
	}
	c.dbs = max(c.dbs, db+1)
	if hit {
		c.byDB[db].hits++
		return false
	}
	c.byDB[db].misses++
	return c.notifies
}

// suspend stops counting. It returns the argument for resume.
func (c *lookupCounter) suspend() (counted bool) {
	counted = c.counts
	c.counts = false
	return counted
}

func (c *lookupCounter) resume(counted bool) { c.counts = counted }

func (c *lookupCounter) discard() {
	clear(c.byDB[:c.dbs])
	c.dbs = 0
}

// report moves the counts to the statistics of the machine.
func (c *lookupCounter) report(to *counters) {
	for db, n := range c.byDB[:c.dbs] {
		if n.hits > 0 {
			to.databases[db].hits.Add(uint64(n.hits))
		}
		if n.misses > 0 {
			to.databases[db].misses.Add(uint64(n.misses))
		}
	}
	c.discard()
}

// Watch returns the current version of a key in the current database.
func (tx *Txn) Watch(key []byte) Watched {
	w := Watched{DB: tx.db, Key: key}
	if row := tx.LookupHeader(key); row != nil {
		w.Space = tx.space()
		w.Version = tx.VersionOf(row)
	}
	return w
}

// hasChanged reports whether a watched key has another version now. It runs in a mode that only reads, so it does not
// even delete an expired key. A key that the shard does not serve counts as changed.
func (tx *Txn) hasChanged(w Watched) bool {
	if o := tx.Ownership(); o != nil &&
		(o.Suspended || w.DB != 0 && o.Placement == nil || o.Hides(o.Place(w.DB, w.Key))) {
		return true
	}
	tx.db = w.DB
	tx.lookups.suspend()
	now := tx.Watch(w.Key)
	return now.Version != w.Version || now.Space != w.Space
}

func (tx *Txn) anyChanged(watched []Watched) bool { return slices.ContainsFunc(watched, tx.hasChanged) }
