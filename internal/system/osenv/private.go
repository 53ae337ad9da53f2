package osenv

import (
	"errors"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// privateFS creates files and directories for their owner alone. The data directory itself may not protect them, since
// a volume often belongs to root. A umask would also cover the files of an embedding program, and the Redis files that
// backup jobs read.
type privateFS struct{ vfs.FS }

func (fs privateFS) Unwrap() vfs.FS { return fs.FS }

func (fs privateFS) MkdirAll(dir string, _ os.FileMode) error { return fs.FS.MkdirAll(dir, 0o700) }

func (fs privateFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := fs.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) { // truncating would hit its hard links
		return nil, err
	}
	return fs.OpenReadWrite(name, category)
}

func (fs privateFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return fs.FS.OpenReadWrite(name, c, options...)
}

// Lock protects the lock file too, since anyone who can read it can hold a lock that keeps the node from starting.
func (fs privateFS) Lock(name string) (io.Closer, error) {
	lock, err := fs.FS.Lock(name)
	if err == nil {
		_ = os.Chmod(name, 0o600) // some file systems have no modes
	}
	return lock, err
}
