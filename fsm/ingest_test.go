package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/resp"
)

// TestTablesOfACrash: nobody else would remove the tables that were written for the engine before a crash.
func TestTablesOfACrash(t *testing.T) {
	tm := newTxnMachine(t, 0)
	in := tm.m.ingester
	if err := in.openTable(); err != nil {
		t.Fatal(err)
	}
	if err := in.closeTable(); err != nil {
		t.Fatal(err)
	}
	tm.reopen()
	if names, err := tm.o.FS.List(tm.o.Dir); err != nil || slices.Contains(names, tm.o.FS.PathBase(in.paths[0])) {
		t.Errorf("the directory has %q, %v", names, err)
	}
}

// TestTablesHaveWhatABatchWrites makes the same changes on two machines. One writes batches and the other tables.
func TestTablesHaveWhatABatchWrites(t *testing.T) {
	for seed := range uint64(6) {
		var machines []*txnMachine
		for _, batchBytes := range []int64{1 << 40, 1} {
			tm := &txnMachine{t: t, o: testOptions(t, vfs.NewMem())}
			tm.o.BufferBytes, tm.o.Version, tm.o.batchBytes = 1<<30, versionOfParts, batchBytes
			tm.o.Exec = func(tx *Txn, _ [][]byte) resp.Reply { tm.call(tx); return resp.OK }
			tm.open = func() *Machine { return openMachine(t, tm.o) }
			tm.m = tm.open()
			machines = append(machines, tm)
		}
		random := rand.New(rand.NewPCG(seed, 0))
		for range 5 {
			for range random.IntN(50) {
				change := randomChange(random)
				for _, tm := range machines {
					tm.do(change)
				}
			}
			var rows [2][]string
			for i, tm := range machines {
				rows[i] = engineRows(t, tm.m)
			}
			if !slices.Equal(rows[0], rows[1]) {
				t.Fatalf("seed %d: a batch writes %.500q, tables have %.500q", seed, rows[0], rows[1])
			}
		}
		if machines[0].m.db.Metrics().Ingest.Count != 0 || machines[1].m.db.Metrics().Ingest.Count == 0 {
			t.Fatal("both machines have written the same way")
		}
	}
}

// randomChange returns a change of some keys that are used again and again.
func randomChange(random *rand.Rand) func(tx *Txn) {
	key, other := fmt.Append(nil, "key", random.IntN(10)), fmt.Append(nil, "key", random.IntN(10))
	size, at := random.IntN(9000), []int64{0, 1 << 40, 1<<40 + 1}[random.IntN(3)]
	if random.IntN(15) == 0 {
		size = longRow - 20 + random.IntN(40) + random.IntN(2)*partBytes
	}
	value := []byte(strings.Repeat(string(rune('a'+random.IntN(26))), size))
	switch n := random.IntN(100); {
	case n < 50:
		return func(tx *Txn) { tx.Put(key, Row{Kind: String, Value: value, ExpireAt: at}) }
	case n < 70:
		return func(tx *Txn) { tx.Delete(key) }
	case n < 80:
		return func(tx *Txn) { tx.SetExpire(key, at) }
	case n < 85:
		return func(tx *Txn) { tx.Rename(key, other) }
	case n < 95:
		return func(tx *Txn) { // a collection with pages
			tx.Delete(key)
			h := openHash(tx, string(key))
			for i := range size / 30 {
				h.Set(fmt.Append(nil, "field", i), value[:min(size, 100+i)])
			}
			h.Save()
		}
	case n < 98:
		return func(tx *Txn) { tx.FlushDB(0) }
	}
	return func(tx *Txn) { tx.SwapDB(0, 1) }
}

// engineRows returns everything that the engine has once all is written.
func engineRows(t *testing.T, m *Machine) (rows []string) {
	t.Helper()
	if err := m.writeBuffers(); err != nil {
		t.Fatal(err)
	}
	it, err := m.db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		rows = append(rows, fmt.Sprintf("%x=%x", it.Key(), it.Value()))
	}
	if err := it.Close(); err != nil {
		t.Fatal(err)
	}
	return rows
}

// TestReadersDoNotWaitForTables: large buffers become tables in the background. For a reader that waits, a batch is faster.
func TestReadersDoNotWaitForTables(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.Version, o.BufferBytes = versionOfParts, 2*backgroundBatchBytes
	m := openMachine(t, o)
	fill := func(bytes int) {
		for i := range bytes / (16 << 10) {
			apply(t, m, 1, call(0, fmt.Sprintf("SET key%d %s 0", i, strings.Repeat("v", 16<<10))))
		}
	}
	fill(backgroundBatchBytes * 5 / 4)
	read(t, m, 0, 0, "SCAN 0 1")
	if n := m.db.Metrics().Ingest.Count; n != 0 || m.BufferedBytes() != 0 {
		t.Errorf("%d tables were written for a reader, and %d bytes are left", n, m.BufferedBytes())
	}
	fill(2*backgroundBatchBytes + 1<<20)
	if err := m.awaitFull(true); err != nil {
		t.Fatal(err)
	}
	if m.db.Metrics().Ingest.Count == 0 {
		t.Error("a full buffer was not written as tables")
	}
}
