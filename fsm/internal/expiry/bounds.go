package expiry

import (
	"errors"
	"math"
	"sync/atomic"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/store"
	"redoubt/internal/storage/engine"
)

// Bounds tracks a lower bound on the expiry times in each database of the published state. Readers raise the bounds,
// and publishing lowers them. The methods that take a store lock it themselves, but never across a disk read, and
// their caller must have called Store.Enter. For the others it must hold the read lock or be the writer.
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
func (b *Bounds) Due(src *store.Store, now int64) (bool, error) {
	for db := range b.times {
		from, due := b.start(src, db, now)
		if !due {
			continue
		}
		if first, err := b.tighten(src, db, from, now+1); err != nil || first.At <= now {
			return err == nil, err
		}
	}
	return false, nil
}

// Tighten raises the bounds to the first live rows, and returns positions before which there are none.
func (b *Bounds) Tighten(src *store.Store) (first Cursors, err error) {
	for db := range b.times {
		from, due := b.start(src, db, math.MaxInt64)
		first[db] = from.row
		if due && err == nil {
			first[db], err = b.tighten(src, db, from, math.MaxInt64)
		}
	}
	return first, err
}

// EachDue calls fn with the stored keys of a database that have expired at now, oldest first, until fn returns false.
// It omits the keys that only the write buffers have. The row is valid until fn returns.
func (b *Bounds) EachDue(src *store.Store, db int, now int64, fn func(layout.ExpiryRow) bool) error {
	from, due := b.start(src, db, now)
	if !due {
		return nil
	}
	return eachStored(src, from.row, now+1, func(row layout.ExpiryRow) bool { return row.At <= now && fn(row) })
}

// origin describes the state at the beginning of a search, which then continues without the lock.
type origin struct {
	row      layout.ExpiryRow // no live row is before it
	buffered int64            // a lower bound on the expiry times in the write buffers
	writes   uint64           // see store.Store.Writes
}

// start returns where a search begins, and whether a sweep at now might find anything.
func (b *Bounds) start(src *store.Store, db int, now int64) (from origin, due bool) {
	ks := &src.RLock().Keyspace
	defer src.RUnlock()
	bound, space := b.Earliest(db), ks.DBs[db].Space
	from.row = b.cursors[db]
	if from.row.Space != space || from.row.At < bound {
		from.row = layout.ExpiryRow{Space: space, At: bound}
	}
	if ks.DBs[db].Expires == 0 || bound > now || ks.KeepsExpired(db) {
		return from, false
	}
	from.writes = src.Writes()
	from.buffered = b.earliestBuffered(src, db, space)
	return from, true
}

// earliestBuffered returns a lower bound on the expiry times in the write buffers. The caller holds the read lock.
func (b *Bounds) earliestBuffered(src *store.Store, db int, space uint32) int64 {
	at := int64(math.MaxInt64)
	for set := range src.Buffers {
		at = min(at, set.EarliestExpiry())
	}
	// The earliest row in the buffers may have been replaced since. The next sweep then deletes nothing, but moves the
	// cursor.
	if c := &b.cursors[db]; c.Space == space {
		at = max(at, c.At)
	}
	return at
}

// tighten returns a position before which a database has no live row, and raises the bound to it. It does not search
// beyond the time enough.
func (b *Bounds) tighten(src *store.Store, db int, from origin, enough int64) (layout.ExpiryRow, error) {
	space := from.row.Space
	first := layout.ExpiryRow{Space: space, At: math.MaxInt64}
	err := eachStored(src, from.row, min(from.buffered, enough), func(row layout.ExpiryRow) bool {
		first = row.Bound()
		return false
	})
	ks := &src.RLock().Keyspace
	defer src.RUnlock()
	if at := min(from.buffered, b.earliestBuffered(src, db, space)); at <= first.At {
		first = layout.ExpiryRow{Space: space, At: at}
	}
	// A row that was published during the search is still in the buffers, unless they were written meanwhile.
	if err == nil && ks.DBs[db].Space == space && src.Writes() == from.writes {
		b.times[db].Store(first.At)
	}
	return first, err
}

// eachStored calls fn with the rows of the stored expiry table that the write buffers have not superseded, until fn
// returns false. The buffers may have superseded every row, so rows that expire at or after enough are not checked.
func eachStored(src *store.Store, from layout.ExpiryRow, enough int64, fn func(layout.ExpiryRow) bool) error {
	it, err := engine.NewReader(src.DB()).NewIter(from.IterOptions())
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		row, err := layout.SplitExpiryRow(it.Key())
		if err != nil {
			return errors.Join(err, it.Close())
		}
		if (row.At >= enough || !isSuperseded(src, row)) && !fn(row) {
			break
		}
	}
	return it.Close()
}

func isSuperseded(src *store.Store, row layout.ExpiryRow) bool {
	src.RLock()
	defer src.RUnlock()
	c := src.Buffered(row.Space, layout.KeyHash(row.Key), row.Key)
	return c != nil && c.Row.ExpireAt != row.At
}
