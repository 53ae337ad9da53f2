package raftlog_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/storage/atomicfile"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
	"redoubt/test/memfs"
	"redoubt/test/tier"
)

func openOnBoot(t *testing.T, fs vfs.FS, boot string) *raftlog.Log {
	t.Helper()
	log, err := raftlog.Open(raftlog.Options{FS: memfs.AtomicRenames(fs), Dir: "log", Boot: boot, TailBytes: 1 << 20,
		MemTableBytes: smallMemTable, Logger: silent{}})
	if err != nil {
		t.Fatal(err)
	}
	return log
}

// lateLog is what a log that is synced late must still have after a failure.
type lateLog struct {
	terms  []uint64 // of the entries, from index 1 on
	synced int      // how many of them have to survive a power failure
	term   uint64
	vote   uint64
	until  uint64 // the log was incomplete until it had an entry of this term
}

// TestLateSyncs writes to a log that is synced late, and simulates ends of the process and power failures, which keep
// any of the blocks that were not synced. A process that ends loses nothing, and a power failure nothing that was
// synced, no term and no vote. What remains has no gaps, and the log knows that its end may be missing.
func TestLateSyncs(t *testing.T) {
	tier.E2E(t)
	rng := newRand(t)
	fs := vfs.NewCrashableMem()
	boot := 1
	powerCuts := 0
	want := lateLog{terms: []uint64{raftlog.InitialPosition.Term}, synced: 1, term: raftlog.InitialPosition.Term}
	runs := 80
	if testing.Short() {
		runs = 15
	}
	for run := range runs {
		log := openOnBoot(t, fs, fmt.Sprint(boot))
		if run == 0 {
			if err := log.Bootstrap(); err != nil {
				t.Fatal(err)
			}
		}
		want.compare(t, log, powerCuts > 0)
		if rng.IntN(4) > 0 {
			log.AllowPieces()
		}
		if err := log.SyncLate(true); err != nil {
			t.Fatal(err)
		}
		for range rng.IntN(60) {
			want.change(t, log, rng)
		}
		powerCuts = 0
		switch rng.IntN(4) {
		case 0: // an orderly stop
			if err := log.Close(); err != nil {
				t.Fatal(err)
			}
			boot++
			continue
		case 1: // the process is killed
			fs = fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng})
		default:
			fs = powerFailure(t, fs, rng)
			boot++
			powerCuts++
		}
		_ = log.Close() // has no effect on the disk that is kept
	}
}

// change appends entries, changes the term, or syncs the log.
func (w *lateLog) change(t *testing.T, log *raftlog.Log, rng *rand.Rand) {
	t.Helper()
	first, hard := len(w.terms)+1, (*pb.HardState)(nil)
	switch rng.IntN(12) {
	case 0:
		if err := log.Sync(); err != nil {
			t.Fatal(err)
		}
		w.synced = len(w.terms)
		return
	case 1: // a new leader replaces the end
		first = 2 + rng.IntN(first-1)
		fallthrough
	case 2:
		w.term, w.vote = w.term+1, 1+rng.Uint64N(3)
		hard = &pb.HardState{Term: new(w.term), Vote: new(w.vote), Commit: new(raftlog.InitialPosition.Index)}
	}
	w.terms = w.terms[:first-1]
	sync := hard != nil || w.terms[first-2] != w.term // the beginning of a term
	var entries []*pb.Entry
	for range 1 + rng.IntN(4) {
		entries = append(entries, entryAt(uint64(len(w.terms)+1), w.term))
		w.terms = append(w.terms, w.term)
	}
	if err := log.Append(hard, entries, sync); err != nil {
		t.Fatal(err)
	}
	if sync {
		w.synced = len(w.terms)
	}
}

// compare compares the log with what it must have, and takes over what it has.
func (w *lateLog) compare(t *testing.T, log *raftlog.Log, powerFailed bool) {
	t.Helper()
	hard, _, _ := log.InitialState()
	last, _ := log.LastIndex()
	if powerFailed && w.terms[min(int(last), len(w.terms))-1] >= w.until { // otherwise it has lost nothing more
		w.until = w.term + 1
	}
	switch {
	case !powerFailed:
		w.synced = len(w.terms)
	case hard.GetTerm() != w.term+1 || hard.GetVote() != 0 || log.Incomplete() != w.until:
		t.Fatalf("after a power failure in term %d: term %d, vote %d, incomplete until %d",
			w.term, hard.GetTerm(), hard.GetVote(),
			log.Incomplete())
	default:
		w.term, w.vote = w.term+1, 0
	}
	if int(last) < w.synced || int(last) > len(w.terms) {
		t.Fatalf("the log ends at %d, synced was %d, written %d", last, w.synced, len(w.terms))
	}
	w.terms = w.terms[:last]
	w.synced = int(last)
	compareLog(t, log, w.terms, w.term, w.vote)
}

