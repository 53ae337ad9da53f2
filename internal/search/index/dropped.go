package index

import (
	"cmp"
	"slices"

	"redoubt/internal/datatype/btree"
)

// Dropped is the set of the documents of dropped indexes that no step has deleted yet. It is valid until the next
// write. The zero value is empty.
type Dropped struct {
	db      Database
	catalog *catalog
}

// DroppedOf returns the set for a database. A loop over keys calls it once, since it may compare the whole catalog with
// the cached one.
func DroppedOf(db Database) Dropped {
	if c := catalogOf(db); c.dropping {
		return Dropped{db, c}
	}
	return Dropped{}
}

func (s Dropped) isEmpty() bool { return s.catalog == nil }

// Has reports whether a key is in the set.
func (s Dropped) Has(key []byte) bool { return !s.isEmpty() && s.search(key) }

// search is split from Has so that the empty-set check, which runs on every lookup, can be inlined.
func (s Dropped) search(key []byte) bool {
	return slices.ContainsFunc(s.catalog.covering(nil, key), func(d *Definition) bool {
		return d.dropped && Open(s.db, d).keys().Seek(new(btree.Cursor), key)
	})
}

// Len returns the number of keys in the set. It reads, and charges for, the keys of each dropped index that may share
// documents with a larger one.
func (s Dropped) Len() (n int64) {
	if s.isEmpty() {
		return 0
	}
	var dropped []*Index
	for _, d := range s.catalog.all {
		if d.dropped {
			s.db.AddCost(int64(len(s.catalog.all)+len(d.Fields)) / 4) // for Open and overlapsAny
			dropped = append(dropped, Open(s.db, d))
		}
	}
	slices.SortStableFunc(dropped, func(a, b *Index) int { return cmp.Compare(b.keys().Count, a.keys().Count) })
	n = int64(dropped[0].keys().Count)
	counted := map[uint64]bool{}
	for i := 1; i < len(dropped); i++ {
		counted[dropped[i-1].id] = true
		if !s.catalog.overlapsAny(dropped[i], func(d *Definition) bool { return counted[d.id] }) {
			n += int64(dropped[i].keys().Count)
			continue
		}
		var c btree.Cursor
		has := func(x *Index) bool { return x.covers(c.Key()) && x.keys().Seek(new(btree.Cursor), c.Key()) }
		for dropped[i].keys().SeekRank(&c, 0); c.Valid(); c.Forward() {
			s.db.AddCost(int64(i))
			if !slices.ContainsFunc(dropped[:i], has) {
				n++
			}
		}
	}
	return n
}

// overlaps reports whether the set may have some of the documents of an index.
func (s Dropped) overlaps(x *Index) bool {
	return !s.isEmpty() && s.catalog.overlapsAny(x, func(d *Definition) bool { return d.dropped })
}

// overlapsAny reports whether an index may share documents with any of the chosen ones.
func (c *catalog) overlapsAny(x *Index, chosen func(*Definition) bool) bool {
	isOther := func(d *Definition) bool { return chosen(d) && d.JSON == x.JSON }
	isX := func(d *Definition) bool { return d.id == x.id }
	// isWithin reports whether one of d's prefixes is covered by an index that satisfies test.
	isWithin := func(d *Definition, test func(*Definition) bool) bool {
		return slices.ContainsFunc(d.Prefixes, func(p string) bool {
			covering := c.covering(nil, []byte(p))
			x.db.AddCost(1 + int64(len(c.lengths)/4+len(covering)))
			return slices.ContainsFunc(covering, test)
		})
	}
	return isWithin(x.Definition, isOther) ||
		slices.ContainsFunc(c.all, func(d *Definition) bool { return isOther(d) && isWithin(d, isX) })
}
