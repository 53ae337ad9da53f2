package changeset

import (
	"bytes"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
)

// nameStore is an engine in which keys with one hash tag and one hash share a position.
type nameStore struct {
	t       *testing.T
	db      *pebble.DB
	tables  TableDir
	ingests bool
	stored  map[string]layout.RowInfo
}

func newNameStore(t *testing.T, ingests bool) *nameStore {
	o := &pebble.Options{FS: vfs.NewMem(), Logger: engine.Quiet{}}
	o.EnsureDefaults()
	db, err := pebble.Open("db", o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	tables := TableDir{FS: o.FS, Dir: "db", Options: o.MakeWriterOptions(0, db.TableFormat())}
	return &nameStore{t, db, tables, ingests, map[string]layout.RowInfo{}}
}

type namedChange struct {
	name string
	hash uint64
	row  datatype.Row
}

// write stores changes, and returns how many bytes that has written.
func (n *nameStore) write(changes ...namedChange) (written int64) {
	s := New()
	for _, change := range changes {
		c := s.Add(0, change.hash, []byte(change.name), nil, new(n.stored[change.name]))
		s.SetRow(c, &change.row, 0)
		n.stored[change.name] = c.Info()
	}
	to, batch := Target{engine.NewReader(n.db), gate.Next}, n.db.NewBatch()
	var err error
	if n.ingests {
		var paths []string
		paths, err = s.WriteTables(n.tables, batch, to)
		for _, path := range paths {
			info, _ := n.tables.FS.Stat(path)
			written += info.Size()
		}
		err = errors.Join(err, n.db.Ingest(n.t.Context(), paths))
	} else {
		err = s.WriteBatch(batch, to)
		written = int64(batch.Len())
		err = errors.Join(err, batch.Commit(nil))
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return written
}

// expect compares the first letters of the tables of all keys in the engine.
func (n *nameStore) expect(want string) {
	n.t.Helper()
	it, _ := n.db.NewIter(nil)
	defer it.Close()
	got := ""
	for ok := it.First(); ok; ok = it.Next() {
		got += string(it.Key()[:1])
	}
	if got != want {
		n.t.Errorf("ingestion %v: the engine has keys in the tables %q, want %q", n.ingests, got, want)
	}
}

func TestLongNamesAreDeletedWithoutBeingWritten(t *testing.T) {
	const hash, next = 7 << 32, 7<<32 + 1<<16
	long := "{a}" + string(bytes.Repeat([]byte("n"), layout.KeyBytesMax))
	plain := datatype.Row{Kind: datatype.String, Value: []byte("v")}
	expiring := datatype.Row{Kind: datatype.String, ExpireAt: 5, Value: make([]byte, layout.LongStringRow)}
	for _, ingests := range []bool{false, true} {
		n := newNameStore(t, ingests)
		n.write(namedChange{long, hash, expiring}, namedChange{"{a}next", next, expiring})
		n.expect("llrrxx")
		if written := n.write(namedChange{name: long, hash: hash}); written > 4<<10 {
			t.Errorf("ingestion %v: the deletion has written %d bytes", ingests, written)
		}
		n.expect("lrx")

		// Another key at the same position survives, whether it is stored or written together with the deletion.
		n = newNameStore(t, ingests)
		n.write(namedChange{long, hash, plain})
		n.write(namedChange{name: long, hash: hash}, namedChange{"{a}twin", hash, plain})
		n.expect("r")
		n.write(namedChange{long, hash, plain})
		n.write(namedChange{name: long, hash: hash})
		n.expect("r")
	}
}

func TestLongNameHasNoParts(t *testing.T) {
	n := newNameStore(t, false)
	change := namedChange{string(make([]byte, layout.KeyBytesMax)), 1, datatype.Row{Kind: datatype.String, ExpireAt: 5}}
	n.write(change)
	if written := n.write(change); written > layout.KeyBytesMax*3/2 {
		t.Errorf("replacing the value has written %d bytes", written)
	}
}
