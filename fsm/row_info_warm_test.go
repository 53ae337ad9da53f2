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
	m.WarmCache(unpaced)
	return m
}

// readsEngine reports whether the engine is searched while f runs.
func readsEngine(m *Machine, f func()) bool {
	before := m.store.DB().Metrics()
	f()
	after := m.store.DB().Metrics()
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
		m.WarmInfos(unpaced)
	}
	wantCount(t, m, keys+2)
}

// A key for which there is no room must not be taken for missing, whether the walk meets it or it comes later.
func TestNoRoomForAllKeys(t *testing.T) {
	const keys = 2 * 341
	for _, before := range []int{341 / 2, keys} {
		m := machineWithoutInfos(t, before, 8192)
		m.WarmInfos(unpaced)
		if knowsAllKeys(m) != (before < 341) {
			t.Fatalf("%d keys are all known: %t", before, knowsAllKeys(m))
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

// Keys that were written while the cache had all rows are known, too.
func TestKeysOutgrowTheCache(t *testing.T) {
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes = smallCacheBytes
	m := openMachine(t, o)
	for range 2 {
		for i := range 1000 {
			apply(t, m, 1, call(0, fmt.Sprintf("SET key%d value 0", i)))
		}
		m.WarmInfos(unpaced)
		if !knowsAllKeys(m) {
			t.Fatal("not all keys are known")
		}
		for i := range 1000 {
			if key := fmt.Append(nil, "key", i); m.store.Infos().Lacks(m.store.State().Keyspace.DBs[0].Space, key) {
				t.Fatalf("%s is taken for missing", key)
			}
		}
		apply(t, m, 1, call(0, "FLUSHDB"))
	}
}

func knowsAllKeys(m *Machine) bool { return m.store.Infos().Lacks(0, []byte("never written")) }
