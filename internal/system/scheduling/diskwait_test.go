package scheduling

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// Reads and syncs that take long are counted, on files however they were opened; what the kernel does from
// memory is not.
func TestCountDiskWaits(t *testing.T) {
	added.Store(&processors{set: func(int) {}})
	defer added.Store(nil)
	total := func() time.Duration { return time.Duration(diskWaits.Load()) }
	synctest.Test(t, func(t *testing.T) {
		var takes time.Duration
		disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(errorfs.Op) error {
			time.Sleep(takes)
			return nil
		}))
		fs := CountDiskWaits(disk)
		must := func(f vfs.File, err error) vfs.File {
			if err != nil {
				t.Fatal(err)
			}
			return f
		}
		files := []vfs.File{
			must(fs.Create("a", vfs.WriteCategoryUnspecified)),
			must(fs.OpenReadWrite("a", vfs.WriteCategoryUnspecified)),
			must(fs.Open("a")),
		}
		for i, f := range files {
			b := make([]byte, 1)
			for name, call := range map[string]func(){
				"Read":     func() { _, _ = f.Read(b) },
				"ReadAt":   func() { _, _ = f.ReadAt(b, 0) },
				"Sync":     func() { _ = f.Sync() },
				"SyncData": func() { _ = f.SyncData() },
				"SyncTo":   func() { _, _ = f.SyncTo(1) },
			} {
				least := minDiskWait
				if strings.HasPrefix(name, "Sync") {
					least = minSmallSyncWait
				}
				for _, takes = range []time.Duration{least - 1, least, time.Second} {
					want := total()
					if takes >= least {
						want += takes
					}
					call()
					if total() != want {
						t.Errorf("file %d: %s that took %v: waited for %v, want %v", i, name, takes, total(), want)
					}
				}
			}
		}
		takes = minDiskWait
		want := total() + takes
		if _, err := files[0].Write(make([]byte, smallSync)); err != nil || files[0].Sync() != nil || total() != want {
			t.Errorf("after a large write and its sync: waited for %v, want %v; %v", total(), want, err)
		}
		if err := files[0].Sync(); err != nil || total() != want {
			t.Errorf("after a small sync that follows it: waited for %v, want %v; %v", total(), want, err)
		}
		if _, err := fs.Open("none"); err == nil {
			t.Error("there is a file that nobody made")
		}
	})
}
