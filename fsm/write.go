package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/payload"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

// Put inserts or replaces a row. It copies key and Value, and sets Version. A row that has expired already
// is stored, but no lookup will find it.
func (tx *Txn) Put(key []byte, row Row) {
	if v := row.Value; len(v) < payload.LongArgMin || len(v) != len(tx.entry.lasting) || &v[0] != &tx.entry.lasting[0] {
		row.Value = bytes.Clone(v)
	}
	tx.putShared(key, &row)
}

// PutShared is Put without a copy of Value. Value must never be changed afterwards, and may be shared
// with another row.
func (tx *Txn) PutShared(key []byte, row Row) { tx.putShared(key, &row) }

func (tx *Txn) putShared(key []byte, row *Row) {
	if row.Kind == 0 {
		tx.Fail(errors.New("a row without a kind"))
	}
	var r replacement
	tx.swapRow(key, row, &r)
	tx.dropReplaced(&r)
}

// Delete deletes a key and reports whether it existed for clients.
func (tx *Txn) Delete(key []byte) bool { return !tx.survivesDelete(key) && tx.deleteRow(key) }

// deleteRow is Delete for any row, also a system row.
func (tx *Txn) deleteRow(key []byte) bool {
	if tx.mode == modeTry && !tx.hasKey(key) {
		return false
	}
	tx.watchReplaced(key)
	changed := tx.result.needsLog
	// Avoid loading the row, which may be on disk. That splits the visibility check in two: whether the key was dropped
	// must be checked before the deletion clears that mark, while its expiry time is only known afterwards.
	dropped := tx.isDropped(tx.dropped(), key)
	before := tx.putRow(key, Row{})
	tx.result.needsLog = changed || before.Exists
	if before.Exists && tx.clock.hasExpired(before.ExpireAt) {
		tx.noteExpired(key)
		return false
	}
	if dropped {
		tx.Notify(EventGeneric, "del", key)
	}
	return before.Exists && !dropped
}

// SetExpire changes the expiry time of a key, in milliseconds since 1970, 0 for never. It reports whether
// the key existed and had not expired.
func (tx *Txn) SetExpire(key []byte, at int64) bool {
	row := tx.Lookup(key)
	if row == nil {
		return false
	}
	changed := *row
	changed.ExpireAt = at
	if tx.InStyle(replication.ByCall, func() { tx.putRow(key, changed) }) {
		tx.replicateExpiry(key, at)
	}
	return true
}

// putRow stores the row of a key in the current database, or deletes it if its Kind is 0. It updates
// counters and sums and returns the info of the old row. If the old row was a collection with pages, the
// pages are deleted, unless row is the same collection.
func (tx *Txn) putRow(key []byte, row Row) (before layout.RowInfo) {
	var r replacement
	tx.swapRow(key, &row, &r)
	tx.dropReplaced(&r)
	return r.before
}

// A replacement describes the old and the new row of a key. It stays zero if nothing is stored.
type replacement struct{ before, after layout.RowInfo }

// dropReplaced deletes the pages of the old row, unless the new row has them.
func (tx *Txn) dropReplaced(r *replacement) {
	if id := r.before.Collection; id != 0 && id != r.after.Collection {
		tx.changes.DropPages(tx.space(), id)
	}
}

// swapRow is putRow without deleting pages. It fills in r.
func (tx *Txn) swapRow(key []byte, row *Row, r *replacement) {
	if tx.Ownership() != nil {
		tx.checkKey(key, true)
		tx.checkProposal(key, row)
	}
	tx.storeRow(key, *row, r)
	if len(key) > KeyBytesMax {
		tx.boundLongKey(key, row, r)
	}
	before, after := &r.before, &r.after
	growth := after.Bytes - before.Bytes
	if after.Collection != before.Collection && tx.Version() >= gate.ProportionalCost {
		growth -= row.PageBytes() // they were paid for when they were stored, and RENAME leaves them where they are
	}
	tx.costStore(len(row.Value), growth)
	if before.Collection == 0 { // some nodes have to read the old row to get its sum
		tx.AddWork(loadCost(before.Bytes - after.Bytes))
	}
	tx.changeDB(tx.db).Replace(&r.before, &r.after)
	tx.checkKeyLock(key, before, after)
	tx.updateFieldExpiryRow(key, before.FieldsDue, after.FieldsDue)
	if after.Collection != 0 && row.HasGarbage() {
		taskQueue{tx}.add(freeGarbage, key)
	}
	if after.Exists && row.Kind != datatype.System && tx.mode != modeDraft { // for a draft, CommitDraft finds out
		expired := tx.clock.hasExpired(before.ExpireAt)
		if expired {
			tx.noteExpired(key)
		}
		if expired || !before.Exists {
			tx.Notify(EventNew, "new", key)
		}
	}
	if tx.hasTarget() {
		tx.replicateRow(key, row, before)
	}
	if tx.HasIndexes() && !tx.failed() {
		tx.indexes().Changed(key, *row, *before)
	}
}

// storeRow stores a row, or deletes it if its Kind is 0. It fills in r.
func (tx *Txn) storeRow(key []byte, row Row, r *replacement) {
	if !tx.mayChange() {
		return
	}
	if row.Kind != 0 {
		row.Version = tx.ks.NextVersion(tx.entry.index, tx.clock.now)
		if row.ExpireAt < 0 { // the expiry table has no order for negative times
			row.ExpireAt = 1
		}
	}
	tx.storeVersion(key, &row, r)
}

