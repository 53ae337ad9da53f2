package expiry

import (
	"errors"
	"math"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
)

// Source provides the published state. It is implemented by store.Store.
type Source interface {
	DB() *pebble.DB
	Buffers(yield func(*changeset.Set) bool)
	Buffered(space uint32, hash uint64, key []byte) *changeset.Change
}

// Bounds tracks a lower bound on the expiry times in each database of the published state. Readers raise the bounds,
// and publishing lowers them. Callers must hold the store's read lock or be the writer.
type Bounds struct {
	times   [keyspace.AllDatabases]atomic.Int64
	cursors Cursors // what the walks of the writer had found at the last publish
}

// Earliest returns a lower bound on a database's expiry times.
func (b *Bounds) Earliest(db int) int64 { return b.times[db].Load() }

// Cursors returns the cursors that were published last.
func (b *Bounds) Cursors() *Cursors { return &b.cursors }

// Publish adjusts the bounds for the changes that turn old into next. It updates the writer's cursors and keeps a copy.
// Readers must be excluded.
func (b *Bounds) Publish(cursors *Cursors, changes *changeset.Set, old, next *keyspace.State) {
	cursors.Lower(changes.EarliestNewExpiry())
	b.cursors = *cursors
	for db := range b.times {
		if next.DBs[db].Space != old.DBs[db].Space {
			b.times[db].Store(0)
		} else if at := changes.EarliestExpiry(); at != math.MaxInt64 {
			b.times[db].Store(min(at, b.times[db].Load()))
		}
	}
}

// Due reports whether a key may have expired at now, so that a sweep is needed. It usually needs no lookup.
func (b *Bounds) Due(src Source, ks *keyspace.State, now int64) (bool, error) {
	for db := range b.times {
		bound, space := b.Earliest(db), ks.DBs[db].Space
		if ks.DBs[db].Expires == 0 || bound > now || ks.KeepsExpired(db) {
			continue
		}
		buffered := int64(math.MaxInt64)
		for set := range src.Buffers {
			buffered = min(buffered, set.EarliestExpiry())
		}
		// The earliest row in the buffers may have been replaced since. The next sweep then deletes nothing, but moves
		// the cursor.
		if c := &b.cursors[db]; c.Space == space {
			buffered = max(buffered, c.At)
		}
		first, err := b.firstStored(src, db, space, min(buffered, now+1))
		if err != nil {
			return false, err
		}
		at := min(first.At, buffered)
		b.times[db].CompareAndSwap(bound, at)
		if at <= now {
			return true, nil
		}
	}
	return false, nil
}

// Tighten raises the bounds to the first live rows, and returns these rows. The write buffers must be empty.
func (b *Bounds) Tighten(src Source, ks *keyspace.State) (first Cursors, err error) {
	for db := range b.times {
		if d := &ks.DBs[db]; d.Expires != 0 {
			if first[db], err = b.firstStored(src, db, d.Space, math.MaxInt64); err != nil {
				return first, err
			}
			b.times[db].Store(first[db].At)
		}
	}
	return first, nil
}

// firstStored returns the first row in a database's stored expiry table that the write buffers have not superseded, or
// a row with the maximum time. The buffers may have superseded every row, so the search also stops at any row that
// expires at or after enough.
func (b *Bounds) firstStored(src Source, db int, space uint32, enough int64) (layout.ExpiryRow, error) {
	from := b.cursors[db]
	if bound := b.Earliest(db); from.Space != space || from.At < bound {
		from = layout.ExpiryRow{Space: space, At: bound}
	}
	it, err := src.DB().NewIter(from.IterOptions())
	if err != nil {
		return from, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		row, err := layout.SplitExpiryRow(it.Key())
		if err != nil {
			return row, errors.Join(err, it.Close())
		}
		if c := src.Buffered(space, layout.KeyHash(row.Key), row.Key); c == nil || c.Row.ExpireAt == row.At ||
			row.At >= enough {
			return row.Clone(), it.Close()
		}
	}
	return layout.ExpiryRow{Space: space, At: math.MaxInt64}, it.Close()
}
