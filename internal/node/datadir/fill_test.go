package datadir

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func fillWithRestored(fs vfs.FS) error {
	return Fill(fs, rand.Uint64, "/data", func(root string) error {
		d := &Dir{fs: fs, rand: rand.Uint64, root: root}
		d.BeginRestore(7, 1, nil)
		return errors.Join(d.CheckEmpty(), fs.MkdirAll(d.Path(FirstState), 0o700), d.Sub(FirstState).write("table", []byte("rows")),
			d.FinishRestore(), RecordRestoration(fs, root, Restoration{RestoredTo: 5}))
	})
}

// TestFillSurvivesCrash: after a kill or a power cut before any operation, the directory is complete or can be filled again.
func TestFillSurvivesCrash(t *testing.T) {
	mem := vfs.NewCrashableMem()
	var crashes []vfs.FS
	err := fillWithRestored(errorfs.Wrap(mem, errorfs.InjectorFunc(func(errorfs.Op) error {
		killed := vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))}
		crashes = append(crashes, mem.CrashClone(killed), mem.CrashClone(vfs.CrashCloneCfg{}))
		return nil
	})))
	if err != nil {
		t.Fatal(err)
	}
	for i, fs := range crashes {
		found, err := Inspect(fs, "/data")
		if err != nil || found.Condition != Empty && found.Condition != Sound {
			t.Fatalf("crash %d leaves %+v: %v", i, found, err)
		}
		if err := fillWithRestored(fs); (err == nil) != (found.Condition == Empty) {
			t.Fatalf("crash %d leaves %+v, and the next attempt returns %v", i, found, err)
		}
		d, err := Open(fs, rand.Uint64, Options{Root: "/data", NodeID: 1})
		if err != nil {
			t.Fatalf("crash %d: %v", i, err)
		}
		if _, err := d.Sub(FirstState).read("table"); err != nil || d.Identity().Parent.RestoredTo != 5 {
			t.Fatalf("crash %d leads to %+v: %v", i, d.Identity(), err)
		}
	}
}
