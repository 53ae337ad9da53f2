package quota

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// reporting is the real file system, except for its usage.
type reporting struct {
	vfs.FS
	usage vfs.DiskUsage
}

func (fs reporting) GetDiskUsage(string) (vfs.DiskUsage, error) { return fs.usage, nil }

func TestVolumeSize(t *testing.T) {
	const mb = 1 << 20
	parent := t.TempDir()
	dir := filepath.Join(parent, "data")
	snapshot := filepath.Join(dir, "snapshot")
	err := errors.Join(
		os.MkdirAll(snapshot, 0o700),
		os.WriteFile(filepath.Join(dir, "shared"), make([]byte, 2*mb), 0o600),
		os.Link(filepath.Join(dir, "shared"), filepath.Join(snapshot, "shared")),
		os.WriteFile(filepath.Join(snapshot, "unallocated"), nil, 0o600),
		os.Truncate(filepath.Join(snapshot, "unallocated"), mb),
	)
	if err != nil {
		t.Fatal(err)
	}
	fs := reporting{FS: vfs.Default, usage: vfs.DiskUsage{AvailBytes: 50 * mb, TotalBytes: 90 * mb}}
	for _, c := range []struct {
		path                    string
		sizeMB, totalMB, freeMB uint64
	}{
		{dir, 10, 10, 7},
		{snapshot, 10, 10, 7},
		{parent, 10, 10, 7},
		{dir + "-archive", 10, 90, 50},
		{dir, 2, 2, 0},
		{dir, 100, 90, 50},
	} {
		usage, err := Wrap(fs, dir, int64(c.sizeMB*mb)).GetDiskUsage(c.path)
		if err != nil || usage.TotalBytes != c.totalMB*mb || (usage.AvailBytes+mb/2)/mb != c.freeMB {
			t.Errorf("%+v: %+v, %v", c, usage, err)
		}
	}
}
