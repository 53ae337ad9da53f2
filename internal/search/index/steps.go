package index

import (
	"bytes"
	"slices"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// A step costs about 5 ms. The command that begins the work does several steps' worth, so that small databases are done at once.
const (
	stepCost   = 50_000
	firstSteps = 8
	// A batch is what a step takes from the keyspace between two checks of its cost.
	batchKeys, batchBytes = 32, 64 << 10
)

// firstPortion returns the cost of the call at which a command leaves the rest to steps.
func firstPortion(db Database) int64 { return db.Cost() + db.Scaled(firstSteps*stepCost) }

// Step does a bounded part of building and dropping indexes, and reports whether work is left. Unless grow is set, it only drops.
func Step(db Database, grow bool) (more bool) {
	until := db.Cost() + db.Scaled(stepCost)
	for _, d := range catalogOf(db).all {
		if d.dropped {
			if deleteDocuments(db, d, until) {
				return true
			}
		} else if x := Open(db, d); x.building != 0 {
			if more = more || !grow; grow && x.build(until) {
				return true
			}
		}
	}
	return more
}

// begin stores a new or altered index. If scan is set, it indexes the existing keys, from the first one on.
func (x *Index) begin(scan bool) {
	if !scan {
		x.save()
		return
	}
	if x.building, x.cursor, x.scanned = 1, 0, 0; x.build(firstPortion(x.db)) {
		x.db.ScheduleSteps()
	}
}

// build indexes keys until the call has reached a cost, and reports whether keys are left. A key that changes in the meantime is
// indexed by Update, and indexing a key twice changes nothing.
func (x *Index) build(until int64) (more bool) {
	for more = true; more; {
		var keys [][]byte
		size := int64(0)
		x.cursor = x.db.Scan(x.cursor, func(key []byte, row *datatype.Row) bool {
			if x.scanned++; x.accepts(row) && x.covers(key) {
				keys, size = append(keys, bytes.Clone(key)), size+int64(len(key)+len(row.Value))+row.PageBytes()
			}
			return len(keys) < batchKeys && size < batchBytes && x.db.Cost() < until
		})
		for _, key := range keys {
			x.update(key, x.db.Document(key))
		}
		if more = x.cursor != 0; x.db.Cost() >= until {
			break
		}
	}
	if !more {
		x.building = 0
	}
	x.save()
	return more
}

func (x *Index) covers(key []byte) bool {
	x.db.AddCost(int64(len(x.Prefixes)) / 8)
	return slices.ContainsFunc(x.Prefixes, func(p string) bool { return len(p) <= len(key) && string(key[:len(p)]) == p })
}

// IsDropped reports whether a key is a document of a dropped index that no step has deleted yet.
func IsDropped(db Database, key []byte) bool {
	c := catalogOf(db)
	return c.dropping && slices.ContainsFunc(c.covering(nil, key), func(d *Definition) bool {
		return d.dropped && Open(db, d).keys().Seek(new(btree.Cursor), key)
	})
}

// deleteDocuments deletes documents of a dropped index until the call has reached a cost, and reports whether some are left.
// Otherwise it removes the index.
func deleteDocuments(db Database, d *Definition, until int64) (more bool) {
	for {
		x := Open(db, d)
		var c btree.Cursor
		if x.keys().SeekRank(&c, 0); !c.Valid() {
			remove(db, d)
			return false
		}
		key := c.Key()
		c.Remove()
		x.save()
		if db.DeleteDocument(key); db.Cost() >= until {
			return true
		}
	}
}
