package datatype

import (
	"bytes"
	"iter"
	"math"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/rdb"
)

// Type describes a data type to generic key-handling code. Package registry lists all types.
//
// Rows passed to these functions always have the type's Kind.
type Type struct {
	// Kind is the kind of the type's rows.
	Kind Kind
	// Name is the reply of TYPE, and the name for the TYPE option of SCAN.
	Name string
	// Since is the cluster version from which RESTORE accepts the type. It is 0 for the types of the first release.
	Since uint32
	// Encoding returns the reply of OBJECT ENCODING.
	Encoding func(s Store, key []byte, row *Row) string

	// Serialised is the kind of the payloads that Dump returns and Restore takes.
	Serialised rdb.Kind
	// Module is the rdb.ModuleID of these payloads, if Serialised is rdb.Module. Restore also gets the other versions
	// of the serialised form, and has to check ModuleReader.Version.
	Module uint64
	// Dump returns the value in Redis's serialised form, without version and checksum, for DUMP and MIGRATE.
	Dump func(s Store, key []byte, row *Row) []byte
	// Restore stores a serialised value at a key that does not exist. Package rdb has checked the structure of the
	// value. If the content is invalid, Restore ends the call with Store.CutOff.
	Restore func(s Store, key []byte, v *rdb.Value)

	// Shift returns the row's value with every log timestamp moved by the given milliseconds, for a key that is moving
	// to another shard. It must not access pages; their timestamps are adjusted through Trees.Offset. Types without
	// timestamps use NoTimes.
	Shift func(s Store, row *Row, by int64) []byte

	// The remaining functions may be nil.

	// Export writes the key to an RDB file while it reads the value. Without Export, the file gets the result of Dump,
	// which has to fit into memory.
	Export func(s Store, w *rdb.Writer, key rdb.Key, row *Row)
	// Extend adds the elements of a serialised value, and reports whether they were valid. Large values of a followed
	// Redis arrive in such pieces.
	Extend func(s Store, key []byte, row *Row, v *rdb.Value) bool
	// Prefetch reads the page that holds an element, so that the page is cached when a command needs it.
	Prefetch func(s Store, key []byte, row *Row, element []byte)
	// Len returns the number of elements available to clients blocked on the key.
	Len func(s Store, key []byte, row *Row) int64
	// SweepFields deletes up to limit expired elements from a value with FormTimes. It passes the size of their names
	// to enough, and stops early if that returns true. It returns the number deleted and whether the key was deleted
	// too.
	SweepFields func(s Store, key []byte, row *Row, limit int, enough func(bytes int) bool) (swept int, deleted bool)
	// FreeGarbage replaces the default of Free, for a type whose other state depends on its garbage.
	FreeGarbage func(s Store, key []byte, row *Row, effort *btree.Effort) []byte
	// CopyTrimmed replaces the default of Copy for a value that has garbage, for the same reason.
	CopyTrimmed func(from, to Store, key []byte, row *Row) []byte
	// OtherPages calls fn with the pages that entries of the trees refer to, for a type that has pages outside its
	// trees.
	OtherPages func(t *Trees, fn func(page uint64, n btree.Node))
}

// NoTimes implements Type.Shift for types that store no log timestamps.
func NoTimes(_ Store, row *Row, _ int64) []byte { return row.Value }

// ShiftTime adds an offset to a time. Values up to 0 mean no time and stay as they are, and a positive time stays
// positive.
func ShiftTime(at, by int64) int64 {
	switch {
	case at <= 0 || by == 0:
		return at
	case by > 0 && at > math.MaxInt64-by:
		return math.MaxInt64
	}
	return max(at+by, 1)
}

// Write writes a key to an RDB file.
func (t *Type) Write(s Store, w *rdb.Writer, key rdb.Key, row *Row) {
	if t.Export != nil {
		t.Export(s, w, key, row)
	} else {
		w.Serialised(key, t.Dump(s, key.Name, row))
	}
}

// Free deletes garbage of a value until the effort is spent, and returns the new value of its row.
func (t *Type) Free(s Store, key []byte, row *Row, effort *btree.Effort) []byte {
	if t.FreeGarbage != nil {
		return t.FreeGarbage(s, key, row, effort)
	}
	trees := OpenTrees(s, row.Value)
	trees.Garbage.Free(effort, nil)
	return trees.Value(row.Value[0])
}

// Copy copies the pages of a value to a Store, without its garbage, and returns the value for the row of the copy.
func (t *Type) Copy(from, to Store, key []byte, row *Row) []byte {
	switch {
	case !row.InPages():
		return row.Value
	case row.HasGarbage() && t.CopyTrimmed != nil:
		return t.CopyTrimmed(from, to, key, row)
	}
	trees := OpenTrees(from, row.Value)
	copied := trees.CopyTo(to)
	if t.OtherPages != nil {
		t.OtherPages(trees, func(page uint64, n btree.Node) { copied.pages.AddPage(page, bytes.Clone(n)) })
	}
	return copied.Value(row.Value[0])
}

// DumpedBytesPerUnit is how many bytes are serialised and compressed for one unit of cost.
const DumpedBytesPerUnit = 16

// Payload charges for the elements that Type.Dump serialises, and bounds their memory.
type Payload struct {
	Counter
	meter Meter
}

// NewPayload begins a payload.
func NewPayload(s Store) Payload { return Payload{s.Gather(), s} }

// Text counts a text that goes into the payload, and returns the text.
func (p Payload) Text(text []byte) []byte {
	const overhead = 10 // its length and a score
	p.Add(overhead + int64(len(text)))
	p.meter.AddWork(1 + int64(len(text))/DumpedBytesPerUnit)
	return text
}

// Counted converts n elements for an RDB file while they are read.
func Counted[From, To any](n int64, all iter.Seq[From], convert func(From) To) rdb.Counted[To] {
	return rdb.Counted[To]{Len: n, All: func(yield func(To) bool) {
		all(func(e From) bool { return yield(convert(e)) })
	}}
}