// powerFailure returns a disk that has what was synced, and some of the blocks that were not.
func powerFailure(t *testing.T, fs *vfs.MemFS, rng *rand.Rand) *vfs.MemFS {
	t.Helper()
	lost, kept := fs.CrashClone(vfs.CrashCloneCfg{}),
		fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng})
	names, err := lost.List("log")
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	for _, name := range names {
		if !strings.HasSuffix(name, ".log") {
			continue
		}
		all := readAll(t, kept, "log/"+name)
		f, err := lost.OpenReadWrite("log/"+name, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		for at := 0; at < len(all); at += 4096 {
			if piece := all[at:min(at+4096, len(all))]; rng.IntN(2) == 0 {
				if _, err := f.WriteAt(piece, int64(at)); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return lost
}

// TestEndOfLateSyncs: when the log is synced with each write again, everything is on disk, and the log is complete.
func TestEndOfLateSyncs(t *testing.T) {
	fs := vfs.NewCrashableMem()
	log := openOnBoot(t, fs, "1")
	if err := errors.Join(log.Bootstrap(), log.SyncLate(true)); err != nil {
		t.Fatal(err)
	}
	entry := &pb.Entry{Index: new(uint64(2)), Term: new(uint64(1)), Type: pb.EntryNormal.Enum()}
	if err := log.Append(nil, []*pb.Entry{entry}, false); err != nil {
		t.Fatal(err)
	}
	if !log.Unsynced() {
		t.Fatal("the entry was synced at once")
	}
	if err := log.SyncLate(false); err != nil {
		t.Fatal(err)
	}
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	log = openOnBoot(t, crashed, "2")
	defer log.Close()
	if last, _ := log.LastIndex(); last != 2 || log.Incomplete() != 0 {
		t.Errorf("the log ends at %d, incomplete until term %d", last, log.Incomplete())
	}
}

// TestStateAheadOfLateLog: a power failure may leave a state that has more than the log. The log continues from there,
// and is complete once it has an entry of a later leader.
func TestStateAheadOfLateLog(t *testing.T) {
	fs := vfs.NewCrashableMem()
	log := openOnBoot(t, fs, "1")
	if err := errors.Join(log.Bootstrap(), log.SyncLate(true)); err != nil {
		t.Fatal(err)
	}
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	log = openOnBoot(t, crashed, "2")
	if err := log.Recover(raftnode.Position{Index: 5, Term: 1}, "state"); err != nil {
		t.Fatal(err)
	}
	if last, _ := log.LastIndex(); last != 5 || log.Incomplete() != 2 {
		t.Fatalf("the log ends at %d, incomplete until term %d", last, log.Incomplete())
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	accepted := openOnBoot(t, crashed.CrashClone(vfs.CrashCloneCfg{}), "2")
	if err := errors.Join(accepted.AcceptEnd(), accepted.Close()); err != nil || accepted.Incomplete() != 0 {
		t.Errorf("the end is not accepted: %v", err)
	}
	log = openOnBoot(t, crashed, "2")
	defer log.Close()
	if log.Incomplete() != 2 {
		t.Error("a restart has completed the log")
	}
	for i, term := range []uint64{1, 2} {
		entry := &pb.Entry{Index: new(uint64(6 + i)), Term: new(term), Type: pb.EntryNormal.Enum()}
		if err := log.Append(nil, []*pb.Entry{entry}, true); err != nil {
			t.Fatal(err)
		}
		if got, want := log.Incomplete(), uint64(2-2*i); got != want {
			t.Errorf("after an entry of term %d the log is incomplete until %d, want %d", term, got, want)
		}
	}
}

// TestFailedLateSync: after a late sync has failed, the log acknowledges nothing, and the next process takes its end
// for lost.
func TestFailedLateSync(t *testing.T) {
	fs := vfs.NewCrashableMem()
	disk := &failingDisk{FS: fs}
	log := openOnBoot(t, disk, "1")
	if err := errors.Join(log.Bootstrap(), log.SyncLate(true)); err != nil {
		t.Fatal(err)
	}
	add := func(index uint64) error {
		return log.Append(nil, []*pb.Entry{{Index: &index, Term: new(uint64(1)), Type: pb.EntryNormal.Enum()}}, false)
	}
	if err := add(2); err != nil {
		t.Fatal(err)
	}
	disk.fails = true
	disk.noting = func() { // the failure is noted on the same disk, which may take long
		defer func() { _ = recover() }() // Pebble ends the process
		if add(3) == nil {
			t.Error("an entry was acknowledged after the failure")
		}
	}
	if err := log.Sync(); err == nil {
		t.Fatal("the sync has not failed")
	}
	disk.fails = false
	if err := log.Sync(); err == nil {
		t.Error("the next sync succeeds")
	}
	boot, err := atomicfile.ReadIn(fs, "log/UNSYNCED")
	if err != nil || len(boot) != 0 {
		t.Errorf("the log was unsynced since boot %q, %v", boot, err)
	}
}

// failingDisk fails to sync write-ahead logs.
type failingDisk struct {
	vfs.FS
	fails  bool
	noting func() // called once while the failure is being noted
}

func (d *failingDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if noting := d.noting; noting != nil && strings.Contains(name, "UNSYNCED") {
		d.noting = nil
		noting()
	}
	f, err := d.FS.Create(name, category)
	return &failingFile{f, d, strings.HasSuffix(name, ".log")}, err
}

type failingFile struct {
	vfs.File
	disk *failingDisk
	log  bool
}

func (f *failingFile) SyncData() error {
	if f.log && f.disk.fails {
		return errors.New("injected")
	}
	return f.File.SyncData()
}
