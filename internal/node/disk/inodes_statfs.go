//go:build linux || darwin

package disk

import "syscall"

// CountInodes asks the operating system for the inodes of a directory's file system.
func CountInodes(dir string) Inodes {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return Inodes{}
	}
	return Inodes{Free: stat.Ffree, Total: stat.Files}
}
