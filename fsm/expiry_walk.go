package fsm

import (
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"
	"github.com/tidwall/btree"
)

// Calls in the log walk over expiring keys ten times a second. They merge the expiry table of the engine with
// the indexes of what it does not have yet: the changes that are being applied, and the write buffers. To bring
// all of that into the engine first would take longer than the entries themselves, above all on a node that is
// behind and applies many of them together.

// firstExpiries has a row of the expiry table for each database before which there is none. A walk that begins
// there does not meet what earlier ones have deleted: a hundred thousand keys may expire in one millisecond.
type firstExpiries [allDatabases]expiryRow

// lower notes that there are rows that expire at a time.
func (f *firstExpiries) lower(at int64) {
	for db := range f {
		if first := &f[db]; at <= first.at {
			*first = expiryRow{space: first.space, at: at}
		}
	}
}

// after returns the later one of a time and what is known of a space.
func (f *firstExpiries) after(db int, space uint32, at int64) expiryRow {
	if first := f[db]; first.space == space && first.at >= at {
		return first
	}
	return expiryRow{space: space, at: at}
}

// expirySource is one of the sorted tables that are merged.
type expirySource struct {
	row  expiryRow
	ok   bool // there is a row
	next func() (expiryRow, bool)
}

func (s *expirySource) advance() { s.row, s.ok = s.next() }

// outdatedMax is how many rows that are no longer true a walk passes after its end. A busy cache may have replaced all that
// the engine has, and each key with a short life would lead over them again.
const outdatedMax = 512

// walkPending is walkExpiring for calls in the log. It finds out when the first key expires, even if that is
// after until, unless it would have to pass more than outdatedMax rows for that.
func (tx *Txn) walkPending(db int, until int64, fn func(at int64, key []byte) bool) {
	// The buffers come before the iterator: what it misses is in one of them.
	active, full := tx.m.active.Load(), tx.m.full.Load()
	sets := []*changeSet{tx.changes, active.changeSet}
	if full != nil {
		sets = append(sets, full.changeSet)
	}
	tx.firstExpiries.lower(tx.changes.expiring.unsorted())
	first := &tx.firstExpiries[db]
	if space := tx.ks.dbs[db].space; first.space != space {
		*first = expiryRow{space: space}
	}
	if first.at > until {
		return
	}
	from := *first
	it, err := tx.m.db.NewIter(from.options())
	if err != nil {
		tx.Fail(fmt.Errorf("walk keys: %w", located(err)))
		return
	}
	defer tx.closeWalk(it)
	sources := []expirySource{tx.engineSource(it)}
	for _, s := range sets {
		s.expiring.sort()
		sources = append(sources, indexSource(s.expiring.tree, from))
	}
	for i := range sources {
		sources[i].advance()
	}
	found, outdated := false, 0
	for tx.err == nil {
		row, stored, ok := nextExpiry(sources)
		if !ok {
			break
		}
		if expires(sets, row, stored) {
			if !found {
				found, *first = true, row.clone()
			}
			if row.at > until || !fn(row.at, row.key) {
				return
			}
		} else if row.at > until {
			if outdated++; outdated > outdatedMax {
				if !found {
					*first = row.clone()
				}
				return
			}
		}
		for i := range sources {
			if s := &sources[i]; s.ok && s.row.compare(row) == 0 && i > 0 {
				s.advance()
			}
		}
		if stored { // last, because the key is the iterator's
			sources[0].advance()
		}
	}
	if !found && tx.err == nil {
		*first = expiryRow{space: from.space, at: math.MaxInt64}
	}
}

// nextExpiry returns the first row of all sources, and whether the engine has it, which is the first source.
func nextExpiry(sources []expirySource) (row expiryRow, stored, ok bool) {
	for i := range sources {
		if s := &sources[i]; s.ok && (!ok || s.row.compare(row) < 0) {
			row, stored, ok = s.row, i == 0, true
		}
	}
	return row, stored, ok
}

// expires reports whether a row of the expiry table is still true. The newest set that has the key knows.
func expires(sets []*changeSet, row expiryRow, stored bool) bool {
	for _, s := range sets {
		if c := s.find(row.space, keyHash(row.key), row.key); c != nil {
			return c.row.Kind != 0 && c.row.ExpireAt == row.at
		}
	}
	return stored
}

func (tx *Txn) engineSource(it *pebble.Iterator) expirySource {
	advance := it.First
	return expirySource{next: func() (expiryRow, bool) {
		if !advance() {
			return expiryRow{}, false
		}
		advance = it.Next
		row, err := splitExpiryRow(it.Key())
		if err != nil {
			tx.Fail(fmt.Errorf("%w %q in the expiry table", err, shorten(it.Key())))
		}
		return row, err == nil
	}}
}

// indexSource returns the rows of an index from one on, in the same space.
func indexSource(tree *btree.BTreeG[expiryRow], from expiryRow) expirySource {
	it := tree.Iter()
	advance := func() bool { return it.Seek(from) }
	return expirySource{next: func() (expiryRow, bool) {
		if !advance() || it.Item().space != from.space {
			advance = func() bool { return false }
			return expiryRow{}, false
		}
		advance = it.Next
		return it.Item(), true
	}}
}
