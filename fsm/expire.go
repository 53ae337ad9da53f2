package fsm

import (
	"fmt"
	"slices"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/expiry"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
)

// walkExpiring calls fn with the keys of a database that expire up to a time, oldest first, until fn returns false. key
// is valid until fn returns.
func (tx *Txn) walkExpiring(db int, at int64, fn func(at int64, key []byte) bool) {
	d := &tx.ks.DBs[db]
	if d.Expires == 0 {
		return
	}
	from := int64(0) // not later than the first expiry time
	switch {
	case tx.rows.Detached(): // the bounds belong to a later state
	case !tx.InLog():
		from = tx.env.expiry.Earliest(db)
	case d.Space == tx.store.State().Keyspace.DBs[db].Space:
		from = min(tx.env.expiry.Earliest(db), tx.changes.EarliestExpiry())
	}
	if from > at {
		if !tx.skipsWalksForFree() {
			tx.costWalk() // other nodes may have a lower bound, and so must walk
		}
		return
	}
	if tx.InLog() {
		tx.costWalk()
		tx.walkPending(db, at, fn)
		return
	}
	lower := layout.AppendExpiryBound(nil, d.Space, from)
	upper := layout.AppendExpiryBound(nil, d.Space, at+1)
	tx.detach() // a million keys may expire together, and the sweeps that delete them need the lock
	it := tx.iterate(lower, upper)
	if it == nil {
		return
	}
	defer it.close()
	for ok := it.First(); ok; ok = it.Next() {
		row, err := layout.SplitExpiryRow(it.Key())
		if err != nil {
			tx.Fail(fmt.Errorf("%w %q in the expiry table", err, layout.Shorten(it.Key())))
			return
		}
		if !fn(row.At, row.Key) {
			return
		}
	}
}

// beginChore exempts a maintenance call of the leader, such as a sweep or an eviction, from the limits of a unit, and
// reports whether the cluster version allows that. Such a call limits its own size. It must be able to delete a key
// of any size, because the key may have been written under a higher limit.
func (tx *Txn) beginChore() bool {
	if tx.Version() < gate.BoundedChores {
		return false
	}
	tx.unit.bytesMax = 0
	tx.cost.setLimit(0)
	return true
}

// walkPending is walkExpiring for calls in the log, which must see the unpublished changes.
func (tx *Txn) walkPending(db int, until int64, fn func(at int64, key []byte) bool) {
	tx.cursors.Lower(tx.changes.EarliestNewExpiry())
	tx.store.NoteSeek(0)
	sets := slices.AppendSeq([]*changeset.Set{tx.changes}, tx.store.Buffers)
	if err := expiry.Walk(engine.NewReader(tx.store.DB()), sets, tx.ks.DBs[db].Space, &tx.cursors[db], until,
		fn); err != nil {
		tx.Fail(errWalk(err))
	}
}

// ExpireDue reports whether a key has expired at now, in milliseconds since 1970, so that a sweep would find
// something. It usually needs no lookup. It returns false while the node prepares for a sweep that scans the keys.
func (m *Machine) ExpireDue(now int64) bool {
	state := m.store.RLock()
	defer m.store.RUnlock()
	if m.store.Closed() || m.store.WritingSoon() {
		return false
	}
	due, err := m.env.expiry.Due(m.store, &state.Keyspace, now)
	if err != nil {
		_ = m.store.Fail(fmt.Errorf("read the expiry table: %w", engine.Classify(err))) // the next Apply returns it
	}
	return due
}

// Elements of a value, such as the fields of a hash, may expire. To let sweeps find such a value, its key has a
// companion row that expires with the first element. The companion is a system row. swapRow keeps it up to date.

// updateTimes updates the companion row of a key whose first expiry time changes. A time of 0 means that no element
// expires.
func (tx *Txn) updateTimes(key []byte, before, after int64) {
	if before == after || tx.mode == modeDraft {
		return
	}
	row := Row{}
	if after != 0 {
		row = Row{Kind: datatype.System, ExpireAt: after}
	}
	tx.storeTimes(layout.TimesKey(key), row)
}

// storeTimes stores or deletes a companion row.
func (tx *Txn) storeTimes(key []byte, row Row) {
	if present := tx.findKey(key); present != nil && present.Kind != datatype.System {
		return // a client has created a key of this name, so expired elements stay until the value changes
	}
	before, after := tx.storeSystem(key, row)
	tx.costStore(0, after.Bytes-before.Bytes)
}

// FieldsExpire reports whether a hash of any database has a field with an expiry time.
func (tx *Txn) FieldsExpire() bool { return tx.ks.FieldsExpire() }
