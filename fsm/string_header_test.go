package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
)

const farFuture = 1 << 50

// noise returns bytes that cannot be compressed.
func noise(size int, seed byte) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b) // never fails
	return b
}

// newColdMachine returns a machine that has ten strings of a size in its engine, and nothing in its caches.
func newColdMachine(t *testing.T, version uint32, size int) *txnMachine {
	tm := newTxnMachine(t, 64<<20)
	tm.do(func(tx *Txn) {
		tx.SetVersion(version)
		for i := range byte(10) {
			tx.Put([]byte{'0' + i}, Row{Kind: String, Value: noise(size, i)})
		}
	})
	tm.reopen()
	return tm
}

// TestHeadersWithoutValues: what needs only the header of a long string neither reads its value nor pays for it.
func TestHeadersWithoutValues(t *testing.T) {
	const size = 2 * layout.LongStringRow
	short, long := newColdMachine(t, gate.CheapScans, size), newColdMachine(t, gate.CheapScans, 10*size)
	for name, use := range map[string]func(tx *Txn){
		"Scan":         func(tx *Txn) { scanKeys(tx, 0) },
		"RandomKey":    func(tx *Txn) { tx.RandomKey(1) },
		"Peek":         func(tx *Txn) { tx.Peek([]byte("1")) },
		"Touch":        func(tx *Txn) { tx.Touch([]byte("2")) },
		"LookupHeader": func(tx *Txn) { tx.LookupHeader([]byte("3")) },
		"Watch":        func(tx *Txn) { tx.Watch([]byte("4")) },
	} {
		short.do(use)
		long.do(use)
		if a, b := short.m.LastWork(), long.m.LastWork(); b.Cost > a.Cost || b.LoadedBytes > 1000 {
			t.Errorf("%s: %+v, and %+v for values of ten times the size", name, a, b)
		}
	}
	long.do(func(tx *Txn) {
		tx.Delete([]byte("5"))
		tx.Put([]byte("6"), Row{Kind: String})
	})
	if loaded := long.m.LastWork().LoadedBytes; loaded > 1000 {
		t.Errorf("%d bytes were read to replace two strings", loaded)
	}
	long.check()
}

// TestExpiryKeepsStoredValue: a new expiry time writes the header of a long string, and not its value.
func TestExpiryKeepsStoredValue(t *testing.T) {
	for _, ingestBytes := range []int64{0, 1} {
		tm := newColdMachine(t, gate.CheapScans, 100_000)
		tm.o.Sizes.Ingest = ingestBytes
		tm.reopen()
		for _, at := range []int64{farFuture, farFuture + 1, 0} {
			tm.do(func(tx *Txn) {
				for i := range byte(10) {
					tx.SetExpire([]byte{'0' + i}, at)
				}
			})
			tm.flush()
			tm.check()
		}
		written := uint64(0)
		for _, level := range tm.m.store.Metrics().Levels {
			written += level.TableBytesFlushed + level.TableBytesIngested
		}
		if written == 0 || written > 50_000 {
			t.Errorf("ingestion from %d bytes: %d bytes were written", ingestBytes, written)
		}
	}
}

// TestFormsOfLongStrings changes strings of all sizes at random, across the version that changes their stored form. Two
// machines that write their buffers at different times must have the same values and charge the same.
func TestFormsOfLongStrings(t *testing.T) {
	sizes := []int{
		10, layout.LongStringRow - 12, layout.LongStringRow, layout.PartBytes, layout.PartBytes + 1, layout.LongRow + 5,
	}
	text := noise(layout.LongRow+200, 0)
	random := rand.New(rand.NewPCG(3, 4))
	want := map[string][]byte{}
	cold, warm := newTxnMachine(t, 0), newTxnMachine(t, 1<<30)
	cold.o.Sizes.Ingest, warm.o.BufferBytes = 1, 1<<30
	cold.reopen()
	warm.reopen()
	for step := range 120 {
		key := fmt.Sprint(random.IntN(4))
		other := fmt.Sprint(4 + random.IntN(2))
		action := random.IntN(8)
		value, at := text[step:][:sizes[random.IntN(len(sizes))]], int64(random.IntN(2))*farFuture
		for _, tm := range []*txnMachine{cold, warm} {
			tm.do(func(tx *Txn) {
				tx.SetVersion(map[bool]uint32{true: gate.RowsInParts, false: gate.CheapScans}[step < 30])
				switch action {
				case 0:
					tx.Delete([]byte(key))
					delete(want, key)
				case 1:
					if tx.Rename([]byte(key), []byte(other)) && tm == cold {
						want[other] = want[key]
						delete(want, key)
					}
				case 2, 3, 4:
					tx.Put([]byte(key), Row{Kind: String, Value: value, ExpireAt: at})
					want[key] = value
				default:
					tx.SetExpire([]byte(key), at)
				}
				wantStrings(t, tx, want)
			})
		}
		if a, b := cold.m.LastWork().Cost, warm.m.LastWork().Cost; a != b || cold.hash() != warm.hash() {
			t.Fatalf("step %d: the costs are %d and %d, the hashes %x and %x", step, a, b, cold.hash(), warm.hash())
		}
		if step%7 == 0 {
			cold.check()
			cold.do(func(tx *Txn) { wantScan(t, tx, want) })
			warm.do(func(tx *Txn) { wantScan(t, tx, want) })
			if a, b := cold.m.LastWork().Cost, warm.m.LastWork().Cost; a != b {
				t.Fatalf("step %d: a scan costs %d and %d", step, a, b)
			}
		}
	}
	if digest(t, cold.m) != digest(t, warm.m) {
		t.Error("the digests differ")
	}
	for _, tm := range []*txnMachine{cold, warm} {
		tm.do(func(tx *Txn) {
			for key := range want {
				tx.Delete([]byte(key))
			}
		})
		if n := storedParts(t, tm.m); n != 0 {
			t.Errorf("%d parts are left", n)
		}
	}
}

// wantStrings compares the values of keys, which it reads in parts where it can.
func wantStrings(t *testing.T, tx *Txn, want map[string][]byte) {
	for key, value := range want {
		s := tx.LongString([]byte(key), tx.Peek([]byte(key)))
		if !bytes.Equal(s.Read(0, s.Len()), value) || !bytes.Equal(tx.Lookup([]byte(key)).Value, value) {
			t.Errorf("%s has another value", key)
		}
	}
}

// wantScan compares the sizes that a scan finds.
func wantScan(t *testing.T, tx *Txn, want map[string][]byte) {
	tx.Scan(0, func(key []byte, row *Row) bool {
		if row.ValueSize() != len(want[string(key)]) {
			t.Errorf("a scan finds %d bytes at %s, want %d", row.ValueSize(), key, len(want[string(key)]))
		}
		return true
	})
}
