package fsm

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"redoubt/test/tier"
)

// TestMemTablesLeaveTheBlockCache: blocks keep their part of the memory when there are memtables.
func TestMemTablesLeaveTheBlockCache(t *testing.T) {
	const rows, each = 4000, 1000
	o := testOptions(t, vfs.NewMem())
	o.CacheBytes = 1
	o.BlockCacheBytes = 1 << 20
	o.MemTableBytes = 512 << 10
	o.BufferBytes = 64 << 10
	m := openMachine(t, o)
	value := strings.Repeat("v", each)
	for i := range rows {
		apply(t, m, 1, call(0, fmt.Sprintf("SET k%d %s 0", i, value)))
	}
	for i := range rows {
		read(t, m, 0, 0, fmt.Sprintf("GET k%d", i))
	}
	if bytes := m.EngineMetrics().BlockCache.Size; bytes < o.BlockCacheBytes*3/4 {
		t.Errorf("%d bytes of blocks are cached, of %d that may be", bytes, o.BlockCacheBytes)
	}
}

// TestManyTablesStayOpen: a state with more tables than Pebble has open by default can have all of them open.
func TestManyTablesStayOpen(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	const tables = 1100
	o := testOptions(t, vfs.NewMem())
	o.OpenTables, o.NoCompactions = 2*tables, true
	m := openMachine(t, o)
	for i := range tables {
		apply(t, m, 1, call(0, fmt.Sprintf("SET k%d v 0", i)))
		if err := m.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	m = openMachine(t, o)
	wantRead(t, m, 0, 0, "GET k0", "$1 v ")
	if open := m.EngineMetrics().FileCache.TableCount; open < tables {
		t.Errorf("%d tables are open of %d", open, tables)
	}
}

// TestLastLevelIsCompressed: rows that were compacted take less space than their values.
func TestLastLevelIsCompressed(t *testing.T) {
	const rows, each = 1000, 1000
	m := openMem(t)
	var list []Call
	for i := range rows {
		list = append(list, call(0, fmt.Sprintf("SET k%d %s 0", i, strings.Repeat("v", each))))
	}
	for range 2 { // tables that overlap, since Pebble only moves the others
		apply(t, m, 1, list...)
		if err := m.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	if bytes := m.EngineMetrics().Total().TablesSize; bytes > rows*each/2 {
		t.Errorf("%d rows of %d equal bytes take %d", rows, each, bytes)
	}
}

// TestFlushNeverEnds has a disk that hangs, and then fails for good. Whoever waits for the engine must learn
// that, and Close must return.
func TestFlushNeverEnds(t *testing.T) {
	var broken atomic.Bool
	repaired := make(chan struct{})
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if broken.Load() && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
			<-repaired
			return errorfs.ErrInjected
		}
		return nil
	}))
	o := testOptions(t, fs)
	o.BufferBytes = 64 << 10
	stalled := make(chan struct{}, 1)
	o.Events = &pebble.EventListener{WriteStallBegin: func(pebble.WriteStallBeginInfo) { stalled <- struct{}{} }}
	m, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	broken.Store(true)
	ended := make(chan error, 1)
	go func() {
		value := strings.Repeat("v", 8<<10)
		for i := uint64(1); ; i++ {
			e := remoteEntry(i, 0, call(0, fmt.Sprintf("SET k%d %s 0", i, value)))
			if err := m.Apply([]Entry{e}); err != nil {
				ended <- err
				return
			}
		}
	}()
	<-stalled
	close(repaired)
	if err := <-ended; !errors.Is(err, errorfs.ErrInjected) {
		t.Error(err)
	}
	if err := m.Close(); !errors.Is(err, errorfs.ErrInjected) {
		t.Error(err)
	}
}

// TestFlushedBuffersAreFreed checks that Pebble does not keep what it has flushed.
func TestFlushedBuffersAreFreed(t *testing.T) {
	skipIfShort(t)
	const values, size = 24, 1 << 20
	o := testOptions(t, vfs.Default)
	o.Dir, o.BufferBytes = t.TempDir(), 2*values*size
	m := openMachine(t, o)
	before := liveHeap()
	for i := range values {
		apply(t, m, 1, call(0, fmt.Sprintf("SET key%d %s 0", i, strings.Repeat("v", size))))
	}
	if err := m.Flush(); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); liveHeap()-before > values*size/2; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d MB are still in memory", (liveHeap()-before)>>20)
		}
	}
}
