// Package memstore implements datatype.Store on maps, so that data types are tested without a state machine.
package memstore

import (
	"bytes"
	"io"
	"maps"
	"math/rand/v2"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

// T is the common part of *testing.T and *rapid.T.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// pageCost is the cost of reading or writing a page.
const pageCost = 8

// Store is one database in which every call is a write in the log. An error or an exceeded limit fails the test. Keys
// do not expire, and the time of the log is the time of day.
type Store struct {
	// Tests may change these fields between calls.
	Time           int64
	ClusterVersion uint32
	Thresholds     datatype.Packing
	Halvings       int // how often Scaled halves a limit

	// ExpiredFields is the sum of the calls of NoteExpiredFields.
	ExpiredFields int

	t           T
	types       map[datatype.Kind]*datatype.Type
	rows        map[string]datatype.Row
	pages       map[uint64]map[uint64]btree.Node // by collection and number
	collections uint64
	cost        int64
	random      *rand.Rand
}

// New returns an empty Store of the latest cluster version, for values of these types.
func New(t T, types ...*datatype.Type) *Store {
	s := &Store{
		Time:           1,
		ClusterVersion: gate.Next,
		Thresholds:     datatype.DefaultPacking,
		t:              t,
		types:          map[datatype.Kind]*datatype.Type{},
		rows:           map[string]datatype.Row{},
		pages:          map[uint64]map[uint64]btree.Node{},
		random:         rand.New(rand.NewPCG(1, 2)),
	}
	for _, typ := range types {
		s.types[typ.Kind] = typ
	}
	return s
}

// Lookup returns the row of a key, or nil.
func (s *Store) Lookup(key []byte) *datatype.Row {
	row := s.rows[string(key)]
	return row.OrNil()
}

// SetExpire changes the expiry time in the row of a key, if the key exists.
func (s *Store) SetExpire(key []byte, at int64) {
	if row := s.Lookup(key); row != nil {
		row.ExpireAt = at
		s.PutShared(key, *row)
	}
}

// Rename renames a key, and reports whether it existed.
func (s *Store) Rename(from, to []byte) bool {
	row := s.Lookup(from)
	if row != nil {
		delete(s.rows, string(from))
		s.PutShared(to, *row)
	}
	return row != nil
}

// Copy copies a key that exists.
func (s *Store) Copy(from, to []byte) {
	row := *s.Lookup(from)
	row.Value = s.types[row.Kind].Copy(s, s, from, &row)
	s.PutShared(to, row)
}

// Sweep takes one small step for each key that has garbage or expired fields, and reports whether there was such a key.
func (s *Store) Sweep() (found bool) {
	const effort, fields = 4 << 10, 7
	for _, key := range slices.Sorted(maps.Keys(s.rows)) {
		row := s.rows[key]
		switch typ, due := s.types[row.Kind], row.FieldsDue(); {
		case row.HasGarbage():
			row.Value = typ.Free(s, []byte(key), &row, &btree.Effort{Left: effort})
			s.PutShared([]byte(key), row)
		case due != 0 && due <= s.Time:
			typ.SweepFields(s, []byte(key), &row, fields, func(int) bool { return false })
		default:
			continue
		}
		found = true
	}
	return found
}

// Check sweeps until nothing is left to sweep. It then fails the test unless every page belongs to the trees of exactly
// one row, and the rows have the right sizes and numbers of entries.
func (s *Store) Check() {
	s.t.Helper()
	for s.Sweep() {
	}
	unowned := maps.Clone(s.pages)
	for key, row := range s.rows {
		if !row.InPages() {
			continue
		}
		trees := datatype.OpenTrees(s, row.Value)
		pages := 0
		size := int64(0)
		count := func(_ uint64, n btree.Node) { pages, size = pages+1, size+int64(len(n)) }
		if other := s.types[row.Kind].OtherPages; other != nil {
			other(trees, count)
		}
		for i := range trees.Tree {
			tree, entries := &trees.Tree[i], uint64(0)
			tree.EachPage(count)
			var c btree.Cursor
			for tree.SeekRank(&c, 0); c.Valid(); c.Forward() {
				entries++
			}
			if entries != tree.Count {
				s.t.Fatalf("key %q: tree %d has %d entries, the row says %d", key, i, entries, tree.Count)
			}
		}
		if stored := len(unowned[row.CollectionID()]); pages != stored || size != row.PageBytes() {
			s.t.Fatalf("key %q: the trees have %d pages of %d bytes; %d pages are stored, and the row says %d bytes",
				key, pages, size, stored, row.PageBytes())
		}
		delete(unowned, row.CollectionID())
	}
	for id, pages := range unowned {
		if len(pages) > 0 {
			s.t.Fatalf("no row owns the %d pages of collection %d", len(pages), id)
		}
	}
}

// PutShared implements datatype.Rows.
func (s *Store) PutShared(key []byte, row datatype.Row) {
	if old := s.rows[string(key)]; old.CollectionID() != row.CollectionID() {
		s.DropPages(old.CollectionID())
	}
	s.rows[string(key)] = row
}

// Delete implements datatype.Rows.
func (s *Store) Delete(key []byte) bool {
	old, found := s.rows[string(key)]
	s.DropPages(old.CollectionID())
	delete(s.rows, string(key))
	return found
}

// ReadPart implements datatype.Rows. It is never needed, because Lookup returns whole values.
func (s *Store) ReadPart(key []byte, _ datatype.Row, _ int64) ([]byte, io.Closer) {
	s.t.Fatalf("key %q is not stored in parts", key)
	return nil, nil
}

// Fail implements datatype.Rows.
func (s *Store) Fail(err error) {
	s.t.Helper()
	s.t.Fatalf("%v", err)
}

// NewCollection implements datatype.Pages.
func (s *Store) NewCollection() uint64 {
	s.collections++
	s.pages[s.collections] = map[uint64]btree.Node{}
	return s.collections
}

// Page implements datatype.Pages.
func (s *Store) Page(collection, number uint64) btree.Node {
	s.cost += pageCost
	n := s.pages[collection][number]
	if n == nil {
		s.t.Fatalf("page %d of collection %d is missing", number, collection)
	}
	return n
}

// SetPage implements datatype.Pages.
func (s *Store) SetPage(collection, number uint64, n btree.Node) (grown uint64) {
	s.cost += pageCost
	pages := s.pages[collection]
	grown = uint64(len(n) - len(pages[number]))
	pages[number] = n
	if n == nil {
		delete(pages, number)
	}
	return grown
}

// AddPage implements datatype.Pages.
func (s *Store) AddPage(collection, number uint64, n btree.Node) (grown uint64) {
	return s.SetPage(collection, number, bytes.Clone(n))
}

// AddCount implements datatype.Pages.
func (s *Store) AddCount(collection, number uint64, n btree.Node, i int, more uint64) {
	s.pages[collection][number] = n.WithMore(i, more)
}

// Recycle implements datatype.Pages.
func (s *Store) Recycle(_, _ uint64) []byte { return nil }

// ReadAhead implements datatype.Pages.
func (s *Store) ReadAhead(uint64, btree.Walk) {}

// DropPages implements datatype.Pages.
func (s *Store) DropPages(collection uint64) { delete(s.pages, collection) }

// Cost implements datatype.Meter. It returns the cost of all calls so far.
func (s *Store) Cost() int64 { return s.cost }

// AddCost implements datatype.Meter.
func (s *Store) AddCost(units int64) { s.cost += units }

// AddByteCost implements datatype.Meter.
func (s *Store) AddByteCost(bytes int64) { s.cost += bytes / 64 }

// AddWork implements datatype.Meter.
func (s *Store) AddWork(units int64) { s.cost += units }

// WaiveCost implements datatype.Meter.
func (s *Store) WaiveCost() (resume func()) {
	cost := s.cost
	return func() { s.cost = cost }
}

// Scaled implements datatype.Limits.
func (s *Store) Scaled(limit int64) int64 { return limit >> s.Halvings }

// SizeLimit implements datatype.Limits. There is no limit.
func (s *Store) SizeLimit() int64 { return 0 }

// CheckSize implements datatype.Limits.
func (s *Store) CheckSize(int64) {}

// Gather implements datatype.Limits.
func (s *Store) Gather() datatype.Counter { return unlimited{} }

type unlimited struct{}

func (unlimited) Add(int64) {}

// CutOff implements datatype.Limits.
func (s *Store) CutOff(reply resp.Reply) { s.t.Fatalf("the call was cut off: %s", reply.Text) }

// Now implements datatype.Clock.
func (s *Store) Now() int64 { return s.Time }

// ExpiredUntil implements datatype.Clock.
func (s *Store) ExpiredUntil() int64 { return s.Time }

// IsPast implements datatype.Clock.
func (s *Store) IsPast(at int64) bool { return at <= s.Time }

// ToClock implements datatype.Clock.
func (s *Store) ToClock(at int64) int64 { return at }

// FromClock implements datatype.Clock.
func (s *Store) FromClock(at int64) int64 { return at }

// NoteExpiredFields implements datatype.Clock.
func (s *Store) NoteExpiredFields(_ []byte, fields int) { s.ExpiredFields += fields }

// Version implements datatype.Context.
func (s *Store) Version() uint32 { return s.ClusterVersion }

// Packing implements datatype.Context.
func (s *Store) Packing() *datatype.Packing { return &s.Thresholds }

// InLog implements datatype.Context.
func (s *Store) InLog() bool { return true }

// InDraft implements datatype.Context.
func (s *Store) InDraft() bool { return false }

// Rand implements datatype.Context.
func (s *Store) Rand() uint64 { return s.random.Uint64() }

// Replicas is part of datatype.Store.
func (s *Store) Replicas() *replication.Encoder { return nil }
