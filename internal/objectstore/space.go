package objectstore

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Space describes a file system. Inodes is 0 if the file system does not count them.
type Space struct {
	Bytes, FreeBytes   uint64
	Inodes, FreeInodes uint64
}

// Space returns the space of the file system that holds the directory, or that will hold it.
func (d Dir) Space() (Space, error) {
	for dir := string(d); ; dir = filepath.Dir(dir) {
		space, err := spaceOf(dir)
		if !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			return space, err
		}
	}
}

func bytesOf(dir string) (Space, error) {
	usage, err := vfs.Default.GetDiskUsage(dir)
	return Space{Bytes: usage.TotalBytes, FreeBytes: usage.AvailBytes}, err
}
