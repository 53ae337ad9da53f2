package index

import (
	"encoding/binary"
	"slices"

	"redoubt/internal/search/partition"
	"redoubt/internal/search/schema"
)

// exactMax is the number of matches up to which a search for the nearest vectors is exact. Scanning them takes about as
// long as probing partitions.
const exactMax = 10_000

// In partitions, a vector is identified by its document number followed by placeBits bits for its index in the field.
const placeBits = 10

var _ [1<<placeBits - VectorsMax]struct{}

// partitionsOf opens the partitions of a field, which may not exist.
func (x *Index) partitionsOf(f *schema.Field) *partition.Tree {
	return partition.Open(partition.Storage{
		Meter:  x.db,
		Rows:   &x.added[partitionsTree],
		Places: &x.added[placesTree],
		Prefix: fieldPrefix(f.Number),
		Coder:  x.coderOf(f),
	})
}

// wantsPartitions reports whether searches in a field would use partitions.
func (x *Index) wantsPartitions(f *schema.Field) bool {
	return f.Algorithm == schema.HNSW && x.db.Approximates() && !x.isFew(x.documents().Count)
}

func (x *Index) isFew(documents uint64) bool { return documents <= uint64(x.db.Scaled(exactMax)) }

// updatePartitions replaces or removes a document's codes. Existing partitions are maintained even while searches do
// not use them.
func (x *Index) updatePartitions(f *schema.Field, doc uint64, rows []byte) {
	if f.Algorithm != schema.HNSW {
		return
	}
	t := x.partitionsOf(f)
	if t.Exists() {
		t.RemoveRange(doc<<placeBits, (doc+1)<<placeBits)
		insertRows(t, f, rows)
	}
	if t.Progress() != end && x.wantsPartitions(f) {
		x.db.ScheduleSteps()
	}
}

// insertRows inserts the rows of one document.
func insertRows(t *partition.Tree, f *schema.Field, rows []byte) {
	place := uint64(0)
	for row := range slices.Chunk(rows, rowBytes(f)) {
		t.Insert(binary.BigEndian.Uint64(row)<<placeBits|place, row[docBytes:])
		place++
	}
}

// unpartitioned returns a field whose partitions still have to be built by background steps, or nil.
func (x *Index) unpartitioned() *schema.Field {
	for _, f := range x.Fields {
		if x.wantsPartitions(f) && x.partitionsOf(f).Progress() != end {
			return f
		}
	}
	return nil
}

// partition adds the next documents to the partitions of that field. Writes add their documents from the first step on.
func (x *Index) partition(until int64) {
	f := x.unpartitioned()
	if f == nil { // the store has failed
		return
	}
	t := x.partitionsOf(f)
	codes := x.codesOf(f)
	doc := codes.next(t.Progress())
	for more := true; more && doc != end; more = x.db.Cost() < until {
		if !t.Has(doc << placeBits) {
			insertRows(t, f, codes.current())
		}
		doc = codes.next(doc + 1)
	}
	t.SetProgress(doc)
	x.save()
}

// Approximates reports whether wide searches in a field use partitions.
func (x *Index) Approximates(f *schema.Field) bool {
	return x.wantsPartitions(f) && x.partitionsOf(f).Progress() == end
}
