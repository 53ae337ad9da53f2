package engine

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"redoubt/internal/storage/damage"
)

// TestFullDisk opens an engine that has to write tables first, on a disk without room for them.
func TestFullDisk(t *testing.T) {
	disk := vfs.NewCrashableMem()
	var full atomic.Bool
	limited := func(fs vfs.FS) *pebble.Options {
		return &pebble.Options{MemTableSize: 64 << 10, MemTableStopWritesThreshold: 1000,
			FS: errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if full.Load() && op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
					time.Sleep(time.Millisecond) // the engine tries again without pause
					return errorfs.ErrInjected
				}
				return nil
			}))}
	}
	db, err := Open("db", limited(disk))
	if err != nil {
		t.Fatal(err)
	}
	full.Store(true)
	for i := range byte(100) {
		if err := db.Set([]byte{i}, make([]byte, 4<<10), pebble.Sync); err != nil {
			t.Fatal(err)
		}
	}
	crashed := disk.CrashClone(vfs.CrashCloneCfg{})
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	opened := make(chan error, 1)
	go func() {
		_, err := Open("db", limited(crashed))
		opened <- err
	}()
	select {
	case err := <-opened:
		if !errors.Is(err, errorfs.ErrInjected) {
			t.Errorf("opened without room: %v", err)
		}
	case <-time.After(30 * time.Second):
		t.Error("the start hangs")
	}
}

// TestNoManifest opens an engine on a disk without room for its manifest.
func TestNoManifest(t *testing.T) {
	disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, "MANIFEST") {
			return errorfs.ErrInjected
		}
		return nil
	}))
	if _, err := Open("db", &pebble.Options{FS: disk}); !errors.Is(err, errorfs.ErrInjected) {
		t.Errorf("opened without a manifest: %v", err)
	}
}

// TestCorruptionDuringOpen reports corruption before pebble.Open returns, as Pebble's scan for table statistics can.
// The engine must be closed afterwards, because a node that heals itself replaces the files without exiting.
func TestCorruptionDuringOpen(t *testing.T) {
	disk := vfs.NewMem()
	_, err := Open("db", &pebble.Options{FS: failingUsage{FS: disk, err: pebble.ErrCorruption}, Logger: Quiet{}})
	if !errors.Is(err, damage.Err) {
		t.Fatalf("Open returned %v, want damage", err)
	}
	db, err := Open("db", &pebble.Options{FS: disk, Logger: Quiet{}})
	if err != nil {
		t.Fatalf("the refused engine is still open: %v", err)
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}

// failingUsage fails the one call whose error pebble.Open reliably reports as a background error.
type failingUsage struct {
	vfs.FS
	err error
}

func (f failingUsage) GetDiskUsage(string) (vfs.DiskUsage, error) { return vfs.DiskUsage{}, f.err }
