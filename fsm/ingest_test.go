package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// TestTablesHaveWhatABatchWrites makes the same changes on two machines. One writes batches and the other tables.
func TestTablesHaveWhatABatchWrites(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	for seed := range uint64(6) {
		var machines []*txnMachine
		for _, batchBytes := range []int64{1 << 40, 1} {
			tm := &txnMachine{t: t, o: testOptions(t, vfs.NewMem())}
			tm.o.BufferBytes = 1 << 30
			tm.o.Version = gate.RowsInParts
			tm.o.Sizes.Ingest = batchBytes
			tm.o.Exec = func(tx *Txn, _ [][]byte) resp.Reply {
				tm.call(tx)
				return resp.OK
			}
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
		if machines[0].m.store.DB().Metrics().Ingest.Count != 0 ||
			machines[1].m.store.DB().Metrics().Ingest.Count == 0 {
			t.Fatal("both machines have written the same way")
		}
	}
}

// randomChange returns a change of some keys that are used again and again.
func randomChange(random *rand.Rand) func(tx *Txn) {
	key, other := fmt.Append(nil, "key", random.IntN(10)), fmt.Append(nil, "key", random.IntN(10))
	size, at := random.IntN(9000), []int64{0, 1 << 40, 1<<40 + 1}[random.IntN(3)]
	if random.IntN(15) == 0 {
		size = layout.LongRow - 20 + random.IntN(40) + random.IntN(2)*layout.PartBytes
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
	if err := m.store.WriteBuffers(true); err != nil {
		t.Fatal(err)
	}
	it, err := m.store.DB().NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		rows = append(rows, string(it.Key())+"="+string(it.Value()))
	}
	if err := it.Close(); err != nil {
		t.Fatal(err)
	}
	return rows
}
