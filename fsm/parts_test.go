package fsm

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/test/tier"
)

// storedParts counts the parts in the engine, and fails if any row there is long.
func storedParts(t *testing.T, m *Machine) (n int) {
	t.Helper()
	if err := m.Flush(); err != nil {
		t.Fatal(err)
	}
	it, err := m.store.DB().NewIter(&pebble.IterOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if it.Key()[0] == layout.TablePart {
			n++
		}
		if len(it.Value()) > layout.PartSize(it.Key()) && m.Version() >= gate.RowsInParts {
			t.Errorf("%q has %d bytes in the engine", layout.Shorten(it.Key()), len(it.Value()))
		}
	}
	return n
}

// TestLongRows: long rows and pages are in parts in the engine, and whole everywhere else.
func TestLongRows(t *testing.T) {
	skipIfShort(t)
	t.Run("as batches", func(t *testing.T) { testLongRows(t, 0) })
	t.Run("as tables", func(t *testing.T) { testLongRows(t, 1) })
}

func testLongRows(t *testing.T, batchBytes int64) {
	tm := newTxnMachine(t, 1<<20)
	tm.o.Sizes.Ingest = batchBytes
	tm.reopen()
	tm.do(func(tx *Txn) { tx.SetVersion(gate.RowsInParts) })
	long := bytes.Repeat([]byte("0123456789"), 300_001)
	for _, size := range []int{
		len(long), layout.LongRow - new(Row).HeaderSize(), layout.LongRow - new(Row).HeaderSize() - 1, 10,
		2 * layout.LongRow, layout.LongRow + 1,
	} {
		tm.do(func(tx *Txn) {
			tx.Put([]byte("k"), Row{Kind: String, Value: long[:size], ExpireAt: 1 << 50})
			h := openHash(tx, "h")
			h.Set([]byte("f"), long[:size])
			h.Save()
		})
		if n := storedParts(t, tm.m); (n > 0) != (size >= layout.LongRow-(&Row{ExpireAt: 1}).HeaderSize()) {
			t.Errorf("%d bytes: %d parts", size, n)
		}
		tm.check()
		tm.reopen()
		tm.read(func(tx *Txn) {
			if row := tx.Lookup([]byte("k")); row == nil || !bytes.Equal(row.Value, long[:size]) ||
				row.ExpireAt != 1<<50 {
				t.Errorf("%d bytes: another string", size)
			}
			if value, _ := openHash(tx, "h").Get([]byte("f")); !bytes.Equal(value, long[:size]) {
				t.Errorf("%d bytes: another value in the hash", size)
			}
			tx.Scan(0, func(key []byte, row *Row) bool {
				if string(key) == "k" && row.ValueSize() != size {
					t.Errorf("%d bytes: a scan finds %d", size, row.ValueSize())
				}
				return true
			})
		})
		if _, err := tm.m.Digest(); err != nil {
			t.Error(err)
		}
	}
	tm.do(func(tx *Txn) {
		tx.Delete([]byte("k"))
		tx.Delete([]byte("h"))
	})
	if n := storedParts(t, tm.m); n != 0 {
		t.Errorf("%d parts are left of deleted rows", n)
	}
	tm.do(func(tx *Txn) { tx.Put([]byte("k"), Row{Kind: String, Value: long}) })
	storedParts(t, tm.m)
	tm.do(func(tx *Txn) { tx.FlushDB(0) })
	if n := storedParts(t, tm.m); n != 0 {
		t.Errorf("%d parts are left after FLUSHDB", n)
	}
}

// TestLongRowOfLongKey: the parts of a row repeat its key, which may be as long as the value.
func TestLongRowOfLongKey(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	tm := newTxnMachine(t, 0)
	tm.do(func(tx *Txn) { tx.SetVersion(gate.RowsInParts) })
	key, value := bytes.Repeat([]byte("k"), 1<<20), bytes.Repeat([]byte("v"), 5<<19)
	tm.do(func(tx *Txn) { tx.Put(key, Row{Kind: String, Value: value}) })
	if n := storedParts(t, tm.m); n != 3 {
		t.Errorf("%d parts, want 3", n)
	}
	tm.read(func(tx *Txn) {
		if row := tx.Lookup(key); row == nil || !bytes.Equal(row.Value, value) {
			t.Error("another value")
		}
	})
	tm.do(func(tx *Txn) { tx.Delete(key) })
	if n := storedParts(t, tm.m); n != 0 {
		t.Errorf("%d parts are left of a deleted row", n)
	}
}

// TestStoredInfo compares what is computed of the parts of a long string with that of the whole row.
func TestStoredInfo(t *testing.T) {
	tm := newTxnMachine(t, 1<<20)
	tm.do(func(tx *Txn) { tx.SetVersion(gate.RowsInParts) })
	name, text := []byte("k"), bytes.Repeat([]byte("0123456789"), 300_001)
	tm.do(func(tx *Txn) { tx.Put(name, Row{Kind: String, Value: text, ExpireAt: 1 << 50}) })
	if err := tm.m.Flush(); err != nil {
		t.Fatal(err)
	}
	space, hash := tm.m.store.State().Keyspace.DBs[0].Space, layout.KeyHash(name)
	key := layout.AppendEntryKey(nil, space, hash, name)
	stored, closer, err := tm.m.store.DB().Get(key)
	if err != nil {
		t.Fatal(err)
	}
	defer closer.Close()
	row, info, err := layout.StoredInfo(tm.m.store.DB(), space, hash, key, len(name), stored)
	if err != nil || len(row.Value) > layout.PartBytes {
		t.Fatalf("%d bytes in memory: %v", len(row.Value), err)
	}
	row.Value = text
	if want := layout.InfoOf(space, hash, len(name), &row); info != want {
		t.Errorf("got %+v, want %+v", info, want)
	}
}
