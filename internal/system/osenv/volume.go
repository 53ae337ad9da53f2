package osenv

import "github.com/cockroachdb/pebble/v2/vfs"

// Unlimited is the size and the free space of a volume that has no size. Sums with it do not overflow.
const Unlimited = 1 << 62

// sizedFS tells a volume without a size from a full one. Both report no free blocks, but ramfs, an unlimited tmpfs and
// many FUSE file systems report no blocks at all.
type sizedFS struct{ vfs.FS }

func (fs sizedFS) Unwrap() vfs.FS { return fs.FS }

func (fs sizedFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := fs.FS.GetDiskUsage(path)
	if err == nil && usage.TotalBytes == 0 {
		return vfs.DiskUsage{AvailBytes: Unlimited, TotalBytes: Unlimited}, nil
	}
	return usage, err
}
