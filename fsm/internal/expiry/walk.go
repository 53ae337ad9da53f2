// Package expiry finds the keys that expire next.
//
// Pebble holds an expiry table ordered by time, but reading it directly has two problems. It lacks unpublished and
// buffered changes, so Walk merges those in. It also starts with a run of tombstones after every sweep, so Cursors and
// Bounds track where the live rows begin, which lets most queries avoid an iterator altogether.
package expiry

import (
	"cmp"
	"fmt"
	"math"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/storage/engine"
)

// Cursors holds, for each database, an expiry table position before which there are no live rows. Starting there skips
// the tombstones left by earlier sweeps. A timestamp would be too coarse, since a hundred thousand keys may expire in
// the same millisecond.
type Cursors [keyspace.AllDatabases]layout.ExpiryRow

// Lower moves the cursors back so that they cover rows that expire at a time.
func (c *Cursors) Lower(at int64) {
	for db := range c {
		if first := &c[db]; at <= first.At {
			*first = layout.ExpiryRow{Space: first.Space, At: at}
		}
	}
}

// source is one of the sorted sequences that are merged.
type source struct {
	row  layout.ExpiryRow
	ok   bool // there is a row
	next func() (layout.ExpiryRow, bool)
}

func (s *source) advance() { s.row, s.ok = s.next() }

// staleMax limits how many stale rows a walk skips beyond its end time while looking for the first live row. Under a
// busy cache workload every row in Pebble may be stale, and each short-lived key would otherwise trigger a full scan.
const staleMax = 512

// Walk calls fn for each key in a space that expires by until, in expiry order, and stops if fn returns false. The key
// is only valid during the call. sets holds the changes not yet in Pebble, newest first; they are merged on the fly
// because writing them out would take longer than applying the entries.
//
// The walk starts at cursor and advances it to the first live row, even if that row expires after until.
func Walk(db engine.Reader, sets []*changeset.Set, space uint32, cursor *layout.ExpiryRow, until int64,
	fn func(at int64, key []byte) bool) (err error) {
	if cursor.Space != space {
		*cursor = layout.ExpiryRow{Space: space}
	}
	if cursor.At > until {
		return nil
	}
	it, err := db.NewIter(cursor.IterOptions())
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, it.Close()) }()
	sources := []source{engineSource(it, &err)}
	for _, s := range sets {
		sources = append(sources, source{next: s.Expiries(*cursor)})
	}
	for i := range sources {
		sources[i].advance()
	}
	found, stale := false, 0
	for err == nil {
		row, stored, ok := lowest(sources)
		if !ok {
			row = layout.ExpiryRow{Space: space, At: math.MaxInt64}
		}
		live := ok && isLive(sets, row, stored)
		if !live && row.At > until {
			stale++
		}
		if !found && (live || !ok || stale > staleMax) {
			found, *cursor = true, row.Bound()
		}
		if !ok || stale > staleMax || live && (row.At > until || !fn(row.At, row.Key)) {
			break
		}
		for i := len(sources) - 1; i >= 0; i-- { // the engine comes last, because row.Key may belong to its iterator
			if s := &sources[i]; s.ok && s.row.Compare(row) == 0 {
				s.advance()
			}
		}
	}
	return err
}

// lowest returns the first row of all sources, and whether the engine, which is the first source, has that row.
func lowest(sources []source) (row layout.ExpiryRow, stored, ok bool) {
	for i := range sources {
		if s := &sources[i]; s.ok && (!ok || s.row.Compare(row) < 0) {
			row = s.row
			stored = i == 0
			ok = true
		}
	}
	return row, stored, ok
}

// isLive reports whether an expiry table row still matches its key's expiry time. The newest set that contains the key
// is authoritative.
func isLive(sets []*changeset.Set, row layout.ExpiryRow, stored bool) bool {
	for _, s := range sets {
		if c := s.Find(row.Space, layout.KeyHash(row.Key), row.Key); c != nil {
			return c.Row.Kind != 0 && c.Row.ExpireAt == row.At
		}
	}
	return stored
}

// engineSource returns the rows of an iterator. It ends at a damaged key, and stores the error in failure.
func engineSource(it *engine.Iterator, failure *error) source {
	advance := it.First
	return source{next: func() (layout.ExpiryRow, bool) {
		if !advance() {
			return layout.ExpiryRow{}, false
		}
		advance = it.Next
		row, err := layout.SplitExpiryRow(it.Key())
		if err != nil {
			*failure = fmt.Errorf("%w %q in the expiry table", err, layout.Shorten(it.Key()))
		}
		return row, err == nil
	}}
}
