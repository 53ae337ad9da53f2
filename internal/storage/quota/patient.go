package quota

import (
	"errors"
	"os"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const retries, retryPause = 50, 100 * time.Millisecond

// patientFS repeats operations that fail with EDQUOT, which Pebble would not survive.
//
// Until a transaction commits, btrfs charges the quota for the worst case of each change to metadata. Removing a
// snapshot can thus exhaust a quota for a moment, although the files fit. Each refusal makes btrfs commit.
type patientFS struct{ vfs.FS }

func retry(operation func() error) error {
	err := operation()
	for i := 0; i < retries && errors.Is(err, syscall.EDQUOT); i++ {
		time.Sleep(retryPause)
		err = operation()
	}
	return err
}

func retryOpen(open func() (vfs.File, error)) (vfs.File, error) {
	var f vfs.File
	err := retry(func() (err error) {
		f, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}
	return patientFile{f}, nil
}

func (fs patientFS) Unwrap() vfs.FS { return fs.FS }

func (fs patientFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return retryOpen(func() (vfs.File, error) { return fs.FS.Create(name, c) })
}

func (fs patientFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return retryOpen(func() (vfs.File, error) { return fs.FS.OpenReadWrite(name, c, options...) })
}

func (fs patientFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return retryOpen(func() (vfs.File, error) { return fs.FS.ReuseForWrite(from, to, c) })
}

func (fs patientFS) Link(from, to string) error {
	return retry(func() error { return fs.FS.Link(from, to) })
}

func (fs patientFS) Rename(from, to string) error {
	return retry(func() error { return fs.FS.Rename(from, to) })
}

func (fs patientFS) MkdirAll(dir string, mode os.FileMode) error {
	return retry(func() error { return fs.FS.MkdirAll(dir, mode) })
}

type patientFile struct{ vfs.File }

func (f patientFile) Write(p []byte) (written int, err error) {
	err = retry(func() error {
		n, err := f.File.Write(p[written:])
		written += n
		return err
	})
	return written, err
}

func (f patientFile) WriteAt(p []byte, offset int64) (n int, err error) {
	err = retry(func() error {
		n, err = f.File.WriteAt(p, offset)
		return err
	})
	return n, err
}
