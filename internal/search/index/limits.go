package index

import (
	"redoubt/internal/search/args"
	"redoubt/internal/search/schema"
)

// Per-document indexing limits. They bound the duration of background steps and expiry, neither of which can be
// rejected. A document that exceeds them is not indexed, just like one with a wrongly typed field.
const (
	SourceBytesMax = 8 << 20 // of all fields of the schema
	EntriesMax     = 100_000 // different terms, tags, numbers and positions
	VectorsMax     = 1000    // of one field
)

// entriesPerVector is how many entries change as many bytes of pages as one vector in partitions.
const entriesPerVector = 40

// The cost of reading the fields of a document is limited, too, in proportion to its size.
const workMin, workPerByte, workMax = 100_000, 64, 8_000_000

// fullShares is the number of indexes that can cover a key at the full limits. Any more must divide the same total
// budget, because a write updates all of them in one log entry.
const fullShares = 8

// limits bounds the indexing of one document in one index.
type limits struct{ sourceBytes, entries, work, fields int }

// limitsFor returns the limits for a document covered by the given number of indexes.
func limitsFor(indexes int) limits {
	share := func(limit int) int { return limit * fullShares / max(indexes, fullShares) }
	return limits{share(SourceBytesMax), share(EntriesMax), share(workMax), schema.FieldsMax}
}

var errWork = args.Error("The fields of the schema take too much work for this document")

func (l limits) errEntries() error {
	return args.Errorf("A document may have up to %d different terms, tags and values", l.entries)
}

func (l limits) errSource() error {
	return args.Errorf("The indexed fields of a document may have up to %d bytes", l.sourceBytes)
}
