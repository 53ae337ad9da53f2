package fsm

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// machineWithoutInfos has so many keys, none of which it remembers.
func machineWithoutInfos(t *testing.T, keys int, infoBytes int64) *Machine {
	t.Helper()
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes, o.RowInfoBytes = 0, infoBytes
	m := openMachine(t, o)
	for i := range keys {
		apply(t, m, 1, call(0, fmt.Sprintf("SET key%d value%d 0", i, i)))
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	m = openMachine(t, o)
	m.WarmCache()
	return m
}

// readsEngine says whether the engine is searched while f runs.
func readsEngine(m *Machine, f func()) bool {
	before := m.db.Metrics()
	f()
	after := m.db.Metrics()
	return after.Filter.Hits+after.Filter.Misses > before.Filter.Hits+before.Filter.Misses
}

func wantCount(t *testing.T, m *Machine, keys int) {
	t.Helper()
	wantRead(t, m, 0, 0, "COUNT", fmt.Sprintf("*2 :%d :0 ", keys))
	if _, err := m.Check(goOn); err != nil {
		t.Fatal(err)
	}
}

// Once all keys are known, neither a miss, nor a new key, nor a replaced one is searched for in the engine.
func TestAllKeysKnown(t *testing.T) {
	const keys = 1000
	m := machineWithoutInfos(t, keys, 1<<20)
	for i, want := range []bool{true, false} {
		for _, use := range []func(){
			func() { read(t, m, 0, 0, fmt.Sprint("GET missing", i)) },
			func() { apply(t, m, 1, call(0, fmt.Sprintf("SET new%d value 0", i))) },
			func() { apply(t, m, 1, call(0, fmt.Sprintf("SET key%d other 0", i))) },
		} {
			if got := readsEngine(m, use); got != want {
				t.Errorf("round %d: the engine is searched: %t", i, got)
			}
		}
		m.WarmInfos()
	}
	wantCount(t, m, keys+2)
}

// A key for which there is no room must not be taken for missing, whether the walk meets it or it comes later.
func TestNoRoomForAllKeys(t *testing.T) {
	const keys = 2 * infoSlots
	for _, before := range []int{infoSlots / 2, keys} {
		m := machineWithoutInfos(t, before, infoSetBytes)
		if m.WarmInfos(); m.infos.complete != (before < infoSlots) {
			t.Fatalf("%d keys are all known: %t", before, m.infos.complete)
		}
		for range 2 {
			for i := range keys {
				apply(t, m, 1, call(0, fmt.Sprintf("SET key%d other 0", i)))
			}
			if err := m.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		wantCount(t, m, keys)
	}
}

// Rows change after the walk has read them. What it has read must not come back, wherever the changes are by then.
func TestRowsChangeDuringWalk(t *testing.T) {
	for _, written := range []bool{false, true} {
		m := machineWithoutInfos(t, 10, 1<<20)
		w := m.beginInfoWalk()
		if w == nil || !w.read(warmInfos) {
			t.Fatal("there is no walk")
		}
		apply(t, m, 1, calls(0, "DEL key1", "SET key2 longer-than-before 0")...)
		if written {
			if err := m.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		if w.add(); !m.infos.complete {
			t.Fatal("not all keys are known")
		}
		if err := m.Flush(); err != nil {
			t.Fatal(err)
		}
		apply(t, m, 1, calls(0, "SET key1 again 0", "SET key2 again 0", "SET key3 again 0")...)
		wantCount(t, m, 10)
	}
}

// Keys that were written while the cache had all rows are known, too.
func TestKeysOutgrowTheCache(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes = cacheShards * (entryOverhead + 32) * 8
	m := openMachine(t, o)
	for range 2 {
		for i := range 1000 {
			apply(t, m, 1, call(0, fmt.Sprintf("SET key%d value 0", i)))
		}
		if m.WarmInfos(); !m.infos.complete {
			t.Fatal("not all keys are known")
		}
		for i := range 1000 {
			if key := fmt.Append(nil, "key", i); m.infos.lacks(m.ks.dbs[0].space, key) {
				t.Fatalf("%s is taken for missing", key)
			}
		}
		apply(t, m, 1, call(0, "FLUSHDB"))
	}
}
