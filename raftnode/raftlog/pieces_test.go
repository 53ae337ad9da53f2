package raftlog_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/raftlog"
	"redoubt/test/memfs"
	"redoubt/test/tier"
)

// busyLog opens a log that keeps the data of entries in its write-ahead logs.
func busyLog(t *testing.T, fs vfs.FS) *raftlog.Log {
	t.Helper()
	log, err := openLog(fs)
	if err == nil && log.Empty() {
		err = log.Bootstrap()
	}
	if err != nil {
		t.Fatal(err)
	}
	log.AllowPieces()
	return log
}

// appendNext appends so many entries, one by one, and returns the last index and their bytes.
func appendNext(t *testing.T, log *raftlog.Log, count int) (last uint64, size int64) {
	t.Helper()
	last, _ = log.LastIndex()
	for range count {
		last++
		e := entryAt(last, 1)
		hard := &pb.HardState{Term: new(uint64(1)), Vote: new(uint64(1)), Commit: new(last - 1)}
		if err := log.Append(hard, []*pb.Entry{e}, true); err != nil {
			t.Fatal(err)
		}
		size += int64(len(e.GetData()))
	}
	return last, size
}

// filesOf returns the files of a log that have a suffix, in their order.
func filesOf(t *testing.T, fs vfs.FS, suffix string) []string {
	t.Helper()
	names, err := fs.List("log")
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, suffix) })
}

// Data get into no table, and a log that is truncated now and then does not grow.
func TestDataAreWrittenOnce(t *testing.T) {
	fs := vfs.NewMem()
	log := busyLog(t, fs)
	var all int64
	for range 20 {
		last, size := appendNext(t, log, 100)
		compareData(t, log)
		if err := log.Truncate(last - 10); err != nil {
			t.Fatal(err)
		}
		all += size
	}
	if tables := int64(log.Engine().Levels[0].TableBytesFlushed); tables > all/10 {
		t.Errorf("%d bytes were written to tables for %d of data", tables, all)
	}
	if kept := filesOf(t, fs, ".kept"); len(kept) > 7 {
		t.Errorf("files of truncated entries stay: %v", kept)
	}
	last, _ := log.LastIndex()
	if err := errors.Join(log.Truncate(last), log.Compact(t.Context(), 0)); err != nil || log.KeptBytes() > 0 {
		t.Errorf("an empty log keeps %d bytes, %v", log.KeptBytes(), err)
	}
	last, size := appendNext(t, log, 200)
	if log.KeptBytes() == 0 {
		t.Errorf("nothing is kept of %d bytes", size)
	}
	if err := errors.Join(log.Reset(raftlog.Position{Index: last + 5, Term: 1}), log.Close()); err != nil {
		t.Fatal(err)
	}
	if kept := filesOf(t, fs, ".kept"); len(kept) > 0 {
		t.Errorf("files stay after a reset: %v", kept)
	}
}

// A log keeps as many files for overwriting as it has filled lately, within limits, until it is told to drop them.
func TestSpareFiles(t *testing.T) {
	fs := vfs.NewMem()
	log := busyLog(t, fs)
	defer log.Close()
	fill := func(entries int) error {
		last, _ := appendNext(t, log, entries)
		return log.Truncate(last)
	}
	for i, step := range []struct {
		do          func() error
		least, most int
	}{
		{func() error { return fill(2000) }, 16, 18},
		{func() error { return fill(100) }, 1, 7},
		{func() error { return errors.Join(fill(2000), log.DropSpares(false)) }, 4, 6},
		{func() error { return log.DropSpares(true) }, 0, 1},
	} {
		if err := step.do(); err != nil {
			t.Fatal(err)
		}
		if kept := len(filesOf(t, fs, ".kept")); kept < step.least || kept > step.most {
			t.Errorf("step %d: %d files stay", i, kept)
		}
	}
}

// Entries that have left the memory are read from the disk.
func TestRelease(t *testing.T) {
	log := busyLog(t, vfs.NewMem())
	defer log.Close()
	for _, back := range []uint64{3, 0} {
		last, _ := appendNext(t, log, 10)
		same := func(index uint64) bool {
			a, _ := log.Entries(index, index+1, 1)
			b, _ := log.Entries(index, index+1, 1)
			return a[0] == b[0]
		}
		log.Release(last - back)
		if !same(last) || same(last-back-1) {
			t.Errorf("%d before the end: the wrong entries are in memory", back)
		}
		compareData(t, log)
	}
}

