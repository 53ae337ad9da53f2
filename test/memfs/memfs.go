// Package memfs wraps Pebble's in-memory file system to match the real file system behaviour that tests rely on.
package memfs

import (
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// AtomicRenames returns fs with renames that nobody sees half done. A vfs.MemFS removes the old name before it adds the
// new one. Whoever looks in between finds no file, and a directory that is synced in between loses it with the next
// crash.
func AtomicRenames(fs vfs.FS) vfs.FS { return &atomicRenames{FS: fs} }

type atomicRenames struct {
	vfs.FS
	renaming sync.RWMutex
}

func (fs *atomicRenames) Unwrap() vfs.FS { return fs.FS }

func (fs *atomicRenames) Rename(from, to string) error {
	fs.renaming.Lock()
	defer fs.renaming.Unlock()
	return fs.FS.Rename(from, to)
}

// ReuseForWrite avoids the method of vfs.MemFS, which takes a read lock twice and so deadlocks with a concurrent
// CrashClone.
func (fs *atomicRenames) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := fs.Rename(from, to); err != nil {
		return nil, err
	}
	return fs.FS.OpenReadWrite(to, category)
}

func (fs *atomicRenames) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	fs.renaming.RLock()
	defer fs.renaming.RUnlock()
	return fs.FS.Open(name, options...)
}

func (fs *atomicRenames) List(dir string) ([]string, error) {
	fs.renaming.RLock()
	defer fs.renaming.RUnlock()
	return fs.FS.List(dir)
}

func (fs *atomicRenames) OpenDir(name string) (vfs.File, error) {
	f, err := fs.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return directory{f, fs}, nil
}

type directory struct {
	vfs.File
	fs *atomicRenames
}

func (d directory) Sync() error {
	d.fs.renaming.RLock()
	defer d.fs.renaming.RUnlock()
	return d.File.Sync()
}
