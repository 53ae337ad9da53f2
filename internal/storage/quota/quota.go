// Package quota adapts a file system to a quota that statfs does not report. It enforces nothing.
package quota

import (
	"path/filepath"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Wrap returns a file system on which the volume of dir has no more free space than the files below dir leave of size
// bytes.
func Wrap(fs vfs.FS, dir string, size int64) vfs.FS {
	return quotaFS{FS: patientFS{fs}, root: dir, size: uint64(size)}
}

type quotaFS struct {
	vfs.FS
	root string
	size uint64
}

func (fs quotaFS) Unwrap() vfs.FS { return fs.FS }

func (fs quotaFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := fs.FS.GetDiskUsage(path)
	// A node that has yet to create its directory asks for a parent.
	if err != nil || !contains(fs.root, path) && !contains(path, fs.root) {
		return usage, err
	}
	usage.UsedBytes = fs.used(fs.root, make(map[uint64]bool))
	usage.TotalBytes = min(usage.TotalBytes, fs.size)
	usage.AvailBytes = min(usage.AvailBytes, fs.size-min(usage.UsedBytes, fs.size))
	return usage, nil
}

// used returns the bytes that a file or a directory tree takes. It counts each inode once, because a snapshot consists
// of hard links. Files that vanish meanwhile take nothing.
func (fs quotaFS) used(path string, counted map[uint64]bool) uint64 {
	info, err := fs.Stat(path)
	if err != nil {
		return 0
	}
	bytes := uint64(info.Size())
	if stat, hasInode := info.Sys().(*syscall.Stat_t); hasInode {
		if counted[stat.Ino] {
			return 0
		}
		counted[stat.Ino] = true
		// The blocks include preallocated space, but ZFS allocates them seconds after a write.
		bytes = max(bytes, uint64(stat.Blocks)*512)
	}
	if info.IsDir() {
		names, _ := fs.List(path)
		for _, name := range names {
			bytes += fs.used(fs.PathJoin(path, name), counted)
		}
	}
	return bytes
}

// contains reports whether path is dir, or below it.
func contains(dir, path string) bool {
	dir, _ = filepath.Abs(dir) // without a working directory, relative paths lead nowhere anyway
	path, _ = filepath.Abs(path)
	return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}
