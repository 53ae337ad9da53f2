package datadir

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func fillWithRestored(fs vfs.FS) error { return Fill(fs, rand.Uint64, "/data", buildRestored(fs, 7)) }

// buildRestored returns a function that creates a directory whose only table holds the id of its cluster.
func buildRestored(fs vfs.FS, cluster byte) func(old *Dir, root string) error {
	return func(_ *Dir, root string) error {
		d := &Dir{fs: fs, rand: rand.Uint64, root: root}
		d.BeginRestore(uint64(cluster), 1, nil, time.Now())
		return errors.Join(d.CheckEmpty(), fs.MkdirAll(d.Path(FirstState), 0o700),
			d.Sub(FirstState).write("table", []byte{cluster}),
			d.FinishRestore(), Amend(fs, root, func(id *Identity) { id.Parent.RestoredTo = 5 }))
	}
}

// crashesDuring returns what a kill and a power cut before each operation of work would leave.
func crashesDuring(t *testing.T, mem *vfs.MemFS, work func(vfs.FS) error) (crashes []vfs.FS) {
	t.Helper()
	err := work(errorfs.Wrap(mem, errorfs.InjectorFunc(func(errorfs.Op) error {
		killed := vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))}
		crashes = append(crashes, mem.CrashClone(killed), mem.CrashClone(vfs.CrashCloneCfg{}))
		return nil
	})))
	if err != nil {
		t.Fatal(err)
	}
	return crashes
}

// TestFillSurvivesCrash: after any crash, the directory is complete or can be filled again.
func TestFillSurvivesCrash(t *testing.T) {
	for i, fs := range crashesDuring(t, vfs.NewCrashableMem(), fillWithRestored) {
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

// TestFillOverSurvivesCrash: after any crash, the old content is in place, or it is set aside and the new content is
// complete.
func TestFillOverSurvivesCrash(t *testing.T) {
	mem := vfs.NewCrashableMem()
	if err := fillWithRestored(mem); err != nil {
		t.Fatal(err)
	}
	var setAside string
	crashes := crashesDuring(t, mem, func(fs vfs.FS) (err error) {
		setAside, err = FillOver(fs, rand.Uint64, "/data", time.Now(), buildRestored(fs, 8))
		return err
	})
	clusterIn := func(fs vfs.FS, root string) byte {
		d, err := Open(fs, rand.Uint64, Options{Root: root, NodeID: 1, Existing: true})
		if err != nil {
			t.Fatal(err)
		}
		table, err := d.Sub(FirstState).read("table")
		if err != nil || uint64(table[0]) != d.Identity().ClusterID {
			t.Fatalf("%s has the table %v and %+v: %v", root, table, d.Identity(), err)
		}
		return table[0]
	}
	for i, fs := range crashes {
		if clusterIn(fs, "/data") != 7 && clusterIn(fs, setAside) != 7 {
			t.Fatalf("crash %d loses the old content", i)
		}
	}
	if clusterIn(mem, "/data") != 8 {
		t.Error("the content was not replaced")
	}
}
