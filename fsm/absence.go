package fsm

import (
	"iter"
	"slices"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/payload"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/absentkeys"
)

// A watched key that was missing has changed if it was created, even if it is gone again. Its row cannot show that, and
// keeping the names of deleted keys would slow down every deletion. The work is therefore divided:
//
//   - The client's node records in an absentkeys.Table which watched keys the published entries have created. The table
//     is updated before a read can see those entries, so it alone decides a transaction that is answered as a read.
//   - Before each proposal, the node consults the table. The payload carries the first key version that the table has
//     not seen (Absence.Unseen), and the log has to rule out a creation from that version on.
//
// The log is certain if no row of such a version has been removed (Globals.Removed), and none is stored under the key.
// Otherwise the transaction is in doubt: it executes nothing, sets a trap on each missing key, and is postponed. The
// node has now applied that entry, so its table covers everything before the traps. It either answers null, or proposes
// the transaction again with the ID of the traps. A write of a trapped key removes the traps of its transaction, so the
// log is also certain if they are still there. However busy other keys are, two entries thus suffice.
//
// Removing a trap is always safe, since it only causes another attempt. That is done if keys arrive without being
// written, and when a node has not come back for its traps.

const (
	// trapMillis is how long traps wait for the next attempt of their transaction.
	trapMillis = 10_000
	// trapsMax bounds the traps, because each change rewrites them all. A transaction whose traps do not fit has to
	// find a moment without doubt, or fails like one whose keys have changed.
	trapsMax = 1 << 14
)

// noteStored maintains the evidence for trapUnlessAbsent when the row of a key is replaced or deleted.
func (tx *Txn) noteStored(hash uint64, r *replacement) {
	switch {
	case !tx.mode.isReplicated():
	case r.after.Exists:
		if tx.ks.Traps != nil {
			tx.ks.Traps = tx.ks.Traps.Sprung(tx.db, hash)
		}
	case tx.Version() >= gate.WatchedAbsence:
		tx.ks.Removed = max(tx.ks.Removed, r.before.Version)
	}
}

// noteAllRemoved is for a change that may remove any key without deleting its row.
func (tx *Txn) noteAllRemoved() {
	if tx.Version() >= gate.WatchedAbsence {
		tx.ks.Removed = tx.ks.Version + 1 // even keys that no node has seen yet
	}
}

// noteSwapped is for a database that has got the contents of another one.
func (tx *Txn) noteSwapped(db int) {
	tx.ks.Traps = tx.ks.Traps.Without(func(t keyspace.Trap) bool { return t.DB == int64(db) })
	tx.events.absent.Swapped(db, func(name string) bool {
		info := tx.infoOf(db, []byte(name))
		return info.Exists && !tx.clock.hasExpired(info.ExpireAt)
	})
}

// infoOf describes the row of a key, whether or not clients see it. It costs nothing, so a single node may call it.
func (tx *Txn) infoOf(db int, key []byte) (info layout.RowInfo) {
	space, hash := tx.ks.DBs[db].Space, layout.KeyHash(key)
	if c := tx.changes.Find(space, hash, key); c != nil {
		return c.Info()
	}
	tx.rows.Info(space, hash, key, &info)
	return info
}

// trapUnlessAbsent returns 0 if it is certain that none of a transaction's missing keys has been created since its
// node checked them. Otherwise it sets traps, and returns their ID.
func (tx *Txn) trapUnlessAbsent(watched []Watched, a payload.Absence) (id uint64) {
	if a.Unseen == 0 {
		return 0
	}
	missing := slices.DeleteFunc(slices.Clone(watched), func(w Watched) bool { return w.Version != 0 })
	untouched := tx.ks.Traps.Count(a.Traps) == len(missing)
	tx.ks.Traps = tx.ks.Traps.Without(func(t keyspace.Trap) bool { return t.ID == a.Traps || t.Until < tx.clock.now })
	isHidden := func(w Watched) bool { return tx.infoOf(w.DB, w.Key).Version >= a.Unseen } // as by its expiry
	if untouched || tx.ks.Removed < a.Unseen && !slices.ContainsFunc(missing, isHidden) {
		return 0
	}
	id = tx.ks.NextVersion(tx.entry.index, tx.clock.now)
	if tx.ks.Traps.Len()+len(missing) > trapsMax {
		return id
	}
	traps := make([]keyspace.Trap, len(missing))
	for i, w := range missing {
		traps[i] = keyspace.Trap{
			Hash:  layout.KeyHash(w.Key),
			DB:    int64(w.DB),
			ID:    id,
			Until: tx.clock.now + trapMillis,
		}
	}
	tx.ks.Traps = tx.ks.Traps.With(traps)
	return id
}

// reportCreated tells the table of this node which keys are about to be published. It runs while readers are excluded.
func (l *eventLog) reportCreated(changes *changeset.Set, ks *keyspace.State) {
	defer l.absent.Published(ks.Version)
	if l.absent.IsEmpty() {
		return
	}
	e := &l.effects
	if e.Left != nil { // another shard could create such a key before its slot returns
		l.absent.Search(func(k absentkeys.Key) bool {
			_, gone := e.Takes(e.Left, k.DB, []byte(k.Name), Slot([]byte(k.Name)))
			return gone
		})
	}
	for db, replaced := range e.Replaced {
		if replaced { // any space may have belonged to it meanwhile
			l.absent.Written(writtenKeys(changes, func(uint32) int { return db }))
		}
	}
	l.absent.Written(writtenKeys(changes, ks.NumberOf))
}

// writtenKeys yields the keys that have got a value, even if they were deleted again, each with its database.
func writtenKeys(changes *changeset.Set, dbOf func(space uint32) int) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for c := range changes.Dirty {
			if c.Written && !c.Unseen && !yield(dbOf(c.Space), c.Key) {
				return
			}
		}
	}
}
