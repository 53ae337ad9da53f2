package raftlog_test

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/storage/atomicfile"
	"redoubt/raftnode/raftlog"
	"redoubt/test/memfs"
	"redoubt/test/tier"
)

var damageCount = flag.Int("log.damage", 5, "places that are damaged in each file of a log, for each kind of damage")

// TestLogDamage damages one file at a time of a log whose process was killed after rotations, reuse of files,
// and flushes. Open must refuse the log, or the log must have everything that was acknowledged.
func TestLogDamage(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	rng := newRand(t)
	fs := vfs.NewCrashableMem()
	var terms []uint64
	for run := range 3 {
		log, err := openLog(fs)
		if err != nil {
			t.Fatal(err)
		}
		if run == 0 {
			if err := log.Bootstrap(); err != nil {
				t.Fatal(err)
			}
			terms = make([]uint64, raftlog.InitialPosition.Index)
			terms[len(terms)-1] = raftlog.InitialPosition.Term
		}
		if run > 0 {
			log.AllowPieces()
		}
		terms = fillLog(t, log, terms)
		if run == 2 {
			damageLog(t, fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng}), terms, rng)
		}
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// fillLog appends entries of one term, with one sync each, and some notes.
func fillLog(t *testing.T, log *raftlog.Log, terms []uint64) []uint64 {
	t.Helper()
	for i := range 110 {
		e := entryAt(uint64(len(terms))+1, 7)
		hard := &pb.HardState{Term: new(uint64(7)), Vote: new(uint64(2)), Commit: new(raftlog.InitialPosition.Index)}
		if err := log.Append(hard, []*pb.Entry{e}, true); err != nil {
			t.Fatal(err)
		}
		terms = append(terms, 7)
		if i == 100 {
			_, err := log.AdmitPeer(2, 17)
			if err = errors.Join(err, log.BeginInstall(nil, raftlog.Position{Index: 1 << 40, Term: 7})); err != nil {
				t.Fatal(err)
			}
		}
	}
	return terms
}

func damageLog(t *testing.T, fs *vfs.MemFS, terms []uint64, rng *rand.Rand) {
	names, err := fs.List("log")
	if err != nil {
		t.Fatal(err)
	}
	refused, served := 0, 0
	for _, name := range names {
		path := fs.PathJoin("log", name)
		data := readAll(t, fs, path)
		for _, bad := range damages(data, rng) {
			// Nobody has written to this file system since the kill.
			copied := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng})
			if bad.data == nil {
				err = copied.Remove(path)
			} else {
				err = overwrite(copied, path, bad.data)
			}
			if err != nil {
				t.Fatal(err)
			}
			t.Run(name+" "+bad.what, func(t *testing.T) {
				log, err := raftlog.Open(raftlog.Options{
					FS:            memfs.AtomicRenames(copied),
					Dir:           "log",
					TailBytes:     1 << 20,
					MemTableBytes: smallMemTable,
					Logger:        silent{},
					Expect:        raftlog.ExpectNote,
				})
				if err != nil {
					refused++
					return
				}
				served++
				compareLog(t, log, terms, 7, 2)
				if err := log.Close(); err != nil {
					t.Error(err)
				}
			})
		}
	}
	t.Logf("%d files: refused %d times, complete %d times", len(names), refused, served)
}

type badFile struct {
	what string
	data []byte // nil: the file is missing
}

func damages(data []byte, rng *rand.Rand) []badFile {
	out := []badFile{{"missing", nil}, {"empty", []byte{}}}
	if len(data) == 0 {
		return out[:1]
	}
	out = append(out, badFile{"zeroes", make([]byte, len(data))})
	end := len(data)
	for end > 1 && data[end-1] == 0 {
		end--
	}
	for range *damageCount {
		for _, at := range []int{rng.IntN(end), max(0, end-1-rng.IntN(9000))} {
			flipped := append([]byte{}, data...)
			flipped[at] ^= 1 << rng.IntN(8)
			zeroed := append([]byte{}, data...)
			clear(zeroed[at:min(end, at+1+rng.IntN(4096))])
			out = append(out, badFile{fmt.Sprint("flipped ", at), flipped},
				badFile{fmt.Sprint("cut ", at), data[:at:at]},
				badFile{fmt.Sprint("zeroed ", at), zeroed})
		}
	}
	return out
}

func readAll(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	data, err := atomicfile.ReadIn(fs, path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func overwrite(fs vfs.FS, path string, data []byte) error {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

// skipIfShort keeps a test out of the runs with the race detector, which slows the copying of files twentyfold.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow, and not about concurrency")
	}
}
