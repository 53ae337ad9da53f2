package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/test/tier"
)

// stringModel has the strings that two databases must contain.
type stringModel struct {
	dbs    [2]map[string][]byte
	random *rand.Rand
	text   []byte
}

func newStringModel(seed uint64, text []byte) *stringModel {
	return &stringModel{[2]map[string][]byte{{}, {}}, rand.New(rand.NewPCG(seed, 1)), text}
}

// change makes a random change in the model and in a transaction.
func (m *stringModel) change(tx *Txn) {
	// The second size is stored in parts only while the string has an expiry time.
	sizes := []int{10, layout.LongStringRow - 12, layout.LongStringRow, layout.LongStringRow, layout.PartBytes + 1}
	db := m.random.IntN(2)
	name := fmt.Sprint(m.random.IntN(2))
	other := fmt.Sprint(m.random.IntN(3))
	key := []byte(name)
	want := m.dbs[db]
	at := int64(m.random.IntN(2)) * farFuture
	tx.Use(db)
	switch action := m.random.IntN(24); {
	case action < 8: // values recur, so that the engine may have the same one from an earlier write
		want[name] = m.text[m.random.IntN(2):][:sizes[m.random.IntN(len(sizes))]]
		tx.Put(key, Row{Kind: String, Value: want[name], ExpireAt: at})
	case action < 15:
		tx.SetExpire(key, at)
	case action < 17:
		tx.Delete(key)
		delete(want, name)
	case action == 17:
		tx.SetExpire(key, 1)
		tx.Peek(key)
		delete(want, name)
	case action == 18 && name != other && tx.Rename(key, []byte(other)):
		want[other] = want[name]
		delete(want, name)
	case action == 19 && want[name] != nil:
		tx.CopyTo(1-db, []byte(other), *tx.Lookup(key))
		m.dbs[1-db][other] = want[name]
	case action == 20:
		tx.SwapDB(0, 1)
		m.dbs[0], m.dbs[1] = m.dbs[1], m.dbs[0]
	case action == 21:
		tx.FlushDB(db)
		clear(want)
	case action > 21:
		before := [2]map[string][]byte{maps.Clone(m.dbs[0]), maps.Clone(m.dbs[1])}
		tx.Attempt(func() (keep bool) {
			m.change(tx)
			m.change(tx)
			return false
		})
		m.dbs = before
	}
}

// compare compares the values with the model, and returns how many parts they have if they are in their latest form.
func (m *stringModel) compare(t *testing.T, tx *Txn) (parts int) {
	for db, want := range m.dbs {
		tx.Use(db)
		if keys := scanKeys(tx, 0); len(keys) != len(want) {
			t.Errorf("database %d has the keys %q, want %d", db, keys, len(want))
		}
		for key, value := range want {
			if row := tx.Lookup([]byte(key)); row == nil || !bytes.Equal(row.Value, value) {
				t.Errorf("%s in database %d has another value", key, db)
			} else if layout.ShouldSplit(row, tx.Version()) {
				parts += (len(value) + layout.PartBytes - 1) / layout.PartBytes
			}
		}
	}
	return parts
}

// TestPartsOfStrings makes the same changes on machines that differ in their caches, and in when and how they write
// their buffers. All must charge the same, and have exactly the parts of their strings in the engine.
func TestPartsOfStrings(t *testing.T) {
	tier.E2E(t)
	if testing.Short() {
		t.Skip("it works on one goroutine for long")
	}
	const entries = 400
	text, costs := noise(layout.PartBytes+2, 0), map[int]int64{}
	for i, cacheBytes := range []int64{0, 1 << 30, 0, 1 << 30, 8 << 20} {
		tm := newTxnMachine(t, cacheBytes)
		model := newStringModel(1, text)
		local := rand.New(rand.NewPCG(uint64(i), 2))
		tm.o.Sizes.Ingest = int64(i / 2 % 2)
		tm.o.BufferBytes = []int64{1 << 30, 100_000}[i/4]
		tm.reopen()
		tm.do(func(tx *Txn) { tx.SetVersion(gate.CheapScans) })
		for entry := 0; entry < entries && !t.Failed(); entry++ {
			tm.doAt(2, func(tx *Txn) {
				for range 1 + model.random.IntN(3) {
					model.change(tx)
				}
			})
			if cost := tm.m.LastWork().Cost; i == 0 {
				costs[entry] = cost
			} else if cost != costs[entry] {
				t.Errorf("machine %d: entry %d costs %d instead of %d", i, entry, cost, costs[entry])
			}
			if local.IntN(10) != 0 {
				continue
			}
			stored, want := storedParts(t, tm.m), 0
			tm.check()
			if local.IntN(2) == 0 {
				tm.reopen()
			}
			tm.read(func(tx *Txn) { want = model.compare(t, tx) })
			if stored != want {
				t.Errorf("machine %d: %d parts after entry %d, want %d", i, stored, entry, want)
			}
			if local.IntN(3) == 0 {
				tm.reopen()
			}
		}
	}
}
