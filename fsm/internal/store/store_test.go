package store

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/sizes"
)

// fixture writes to a store as the state machine does, and remembers what the store must contain.
type fixture struct {
	t    interface{ Fatalf(string, ...any) }
	o    Options
	s    *Store
	want map[string]string
}

func newFixture(t *testing.T, o Options) *fixture {
	o.FS = vfs.NewMem()
	o.Dir = "state"
	o.MemTableBytes = 256 << 10
	o.Logger = engine.Quiet{}
	o.Version = gate.RowsInParts
	f := &fixture{t: t, o: o, want: map[string]string{}}
	f.reopen()
	t.Cleanup(func() { f.must(f.s.Close(func() {})) })
	return f
}

func (f *fixture) must(err error) {
	if err != nil {
		f.t.Fatalf("%v", err)
	}
}

func (f *fixture) reopen() {
	if f.s != nil {
		f.must(f.s.Close(func() {}))
	}
	var err error
	f.s, err = Open(f.o)
	f.must(err)
}

// write publishes pairs of different keys and their values as one entry. An empty value deletes its key.
func (f *fixture) write(pairs ...string) {
	f.s.LockWriter()
	defer f.s.UnlockWriter()
	next := *f.s.State()
	changes := changeset.New()
	r := f.s.NewWriterReader()
	defer r.Idle()
	next.Applied.Index++
	next.Keyspace.Version++
	for pair := range slices.Chunk(pairs, 2) {
		key, row := []byte(pair[0]), datatype.Row{}
		f.want[pair[0]] = pair[1]
		if pair[1] != "" {
			row = datatype.Row{Kind: datatype.String, Value: []byte(pair[1]), Version: next.Keyspace.Version}
		}
		hash, before := layout.KeyHash(key), layout.RowInfo{}
		old := r.Info(0, hash, key, &before)
		after := layout.InfoOf(0, hash, len(key), &row)
		changes.SetRow(changes.Add(0, hash, key, old, &before), &row, after.Sum)
		next.Keyspace.DBs[0].Count(before, -1)
		next.Keyspace.DBs[0].Count(after, +1)
	}
	f.must(r.Err())
	f.must(f.s.Publish(changes, &next, func() {}))
}

func value(r *Reader, key string) string {
	if row := r.Row(0, layout.KeyHash([]byte(key)), []byte(key)); row != nil {
		return string(row.Value)
	}
	return ""
}

func (f *fixture) check(key string) {
	r := f.s.NewReader()
	_, err := r.Begin()
	defer r.End()
	if got := value(&r, key); got != f.want[key] || err != nil || r.Err() != nil {
		f.t.Fatalf("%s is %q, want %q; %v, %v", key, got, f.want[key], err, r.Err())
	}
}

// checkAll reads all keys, and compares the rows with their sums, which a wrong info would have falsified.
func (f *fixture) checkAll() {
	for key := range f.want {
		f.check(key)
	}
	_, err := f.s.Check(func() error { return nil })
	f.must(err)
}

// TestModel interleaves writes, reads, flushes and restarts with single steps of warming both caches.
func TestModel(t *testing.T) {
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(from ...int64) int64 { return from[random.IntN(len(from))] }
		f := newFixture(t, Options{
			CacheBytes:   pick(0, 60_000, 1<<20),
			RowInfoBytes: pick(0, 8192),
			BufferBytes:  pick(1, 600, 0),
			Sizes:        sizes.Overrides{Ingest: pick(0, 1)},
		})
		var cold []byte
		var scan *infoScan
		for step := range 120 {
			key := fmt.Sprint("key", random.IntN(12))
			switch n := random.IntN(20); {
			case n < 6:
				f.write(key, strings.Repeat("v", step))
			case n < 9:
				f.write(key, "")
			case n < 11:
				f.check(key)
			case n == 11:
				f.must(f.s.WriteBuffers(true))
			case n == 12:
				f.reopen()
				cold, scan = []byte{layout.TablePage}, nil
			case n < 17 && cold != nil:
				cold = f.s.warm(cold, 1)
			case scan == nil:
				scan = f.readInfos()
			default:
				f.s.addInfos(scan)
				scan = nil
			}
		}
		f.checkAll()
	}
}

// readInfos does the first half of a step of WarmInfos.
func (f *fixture) readInfos() *infoScan {
	scan := f.s.beginInfoScan()
	if scan != nil {
		scan.writes = f.s.Writes()
		if !scan.read(f.s.db, f.s.infos, func(int64) {}) {
			f.t.Fatalf("the scan has found damage")
		}
	}
	return scan
}

