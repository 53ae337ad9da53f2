// Package atomicfile replaces files atomically, so that a crash leaves either the old or the new contents.
package atomicfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Write atomically replaces a file with the contents of r. It uses a temporary file in the same directory, whose name
// contains ".incomplete-".
func Write(name string, mode fs.FileMode, r io.Reader) error { return write(name, mode, r, os.Rename) }

// Create is like Write, but fails with fs.ErrExist instead of replacing a file.
func Create(name string, mode fs.FileMode, r io.Reader) error {
	return write(name, mode, r, func(tmp, name string) error {
		if err := os.Link(tmp, name); err != nil {
			return err
		}
		return os.Remove(tmp)
	})
}

func write(name string, mode fs.FileMode, r io.Reader, rename func(tmp, name string) error) (err error) {
	dir := filepath.Dir(name)
	tmp, err := os.CreateTemp(dir, filepath.Base(name)+".incomplete-*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = os.Remove(tmp.Name()) // it is gone if the rename has succeeded
		}
	}()
	_, err = io.Copy(tmp, r)
	if err == nil {
		err = errors.Join(tmp.Chmod(mode), tmp.Sync())
	}
	if err = errors.Join(err, tmp.Close()); err != nil {
		return err
	}
	if err := rename(tmp.Name(), name); err != nil {
		return err
	}
	return SyncDir(vfs.Default, dir)
}

// WriteIn atomically replaces a small file in a Pebble file system. Only one goroutine at a time may write a given
// file. ready is called before the new content takes effect, and can cancel the replacement by returning an error.
func WriteIn(fs vfs.FS, name string, data []byte, ready func() error) error {
	tmp := name + ".tmp"
	f, err := fs.Create(tmp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := ready(); err != nil {
		return err
	}
	if err := fs.Rename(tmp, name); err != nil {
		return err
	}
	return SyncDir(fs, fs.PathDir(name))
}

// ReadIn returns the content of a small file in a Pebble file system.
func ReadIn(fs vfs.FS, name string) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(f)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return data, nil
}

// SyncDir makes a directory's entries durable.
func SyncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err == nil {
		err = errors.Join(d.Sync(), d.Close())
	}
	if err != nil {
		return fmt.Errorf("sync directory %s: %w", dir, err)
	}
	return nil
}
