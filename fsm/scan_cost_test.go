package fsm

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"redoubt/internal/cluster/gate"
)

// newScanMachine returns a machine at the latest version, whose engine has a number of short keys.
func newScanMachine(t *testing.T, keys int) *txnMachine {
	tm := newTxnMachine(t, 1<<20)
	tm.do(func(tx *Txn) {
		tx.SetVersion(gate.CheapScans)
		for i := range keys {
			tx.Put(fmt.Append(nil, "key", i), Row{Kind: String, Value: []byte("v")})
		}
	})
	tm.flush()
	return tm
}

func (tm *txnMachine) flush() {
	tm.t.Helper()
	if err := tm.m.Flush(); err != nil {
		tm.t.Fatal(err)
	}
}

// scanPage returns ten keys from a cursor on.
func scanPage(tx *Txn, cursor uint64) (keys [][]byte, next uint64) {
	next = tx.Scan(cursor, func(key []byte, _ *Row) bool {
		keys = append(keys, bytes.Clone(key))
		return len(keys) < 10
	})
	return keys, next
}

// TestIterationsBetweenWrites empties a database in one call. Neither the cost nor the steps in the engine may grow
// faster than the number of keys.
func TestIterationsBetweenWrites(t *testing.T) {
	for name, choose := range map[string]func(tx *Txn, cursor uint64) ([][]byte, uint64){
		"with a cursor":  scanPage,
		"from the start": func(tx *Txn, _ uint64) ([][]byte, uint64) { return scanPage(tx, 0) },
		"at random":      func(tx *Txn, _ uint64) ([][]byte, uint64) { return [][]byte{tx.RandomKey(tx.Rand())}, 0 },
	} {
		t.Run(name, func(t *testing.T) {
			measure := func(keys int) (cost, steps int64) {
				newScanMachine(t, keys).do(func(tx *Txn) {
					for some, cursor := [][]byte(nil), uint64(0); tx.Count(0) > 0; {
						some, cursor = choose(tx, cursor)
						for _, key := range some {
							tx.Delete(key)
						}
					}
					cost, steps = tx.Cost(), tx.rows.Stats.Steps
				})
				return cost, steps
			}
			cost, steps := measure(300)
			moreCost, moreSteps := measure(3000)
			if steps == 0 || moreCost == 0 || moreCost > 15*cost || moreSteps > 15*steps {
				t.Errorf("ten times the keys: cost %d instead of %d, %d steps instead of %d",
					moreCost, cost, moreSteps, steps)
			}
		})
	}
}

// TestScanSeesChanges compares the scans of a call with a map, through writes that are kept or undone.
func TestScanSeesChanges(t *testing.T) {
	const keys = 40
	tm := newScanMachine(t, keys)
	random := rand.New(rand.NewPCG(1, 2))
	want := map[string]string{}
	for i := range keys {
		want[fmt.Sprint("key", i)] = "v"
	}
	var change func(tx *Txn, depth int)
	change = func(tx *Txn, depth int) {
		switch key := fmt.Sprint("key", random.IntN(keys)); random.IntN(6) {
		case 0:
			before := maps.Clone(want)
			tx.Attempt(func() (keep bool) {
				for range random.IntN(12) >> depth {
					change(tx, depth+1)
				}
				keep = random.IntN(2) == 0
				if !keep {
					want = before
				}
				return keep
			})
		case 1:
			tx.Lookup([]byte(key))
		case 2:
			tx.Delete([]byte(key))
			delete(want, key)
		default:
			want[key] = fmt.Sprint(random.Uint32())
			tx.Put([]byte(key), Row{Kind: String, Value: []byte(want[key])})
		}
		got, calls := map[string]string{}, 0
		for cursor := uint64(0); calls == 0 || cursor != 0; calls++ {
			cursor = tx.Scan(cursor, func(key []byte, row *Row) bool {
				got[string(key)] += string(row.Value)
				return len(got)%7 != 0
			})
		}
		if !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
		}
	}
	for i := 0; i < 30 && !t.Failed(); i++ {
		tm.do(func(tx *Txn) {
			for range 30 {
				change(tx, 0)
			}
		})
	}
}

// TestScansRemoveDeletedRows: scans over a few keys stop passing the many that were deleted, although nothing is
// written.
func TestScansRemoveDeletedRows(t *testing.T) {
	const keys, left = 10_000, 20
	tm := newScanMachine(t, keys)
	tm.o.MemTableBytes = 16 << 20
	tm.reopen()
	tm.do(func(tx *Txn) {
		for i := left; i < keys; i++ {
			tx.Delete(fmt.Append(nil, "key", i))
		}
	})
	for steps, deadline := int64(keys), time.Now().Add(time.Minute); steps > left; time.Sleep(time.Millisecond) {
		tm.read(func(tx *Txn) {
			before := tx.rows.Stats.Steps
			if found := len(scanKeys(tx, 0)); found != left && !tx.Aborted() {
				t.Errorf("%d keys, want %d", found, left)
			} else if found == left {
				steps = tx.rows.Stats.Steps - before
			}
		})
		if time.Now().After(deadline) {
			t.Fatalf("a scan of %d keys still takes %d steps", left, steps)
		}
	}
}

// TestRandomKeyOfShortCalls: a call that writes and draws one key does not read a large database, unless a crowded slot
// requires that for a fair draw.
func TestRandomKeyOfShortCalls(t *testing.T) {
	const keys, calls = 20_000, 20
	tm := newScanMachine(t, keys)
	draw := func() (cost int64, tagged int) {
		drawn := map[string]bool{}
		for range calls {
			tm.do(func(tx *Txn) {
				key := tx.RandomKey(tx.Rand())
				drawn[string(key)] = true
				cost += tx.Cost()
				tagged += bytes.Count(key, []byte("{"))
			})
		}
		if len(drawn) < calls-1 {
			t.Errorf("%d calls have drawn %d keys", calls, len(drawn))
		}
		return cost / calls, tagged
	}
	if cost, _ := draw(); cost > keys*rowCost/5 {
		t.Errorf("a draw among %d keys costs %d", keys, cost)
	}
	tm.do(func(tx *Txn) {
		for i := range keys {
			tx.Put(fmt.Append(nil, "{tag}", i), Row{Kind: String})
		}
	})
	if _, tagged := draw(); tagged < calls/4 || tagged > calls*3/4 {
		t.Errorf("%d of %d draws have the tag of half of the keys", tagged, calls)
	}
}