// TestRowsChangeDuringScan: the infos that a scan has read must not replace those of later changes.
func TestRowsChangeDuringScan(t *testing.T) {
	for _, written := range []bool{false, true} {
		f := newFixture(t, Options{RowInfoBytes: 1 << 20})
		f.write("a", "1", "b", "2", "c", "3")
		f.reopen()
		f.s.WarmCache(func(int64) {})
		scan := f.readInfos()
		f.write("a", "", "b", "longer than before")
		if written {
			f.must(f.s.Flush())
		}
		f.s.addInfos(scan)
		if !f.s.infos.Lacks(0, []byte("d")) {
			t.Fatal("not all keys are known")
		}
		f.must(f.s.Flush())
		f.write("a", "again", "b", "again", "c", "again")
		f.checkAll()
	}
}

// TestFullBufferDoesNotChange publishes while the full buffer is being written. The changes must not get into that
// buffer, because they would be applied twice after a crash.
func TestFullBufferDoesNotChange(t *testing.T) {
	f := newFixture(t, Options{CacheBytes: 1 << 20, BufferBytes: 1})
	f.s.writer.mu.Lock()
	f.write("n", "1", "gone", "x")
	f.write("n", "2", "gone", "")
	full := f.s.full.Load()
	f.check("n")
	f.check("gone")
	f.s.writer.mu.Unlock()
	<-full.written
	r := f.s.NewSnapshotReader(f.s.NewSnapshot())
	defer r.Close()
	if at, _, _, err := keyspace.ReadApplied(f.s.db); err != nil || at.Index != 1 || value(&r, "n") != "1" ||
		value(&r, "gone") != "x" {
		t.Errorf("the engine is at %v and has n = %q; %v", at, value(&r, "n"), err)
	}
}

func TestBufferHoldsAKeyOnce(t *testing.T) {
	f := newFixture(t, Options{CacheBytes: 1 << 20})
	for range 100 {
		f.write("k", "v")
	}
	if bytes := f.s.BufferedBytes(); bytes != cache.EntryOverhead+2 {
		t.Errorf("one row counts as %d bytes", bytes)
	}
}

func TestDetachedReaderKeepsItsState(t *testing.T) {
	f := newFixture(t, Options{CacheBytes: 1 << 20})
	f.write("k", "old")
	r := f.s.NewReader()
	_, err := r.Begin()
	f.must(err)
	state := r.Detach()
	f.write("k", "new")
	fork := r.Fork()
	defer fork.Close()
	got := value(&r, "k")
	r.End()
	if got != "old" || value(&fork, "k") != "old" || state.Applied.Index != 1 {
		t.Errorf("the reader sees %q at %v, and its fork sees %q", got, state.Applied, value(&fork, "k"))
	}
}

func TestReaderAsksForRetry(t *testing.T) {
	f := newFixture(t, Options{})
	f.write("k", strings.Repeat("v", readerWriteMax))
	for _, lastTry := range []bool{false, true} {
		r := f.s.NewReader()
		_, err := r.Begin()
		r.LastTry = lastTry
		if err != nil || r.EnsureWritten() != lastTry || r.MustRetry() == lastTry {
			t.Errorf("last try %v: retry %v, %v", lastTry, r.MustRetry(), err)
		}
		r.End()
	}
}

// TestUrgentWritesAreBatches: a large buffer becomes tables in the background, but a batch is faster for a client that
// waits.
func TestUrgentWritesAreBatches(t *testing.T) {
	for urgent, tables := range map[bool]uint64{true: 0, false: 1} {
		f := newFixture(t, Options{})
		f.write("k", strings.Repeat("v", backgroundIngestBytes))
		f.must(f.s.WriteBuffers(urgent))
		if n := f.s.Metrics().Ingest.Count; n != tables || f.s.BufferedBytes() != 0 {
			t.Errorf("urgent %v: %d ingestions, and %d bytes are left", urgent, n, f.s.BufferedBytes())
		}
	}
}

// TestOpenRemovesLeftoverTables: nothing else would remove the tables that were written for ingestion before a crash.
func TestOpenRemovesLeftoverTables(t *testing.T) {
	f := newFixture(t, Options{})
	meta := f.s.db.NewBatch()
	f.must(meta.Set([]byte("m"), nil, nil))
	paths, err := changeset.New().WriteTables(f.s.writer.tables, meta, changeset.Target{})
	f.must(errors.Join(err, meta.Close()))
	f.reopen()
	if _, err := f.o.FS.Stat(paths[0]); err == nil {
		t.Errorf("%s is still there", paths[0])
	}
}

// TestTwoReadersOfOneDirectory: two nodes may need the same snapshot at the same moment.
func TestTwoReadersOfOneDirectory(t *testing.T) {
	f := newFixture(t, Options{})
	f.o.FS, f.o.Dir = vfs.Default, t.TempDir()
	f.reopen()
	f.write("k", "v")
	dir := f.o.FS.PathJoin(t.TempDir(), "copy")
	f.must(f.s.Checkpoint(dir))
	f.must(withEngine(f.o.FS, dir, func(*pebble.DB) error {
		pos, _, err := Inspect(f.o.FS, dir)
		if pos.Index != 1 {
			t.Errorf("the second reader finds index %d, want 1", pos.Index)
		}
		return err
	}))
	f.o.FS = vfs.NewMem()
	f.reopen() // closes the files before their directories are removed
}

