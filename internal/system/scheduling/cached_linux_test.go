package scheduling

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// TestProbedReads reads a file that is cached, uncached and partly cached, and past its end.
func TestProbedReads(t *testing.T) {
	procs := &processors{set: func(int) {}}
	added.Store(procs)
	defer added.Store(nil)
	path, want := filepath.Join(t.TempDir(), "table"), bytes.Repeat([]byte("0123456789"), 10_000)
	if err := os.WriteFile(path, want, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := CountDiskWaits(vfs.Default).Open(path, vfs.RandomReadsOption)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	got := make([]byte, len(want))
	for _, dropFrom := range []int{len(want), 0, len(want) / 2} {
		if err := errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), int64(dropFrom), 0, unix.FADV_DONTNEED)); err != nil {
			t.Fatal(err)
		}
		clear(got)
		if n, err := f.ReadAt(got, 0); n != len(want) || err != nil || !bytes.Equal(got, want) {
			t.Errorf("uncached from %d: read %d bytes: %v", dropFrom, n, err)
		}
	}
	if n, err := f.ReadAt(got, 1); n != len(want)-1 || !errors.Is(err, io.EOF) || procs.reading.Load() != 0 {
		t.Errorf("past the end: read %d bytes: %v", n, err)
	}
}
