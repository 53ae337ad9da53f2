package fsm

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

// changeData writes strings and hashes of all sizes, or deletes them.
func changeData(rt *rapid.T, tx *Txn, key []byte) {
	switch rapid.IntRange(0, 6).Draw(rt, "data") {
	case 0:
		tx.Delete(key)
	case 1:
		tx.Put(key, Row{Kind: String, Value: make([]byte, rapid.IntRange(0, 5000).Draw(rt, "size"))})
	case 2:
		tx.SetExpire(key, rapid.SampledFrom([]int64{0, 5, 1 << 40}).Draw(rt, "at"))
	default:
		row := tx.Lookup(key)
		if row != nil && row.Kind != Hash {
			tx.Delete(key)
			row = nil
		}
		h := tx.Hash(key, row)
		remove := rapid.Bool().Draw(rt, "remove")
		for i := range rapid.IntRange(0, 400).Draw(rt, "fields") {
			if field := fmt.Append(nil, "field ", i); remove {
				h.Delete(field)
			} else {
				h.Set(field, make([]byte, rapid.SampledFrom([]int{1, 60, 300}).Draw(rt, "value")))
			}
		}
		h.Save()
	}
}

// TestDataSize changes keys in all ways. The size of the data set must always be the sum of its rows, pages
// and expiry times.
func TestDataSize(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		tm := newTxnMachine(t, 64<<10)
		tm.t = rt
		keys := rapid.SampledFrom([]string{"a", "b", "{a}c"})
		for range rapid.IntRange(1, 12).Draw(rt, "entries") {
			tm.do(func(tx *Txn) {
				for range rapid.IntRange(1, 3).Draw(rt, "calls") {
					key, to := []byte(keys.Draw(rt, "key")), []byte(keys.Draw(rt, "to"))
					tx.Use(rapid.IntRange(0, 1).Draw(rt, "db"))
					switch rapid.IntRange(0, 9).Draw(rt, "op") {
					case 0:
						tx.FlushDB(tx.DB())
					case 1:
						tx.SwapDB(0, 1)
					case 2:
						if string(key) != string(to) {
							tx.Rename(key, to)
						}
					case 3:
						if row := tx.Lookup(key); row != nil && string(key) != string(to) {
							tx.CopyTo(rapid.IntRange(0, 1).Draw(rt, "db"), to, *row)
						}
					case 4:
						tx.SetSettings(Settings{
							Limit:   Limit{MaxMemory: 1, Policy: AllKeysRandom, Samples: 1},
							Packing: DefaultPacking,
						})
						if row := tx.Lookup(key); row != nil {
							tx.Evict(key, row.Version)
						}
					case 5:
						tx.Sweep(1, true)
					default:
						changeData(rt, tx, key)
					}
				}
			})
			tm.check()
			tm.do(func(tx *Txn) {
				sum := int64(0)
				for db := range 2 {
					tx.Use(db)
					tx.Sweep(10, true)
					tx.Scan(0, func(key []byte, row *Row) bool {
						sum += tx.DataSize(key, row)
						return true
					})
				}
				if got := tx.DataBytes(); got != sum {
					rt.Fatalf("%d bytes, and %d by the keys", got, sum)
				}
			})
		}
		tm.do(func(tx *Txn) {
			for db := range 2 {
				tx.Use(db)
				for _, key := range []string{"a", "b", "{a}c"} {
					tx.Delete([]byte(key))
				}
			}
			if n := tx.DataBytes(); n != 0 {
				rt.Fatalf("%d bytes without a key", n)
			}
		})
	})
}
