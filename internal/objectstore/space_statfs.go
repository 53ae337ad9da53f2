//go:build linux || darwin

package objectstore

import (
	"io/fs"
	"syscall"
)

func spaceOf(dir string) (Space, error) {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return Space{}, &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	space, err := bytesOf(dir)
	space.Inodes, space.FreeInodes = stat.Files, stat.Ffree
	return space, err
}