type fakeEngine struct {
	flushes   int
	flushed   chan struct{}
	sublevels int32
}

func (e *fakeEngine) AsyncFlush() (<-chan struct{}, error) {
	e.flushes++
	return e.flushed, nil
}

func (e *fakeEngine) Metrics() *pebble.Metrics {
	m := &pebble.Metrics{}
	m.Levels[0].Sublevels = e.sublevels
	return m
}

func TestThrottle(t *testing.T) {
	db, failure := &fakeEngine{flushed: make(chan struct{}), sublevels: l0StopSublevels}, newFailure(nil)
	var throttle *throttle
	stalls := []func(){
		func() { close(db.flushed) },
		func() {
			db.sublevels--
			throttle.compactionEnded(pebble.CompactionInfo{})
		},
		func() { _ = failure.set(io.ErrShortWrite) },
	}
	starved := false
	throttle = newThrottle(Options{MemTableBytes: 100 / MemTables, Events: &pebble.EventListener{
		WriteStallBegin: func(pebble.WriteStallBeginInfo) {
			stalls[0]()
			stalls = stalls[1:]
		},
	}}, failure, func() bool { return starved })
	if err := errors.Join(throttle.admit(db, 100), throttle.written(db, 100), throttle.admit(db, 100)); err != nil ||
		db.flushes != 1 || len(stalls) != 3 {
		t.Fatalf("within the limit: %d flushes, %d stalls, %v", db.flushes, 3-len(stalls), err)
	}
	if err := throttle.admit(db, 101); err != nil || len(stalls) != 1 {
		t.Fatalf("beyond the limit: %d stalls, %v", 3-len(stalls), err)
	}
	db.sublevels++
	starved = true
	if err := throttle.admit(db, 101); err != nil {
		t.Fatalf("a write waits for compactions that lack room: %v", err)
	}
	starved = false
	if err := throttle.admit(db, 101); !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("a failure ends a stall with %v", err)
	}
}

// TestCollectBefore checks that garbage is collected before an allocation that is too large for the heap.
func TestCollectBefore(t *testing.T) {
	collections := func() uint32 {
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return stats.NumForcedGC
	}
	before := collections()
	collectBefore(heapCheckBytes - 1)
	if n := collections(); n != before {
		t.Error("garbage was collected for a small piece")
	}
	collectBefore(1 << 50)
	if n := collections(); n != before+1 {
		t.Errorf("%d collections for a piece that there is no room for", n-before)
	}
}

// TestLongRowOutlivesItsIterator: a read that waits for its turn closes its iterator, whose memory the engine may then
// reuse.
func TestLongRowOutlivesItsIterator(t *testing.T) {
	f, key := newFixture(t, Options{}), []byte("long")
	want := strings.Repeat("v", layout.LongRow)
	f.write(string(key), want)
	f.must(f.s.WriteBuffers(true))
	engineKey := layout.AppendEntryKey(nil, 0, layout.KeyHash(key), key)
	stored, closer, err := f.s.DB().Get(engineKey)
	f.must(err)
	head := slices.Clone(stored)
	f.must(closer.Close())

	r := f.s.NewWriterReader()
	r.BeforeLongRow = func(int64) { clear(head) }
	row, err := r.WholeRow(engineKey, head)
	if err != nil || string(row.Value) != want || layout.IsInParts(head) {
		t.Errorf("got %d bytes and %v; the head is %q", len(row.Value), err, head)
	}
}

func TestSnapshotTakesUnchangedDocumentsFromTheCache(t *testing.T) {
	f := newFixture(t, Options{CacheBytes: 1 << 20})
	f.write("same", "old", "changed", "old", "deleted", "old")
	snapshot, err := f.s.Freeze()
	f.must(err)
	r := f.s.NewSnapshotReader(snapshot)
	defer r.Close()
	r.Document = true
	f.write("changed", "new", "deleted", "")
	for _, key := range []string{"same", "changed", "deleted"} {
		if got := value(&r, key); got != "old" || (r.Stats.LoadedBytes == 0) != (key == "same") {
			t.Errorf("%s is %q, after %d bytes were loaded", key, got, r.Stats.LoadedBytes)
		}
	}
}

func TestOnlyFrequentSlowMissesAreCold(t *testing.T) {
	for oneIn, want := range map[int]bool{1: true, 3: true, 5: false, 40: false} {
		q, cold := newDiskQueue(nil), false
		for i := range 200 {
			cold = q.noteMiss(i%oneIn == 0) || cold
		}
		if cold != want {
			t.Errorf("one miss in %d is slow: cold is %v", oneIn, cold)
		}
	}
}
