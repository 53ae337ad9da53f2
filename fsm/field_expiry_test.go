package fsm

import (
	"fmt"
	"math"
	"testing"

	"pgregory.net/rapid"
)

// TestFieldExpiry changes hashes whose fields expire on two machines with different caches. The companion rows must
// follow every change of a key, so that sweeps find all fields in the end.
func TestFieldExpiry(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		machines := []*txnMachine{newTxnMachine(t, 64<<10), newTxnMachine(t, 1<<20)}
		packing := DefaultPacking
		packing.HashEntries = rapid.SampledFrom([]int64{0, 512}).Draw(rt, "listpack")
		keys, now := rapid.SampledFrom([]string{"a", "b", "c"}), int64(1000)
		for range rapid.IntRange(1, 20).Draw(rt, "entries") {
			now += rapid.Int64Range(0, 10).Draw(rt, "pause")
			op := rapid.IntRange(0, 9).Draw(rt, "op")
			key := keys.Draw(rt, "key")
			to := keys.Draw(rt, "to")
			lives := rapid.SliceOfN(rapid.Int64Range(1, 30), 1, 30).Draw(rt, "times to live")
			for _, tm := range machines {
				tm.t = rt
				tm.doAt(now, func(tx *Txn) {
					tx.SetSettings(Settings{Packing: packing})
					changeExpiringHash(tx, op, key, to, lives)
				})
			}
		}
		for _, tm := range machines {
			tm.check()
			tm.doAt(1<<40, func(tx *Txn) {
				for tx.Sweep(7, true) > 0 {
				}
			})
			if n := tm.pages(); n != 0 || tm.m.store.State().Keyspace.Keys() != 0 || tm.m.ExpireDue(math.MaxInt64) {
				rt.Fatalf("%d pages and %d rows are left", n, tm.m.store.State().Keyspace.Keys())
			}
		}
		if digest(rt, machines[0].m) != digest(rt, machines[1].m) {
			rt.Fatal("the states differ")
		}
	})
}

// changeExpiringHash deletes, renames or copies a key, sweeps, or sets fields with these times to live.
func changeExpiringHash(tx *Txn, op int, key, to string, lives []int64) {
	switch row := tx.Lookup([]byte(key)); {
	case op == 0:
		tx.Delete([]byte(key))
	case op == 1 && key != to:
		tx.Rename([]byte(key), []byte(to))
	case op == 2 && key != to && row != nil:
		tx.CopyTo(tx.DB(), []byte(to), *row)
	case op <= 4:
		tx.Sweep(len(lives), true)
	default:
		h := tx.Hash([]byte(key), row)
		for i, life := range lives {
			h.Set(fmt.Append(nil, i), make([]byte, 200))
			h.SetExpiry(fmt.Append(nil, i), tx.Now()+life)
		}
		h.Save()
	}
}

// TestSweepOfLockedHash: the fields of a hash that is locked expire, too, so that the sweep need not wait.
func TestSweepOfLockedHash(t *testing.T) {
	tm := newTxnMachine(t, 64<<10)
	tm.doAt(1000, func(tx *Txn) {
		tx.SetVersion(2)
		h := openHash(tx, "a")
		h.Set([]byte("f"), nil)
		h.Set([]byte("g"), nil)
		h.SetExpiry([]byte("f"), 1010)
		h.Save()
		tx.Hold(ownerName("x"), []Watched{{Key: []byte("a")}})
	})
	tm.doAt(1010, func(tx *Txn) {
		if n := tx.Sweep(10, true); n != 1 {
			t.Errorf("%d fields were deleted", n)
		}
	})
	tm.doAt(1010, func(tx *Txn) {
		if due := tx.Lookup([]byte("a")).FieldsDue(); due != 0 {
			t.Errorf("a field that has expired at %d is left", due)
		}
	})
}

// TestHashTimesWithKey lets a hash expire with its fields: before, at the same time, and after.
func TestHashTimesWithKey(t *testing.T) {
	tm := newTxnMachine(t, 1<<20)
	for key, at := range map[string]int64{"before": 50, "with": 100, "after": 150} {
		tm.do(func(tx *Txn) {
			h := openHash(tx, key)
			h.Set([]byte("f"), []byte("v"))
			h.SetExpiry([]byte("f"), 100)
			h.Save()
			tx.SetExpire([]byte(key), at)
		})
	}
	tm.doAt(200, func(tx *Txn) {
		for tx.Sweep(10, true) > 0 {
		}
	})
	tm.check()
	if n := tm.m.store.State().Keyspace.Keys(); n != 0 {
		t.Errorf("%d rows are left", n)
	}
}
