package osenv

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// reporting is a file system with a given usage.
type reporting struct {
	vfs.FS
	usage vfs.DiskUsage
}

func (fs reporting) GetDiskUsage(string) (vfs.DiskUsage, error) { return fs.usage, nil }

func TestVolumeWithoutSizeIsNotFull(t *testing.T) {
	for total, want := range map[uint64]uint64{0: Unlimited, 4096: 0} {
		env := Env{FS: sizedFS{reporting{usage: vfs.DiskUsage{TotalBytes: total}}}}
		if free, err := env.FreeBytes("."); err != nil || free != want {
			t.Errorf("%d of %d bytes are free, want %d: %v", free, total, want, err)
		}
	}
}