// The power fails before any operation on a file, while files are put aside, overwritten and removed.
func TestPowerFailsAmongKeptFiles(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	type crash struct {
		fs           *vfs.MemFS
		acknowledged uint64
	}
	var (
		mu           sync.Mutex
		crashes      []crash
		acknowledged atomic.Uint64
	)
	rng, mem := newRand(t), vfs.NewCrashableMem()
	log := busyLog(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		chance := 60
		if op.Kind == errorfs.OpRename || op.Kind == errorfs.OpRemove || op.Kind == errorfs.OpFileSync {
			chance = 3
		}
		if index := acknowledged.Load(); index > 0 && op.Kind.ReadOrWrite() == errorfs.OpIsWrite &&
			rng.IntN(chance) == 0 {
			cfg := vfs.CrashCloneCfg{
				UnsyncedDataPercent: 100 * rng.IntN(2),
				RNG:                 rand.New(rand.NewPCG(rng.Uint64(), 0)),
			}
			crashes = append(crashes, crash{mem.CrashClone(cfg), index})
		}
		return nil
	})))
	for i := range 700 {
		last, _ := appendNext(t, log, 1)
		acknowledged.Store(last)
		if i%250 == 249 || i > 500 && i%50 == 0 {
			if err := log.Truncate(last - 20); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	for _, c := range crashes {
		log := busyLog(t, c.fs)
		if last, _ := log.LastIndex(); last < c.acknowledged {
			t.Fatalf("the log ends at %d, acknowledged was %d", last, c.acknowledged)
		}
		appendNext(t, log, 40)
		compareData(t, log)
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A process is killed before it has synced, and the power fails after the next start. Entries that this start has found
// must still have their data.
func TestStartSyncsData(t *testing.T) {
	fs := vfs.NewCrashableMem()
	var killed errorfs.Toggle
	killed.Injector = always
	logger := &faultyLogger{fatal: make(chan struct{})}
	first, err := raftlog.Open(raftlog.Options{
		FS:            errorfs.Wrap(fs, &killed),
		Dir:           "log",
		Boot:          "1",
		MemTableBytes: smallMemTable,
		Logger:        logger,
	})
	if err != nil {
		t.Fatal(err)
	}
	first.AllowPieces()
	if err := errors.Join(first.Bootstrap(), first.SyncLate(true)); err != nil {
		t.Fatal(err)
	}
	for index := uint64(2); index < 12; index++ {
		if err := first.Append(nil, []*pb.Entry{entryAt(index, 1)}, false); err != nil {
			t.Fatal(err)
		}
	}
	killed.On()
	second := openOnBoot(t, unlocked{fs}, "1")
	defer second.Close()
	third := openOnBoot(t, fs.CrashClone(vfs.CrashCloneCfg{}), "2")
	defer third.Close()
	if last, _ := third.LastIndex(); last != 11 {
		t.Errorf("the log ends at %d", last)
	}
	compareData(t, third)
}

// unlocked is a file system on which the locks of a killed process are gone.
type unlocked struct{ vfs.FS }

func (unlocked) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// A damaged file that Pebble is done with is named. If the loss is accepted, the log ends before it, unless the state
// holds what was there.
func TestDamageInKeptFile(t *testing.T) {
	for _, applied := range []uint64{5, 150} {
		fs := vfs.NewMem()
		log := busyLog(t, fs)
		last, _ := appendNext(t, log, 200)
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
		path := "log/" + filesOf(t, fs, ".kept")[1]
		data := readAll(t, fs, path)
		data[100_000] ^= 1
		if err := overwrite(fs, path, data); err != nil {
			t.Fatal(err)
		}
		var damage *raftlog.DamageError
		if _, err := openLog(fs); !errors.As(err, &damage) || damage.Path != path || damage.Offset > 100_000 {
			t.Fatalf("opening gives %v, want damage in %s", err, path)
		}
		log, err := raftlog.Open(raftlog.Options{FS: memfs.AtomicRenames(fs), Dir: "log", MemTableBytes: smallMemTable,
			Logger: silent{}, AcceptLoss: true})
		if err != nil {
			t.Fatal(err)
		}
		if err := log.Recover(raftlog.Position{Index: applied, Term: 1}, "state"); err != nil {
			t.Fatal(err)
		}
		end, _ := log.LastIndex()
		if hard, _, _ := log.InitialState(); end < 10 || (end == last) != (applied == 150) || hard.GetCommit() > end {
			t.Errorf("with %d applied, the log ends at %d of %d, with %d committed",
				applied, end, last, hard.GetCommit())
		}
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
		log = busyLog(t, fs)
		appendNext(t, log, 50)
		compareData(t, log)
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A file in the middle of a long entry is missing. The search for it must not make later entries look damaged.
func TestMissingKeptFile(t *testing.T) {
	fs := vfs.NewMem()
	log := busyLog(t, fs)
	last, _ := appendNext(t, log, 5)
	long := &pb.Entry{Index: new(last + 1), Term: new(uint64(1)), Data: bytes.Repeat([]byte("long"), 9<<18)}
	if err := log.Append(nil, []*pb.Entry{long}, true); err != nil {
		t.Fatal(err)
	}
	last, _ = appendNext(t, log, 200)
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	names := slices.Concat(filesOf(t, fs, ".kept"), filesOf(t, fs, ".log"))
	slices.Sort(names)
	names = slices.DeleteFunc(names, func(name string) bool {
		return !bytes.Contains(readAll(t, fs, "log/"+name), long.GetData()[:100])
	})
	if err := fs.Remove("log/" + names[1]); err != nil {
		t.Fatal(err)
	}
	if _, err := openLog(fs); !errors.As(err, new(*raftlog.DamageError)) {
		t.Fatalf("opening gives %v", err)
	}
	log, err := raftlog.Open(raftlog.Options{FS: memfs.AtomicRenames(fs), Dir: "log", MemTableBytes: smallMemTable,
		Logger: silent{}, AcceptLoss: true})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := log.Recover(raftlog.Position{Index: 150, Term: 1}, "state"); err != nil {
		t.Fatal(err)
	}
	if end, _ := log.LastIndex(); end != last {
		t.Errorf("the log ends at %d of %d", end, last)
	}
	compareData(t, log)
}
