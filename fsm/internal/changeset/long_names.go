package changeset

import (
	"slices"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/storage/engine"
)

// A writePlan is what a Set writes to the engine.
//
// Pebble holds a dozen copies of a key while it writes it to a table, also of a tombstone's. A long name is therefore
// deleted without being written: by range deletions of its position, whose bounds are short.
type writePlan struct {
	rows    []engineOrder
	ranges  []layout.KeyRange
	unnamed []*Change // deleted by ranges, and missing from rows
}

// plan calls step regularly, so that the caller can yield.
func (s *Set) plan(to Target, step func()) (writePlan, error) {
	p := writePlan{rows: s.sorted(step)}
	for _, d := range s.dropped {
		p.ranges = append(p.ranges, d.ranges()...)
	}
	for c := range s.Dirty {
		if len(c.Key) <= layout.KeyBytesMax || c.Row.Kind != 0 || !c.Stored.Exists {
			continue
		}
		position := layout.KeyPosition(c.Key, c.Hash)
		rows := layout.RowsAt(c.Space, position)
		if shared, err := hasSeveral(to.Engine, rows); err != nil {
			return p, err
		} else if shared || s.hasNamesake(c) {
			continue
		}
		p.unnamed = append(p.unnamed, c)
		p.rows = slices.DeleteFunc(p.rows, func(at engineOrder) bool { return at.number == c.Number })
		p.ranges = append(p.ranges, rows.WithParts()...)
		if at := c.Stored.ExpireAt; at != 0 {
			p.ranges = append(p.ranges, layout.KeyRange{
				From: layout.AppendExpiryKey(nil, c.Space, at, position, nil),
				To:   layout.AppendExpiryKey(nil, c.Space, at, position+1, nil),
			})
		}
	}
	return p, nil
}

// hasNamesake reports whether the set changes another key that may have the position of c.
func (s *Set) hasNamesake(c *Change) bool {
	for other := range s.Dirty {
		if other != c && other.Space == c.Space && layout.PositionIn(0, other.Hash) == layout.PositionIn(0, c.Hash) {
			return true
		}
	}
	return false
}

// hasSeveral reports whether the engine has more than one key in a range.
func hasSeveral(db engine.Reader, r layout.KeyRange) (bool, error) {
	it, err := db.NewIter(r.IterOptions())
	if err != nil {
		return false, err
	}
	several := it.First() && it.Next()
	return several, it.Close()
}
