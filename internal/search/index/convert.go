package index

import (
	"encoding/binary"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/btree"
)

// An index in the first storage format is upgraded one document at a time, either by a background step or by the next
// write to that document. The document's entries are removed and it is reindexed under the same number. Queries use the
// second format's structures once they cover all documents.

// hasSecondFormat reports whether writes use the second format.
func (x *Index) hasSecondFormat() bool { return x.db.Version() >= gate.IndexStructures }

// isConverted reports whether all documents have the second format.
func (x *Index) isConverted() bool { return x.hasSecondFormat() && x.unconverted == 0 }

// convert converts documents, from the last one down.
func (x *Index) convert(until int64) {
	for more := true; more && x.unconverted != 0; more = x.db.Cost() < until {
		var c btree.Cursor
		x.documents().Seek(&c, appendDoc(nil, x.unconverted+1))
		if !c.Back() {
			x.unconverted = 0
			break
		}
		x.unconverted = binary.BigEndian.Uint64(c.Key()) - 1
		if r := decodeRecord(c.Value()); !r.converted {
			l := limitsFor(1)
			l.fields = r.slots()
			x.update(r.key, x.db.Document(r.key), l)
		}
	}
	x.save()
}

// slots returns the number of fields in a record. A background step must not add fields that FT.ALTER skipped, since an
// invalid value in one would remove the document from the index.
func (r *record) slots() (n int) {
	for d := decoder(r.fields); len(d) > 0; d.slot() {
		n++
	}
	return n
}
