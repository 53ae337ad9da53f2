package search

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/datatype/hashtype"
	"redoubt/internal/datatype/jsontype"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/index"
	"redoubt/test/memstore"
)

// database implements index.Database in memory, and counts what is read. Its helpers use one index, named "i".
type database struct {
	*memstore.Store
	t         testing.TB
	keys      map[string]bool
	indexRows map[uint64][]byte
	cache     index.Cache
	scheduled bool

	approximates bool
	bytesRead    int64 // of pages

	pagesRead, documentsRead int
}

func newDatabase(t testing.TB) *database {
	return &database{
		Store:     memstore.New(t),
		t:         t,
		keys:      map[string]bool{},
		indexRows: map[uint64][]byte{},
	}
}

func (db *database) Page(collection, number uint64) btree.Node {
	db.pagesRead++
	page := db.Store.Page(collection, number)
	db.bytesRead += int64(len(page))
	return page
}

func (db *database) Document(key []byte) *datatype.Row {
	db.documentsRead++
	if row := db.Lookup(key); row != nil && (row.ExpireAt == 0 || !db.IsPast(row.ExpireAt)) {
		return row
	}
	return nil
}

func (db *database) DeleteDocument(key []byte) {
	db.Delete(key)
	db.changed(string(key))
}

func (db *database) Scan(_ uint64, fn func(key []byte, row *datatype.Row) bool) uint64 {
	for _, key := range slices.Sorted(maps.Keys(db.keys)) {
		fn([]byte(key), db.Lookup([]byte(key)))
	}
	return 0
}

func (db *database) Approximates() bool                  { return db.approximates }
func (db *database) PrepareScan()                        {}
func (db *database) SetTimeout(int64)                    {}
func (db *database) ScheduleSteps()                      { db.scheduled = true }
func (db *database) Keys() int64                         { return int64(len(db.keys)) }
func (db *database) IndexRow(id uint64) []byte           { return db.indexRows[id] }
func (db *database) SetIndexRow(id uint64, value []byte) { db.indexRows[id] = value }
func (db *database) CatalogCache() *index.Cache          { return &db.cache }

// Nanos lets the time pass with the cost.
func (db *database) Nanos() int64 { return 100 * db.Cost() }

func (db *database) must(err error) {
	db.t.Helper()
	if err != nil {
		db.t.Fatal(err)
	}
}

// changed must follow each change of a key.
func (db *database) changed(key string) {
	row := db.Lookup([]byte(key))
	index.Update(db, []byte(key), row, db.keys[key])
	db.keys[key] = true
	if row == nil {
		delete(db.keys, key)
	}
}

func (db *database) hset(key string, pairs ...string) {
	h := hashtype.Open(db, []byte(key), db.Lookup([]byte(key)))
	for pair := range slices.Chunk(pairs, 2) {
		h.Set([]byte(pair[0]), []byte(pair[1]))
	}
	h.Save()
	db.changed(key)
}

func (db *database) setJSON(key, text string) {
	parsed, err := jsontype.Parse(db, []byte(text))
	db.must(err)
	db.PutShared([]byte(key), datatype.Row{Kind: jsontype.Kind, Value: append([]byte{datatype.FormPacked}, parsed...)})
	db.changed(key)
}

// create takes the arguments of FT.CREATE that follow the name.
func (db *database) create(definition string) {
	db.t.Helper()
	d, err := index.Define("i", strings.Fields(definition), db.Version())
	db.must(err)
	db.must(index.Create(db, d))
}

// upgrade raises the cluster version.
func (db *database) upgrade(version uint32) {
	db.ClusterVersion = version
	db.ScheduleSteps()
}

// step takes a step if one is scheduled, and reports whether it has found work.
func (db *database) step() bool {
	if db.scheduled {
		db.scheduled, _ = index.Step(db, true, 1<<40)
	}
	return db.scheduled
}

func (db *database) finishSteps() {
	for db.step() {
	}
}

func (db *database) open() *index.Index { return index.Open(db, index.Find(db, "i")) }

// search returns the elements of the reply to FT.SEARCH in RESP2. The arguments begin with the query.
func (db *database) search(arguments ...string) []resp.Reply {
	db.t.Helper()
	reply, err := Search(db, db.open(), arguments)
	db.must(err)
	return reply.In(2).Elems
}

// aggregate is search for FT.AGGREGATE.
func (db *database) aggregate(arguments ...string) []resp.Reply {
	db.t.Helper()
	reply, err := Aggregate(db, db.open(), arguments)
	db.must(err)
	return reply.In(2).Elems
}