// storeVersion is storeRow for a row that has its version already.
func (tx *Txn) storeVersion(key []byte, row *Row, r *replacement) {
	c := tx.workspace.key(tx.space(), key)
	if c != nil && row.Kind != 0 && !tx.failed() {
		tx.entry.work.Rows++
	} else {
		c = tx.changeOf(tx.space(), layout.KeyHash(key), key, row.Kind == 0)
	}
	if c == nil {
		return
	}
	c.Describe(row, &r.before, &r.after)
	tx.changes.SetRow(c, row, r.after.Sum)
	tx.noteStored(c.Hash, r)
	tx.boundBytes()
}

// changeOf returns the change of a row or a page that is about to be stored or deleted. It returns nil if there is
// nothing to delete, or after an error.
func (tx *Txn) changeOf(space uint32, hash uint64, key []byte, deletes bool) *changeset.Change {
	tx.entry.work.Rows++
	c := tx.changes.Find(space, hash, key)
	switch {
	case c != nil:
	case tx.mode == modeDraft && space&layout.PageBit != 0 && isDraftCollection(binary.BigEndian.Uint64(key)):
		if !deletes { // the state has no pages of a draft
			c = tx.changes.Add(space, hash, key, nil, &layout.RowInfo{})
		}
	default:
		var stored layout.RowInfo
		if row := tx.rows.Info(space, hash, key, &stored); stored.Exists || !deletes {
			c = tx.changes.Add(space, hash, key, row, &stored)
		}
	}
	if c == nil || deletes && c.Bytes() == 0 || tx.failed() {
		return nil
	}
	return c
}

// expectInfo saves changeOf a lookup by supplying the known info of a key's published row. If that row exists, it must
// be replaced before the key is looked up.
func (tx *Txn) expectInfo(key []byte, stored *layout.RowInfo) {
	if space, hash := tx.space(), layout.KeyHash(key); tx.changes.Find(space, hash, key) == nil {
		tx.changes.Add(space, hash, key, nil, stored)
	}
}

// FlushDB deletes all keys of a logical database. That takes two range deletions, however many keys there
// are.
func (tx *Txn) FlushDB(db int) {
	if !tx.mayChange() {
		return
	}
	if db == tx.ks.SpreadDB() {
		tx.noteFlush()
	}
	if db < Databases {
		tx.noteReplaced(db) // Redis reports the flush of an empty database, too
	}
	if d := tx.changeDB(db); d.Keys != 0 {
		tx.replicasIn(db).Add("FLUSHDB", []byte("ASYNC"))
		tx.changes.DropSpace(d.Space)
		tx.Fail(tx.ks.Renew(db))
	}
}

// SwapDB exchanges the contents of two logical databases.
func (tx *Txn) SwapDB(a, b int) {
	if tx.mayChange() {
		x := tx.changeDB(a)
		y := tx.changeDB(b)
		*x, *y = *y, *x
		tx.Replicas().Add("SWAPDB", resp.Decimal(int64(a)), resp.Decimal(int64(b)))
		tx.noteReplaced(a)
		tx.noteReplaced(b)
		if a != b {
			tx.noteArrival(a)
			tx.noteArrival(b)
		}
	}
}

// Rename renames a key within its database, replacing any key that has the new name. The pages of a collection stay
// where they are. Rename reports whether the key existed.
func (tx *Txn) Rename(from, to []byte) bool {
	row := tx.Lookup(from)
	if row == nil {
		return false
	}
	tx.overwrite(to, *row)
	tx.swapRow(from, &Row{}, new(replacement)) // the pages belong to the new key
	return true
}

// overwrite stores a row that comes from another key. Redis deletes the target first, so the event "new" is published
// even if the target existed.
func (tx *Txn) overwrite(key []byte, row Row) {
	tx.watchReplaced(key)
	before := tx.putRow(key, row)
	if before.Exists && !tx.clock.hasExpired(before.ExpireAt) {
		tx.Notify(EventNew, "new", key)
	}
}

// CopyTo stores a copy of row, which is in the current database, under a key of any database.
func (tx *Txn) CopyTo(db int, key []byte, row Row) {
	row.Value = registry.Of(row.Kind).Copy(StoreOf(tx), storeIn{typeStore{tx}, db}, key, &row)
	defer tx.Use(tx.Use(db))
	tx.overwrite(key, row)
}

// storeUnseen stores a row that clients cannot tell from the current row of its key. The key keeps its version, so
// that neither WATCH nor observers notice.
func (tx *Txn) storeUnseen(key []byte, row Row) (before, after layout.RowInfo) {
	space := tx.space()
	hash := layout.KeyHash(key)
	c := tx.changes.Find(space, hash, key)
	unseen := c == nil || !c.Dirty || c.Unseen
	var r replacement
	tx.storeVersion(key, &row, &r)
	before, after = r.before, r.after
	if !before.Exists && !after.Exists || tx.failed() {
		return before, after
	}
	tx.changes.Find(space, hash, key).Unseen = unseen
	tx.costStore(len(row.Value), 0)
	tx.changeDB(tx.db).Replace(&r.before, &r.after)
	return before, after
}

// storeSystem stores or deletes a system row in the current database. The caller must charge for the write.
func (tx *Txn) storeSystem(key []byte, row Row) (before, after layout.RowInfo) {
	var r replacement
	tx.storeRow(key, row, &r)
	tx.changeDB(tx.db).Replace(&r.before, &r.after)
	return r.before, r.after
}
