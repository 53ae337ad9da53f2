package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/storage/atomicfile"
	"redoubt/internal/storage/engine"
)

// Dir is a Store in a directory, which the first Put creates. An object is a file that only its owner can read.
type Dir string

// incomplete is part of the name of a file that atomicfile.Write has not finished.
const incomplete = ".incomplete-"

func (d Dir) String() string { return string(d) }

func (d Dir) path(name string) string { return filepath.Join(string(d), filepath.FromSlash(name)) }

// Put implements Store.
func (d Dir) Put(ctx context.Context, name string, r io.Reader, _ int64) error {
	file := d.path(name)
	source := &revocableReader{ctx: ctx, r: r}
	defer source.reclaim()
	err := fileChange(ctx, file, func() error {
		if err := makeDir(filepath.Dir(file)); err != nil {
			return err
		}
		return atomicfile.Write(file, 0o600, source)
	})
	if engine.IsFull(err) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}

// makeDir creates a directory and its parents, durably.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
		return err
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return atomicfile.SyncDir(vfs.Default, filepath.Dir(dir))
}

// Get implements Store.
func (d Dir) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	file := d.path(name)
	f, err := fileCall(ctx, file, func() (*os.File, error) { return os.Open(file) })
	if err != nil {
		return nil, 0, err
	}
	info, err := fileCall(ctx, file, f.Stat)
	if err == nil && info.IsDir() {
		err = missingError{fmt.Errorf("%s is a directory", file)}
	}
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	const readBytes = 256 << 10
	return &fileReader{ctx: ctx, file: f, buffer: make([]byte, min(info.Size()+1, readBytes))}, info.Size(), nil
}

// List implements Store.
func (d Dir) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		err := d.walk(ctx, prefix, after, func(name string) error {
			info, err := statFile(ctx, d.path(name))
			if err != nil {
				return err
			}
			if !strings.Contains(name, incomplete) && !yield(Object{Name: name, Size: info.Size()}, nil) {
				return fs.SkipAll
			}
			return nil
		})
		if err != nil && !errors.Is(err, fs.SkipAll) {
			yield(Object{}, err)
		}
	}
}

// walk visits the files whose names begin with prefix and sort after the name after, in order.
func (d Dir) walk(ctx context.Context, prefix, after string, visit func(name string) error) error {
	dir, _ := path.Split(prefix)
	names, err := fileCall(ctx, d.path(dir), func() ([]string, error) { return d.readDir(dir) })
	if err != nil {
		return err
	}
	for _, name := range names {
		isDir := strings.HasSuffix(name, "/")
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case !strings.HasPrefix(name, prefix), name <= after && !(isDir && strings.HasPrefix(after, name)):
		case isDir:
			err = d.walk(ctx, name, after, visit)
		default:
			err = visit(name)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the file may just have been deleted
			return err
		}
	}
	return nil
}

// readDir returns the sorted names in dir, which need not exist. Subdirectory names end with a slash.
func (d Dir) readDir(dir string) ([]string, error) {
	entries, err := os.ReadDir(d.path(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = dir + e.Name()
		if e.IsDir() {
			names[i] += "/"
		}
	}
	slices.Sort(names)
	return names, nil
}

// Delete implements Store. It also removes the object's directory if that becomes empty.
func (d Dir) Delete(ctx context.Context, name string) error {
	return fileChange(ctx, d.path(name), func() error { return d.remove(name) })
}

func (d Dir) remove(name string) error {
	file := d.path(name)
	err := os.Remove(file)
	if err == nil {
		dir := filepath.Dir(file)
		if path.Dir(name) != "." && os.Remove(dir) == nil {
			dir = filepath.Dir(dir)
		}
		err = atomicfile.SyncDir(vfs.Default, dir) // callers rely on the order of their deletions
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Sweep implements Store. It reads only the names of complete files, of which there may be millions.
func (d Dir) Sweep(ctx context.Context, name string) error {
	return d.walk(ctx, name, "", func(file string) error {
		if object, _, is := strings.Cut(file, incomplete); !is || !covers(name, object) {
			return nil
		}
		info, err := statFile(ctx, d.path(file))
		if err != nil || time.Since(info.ModTime()) <= leftoverAge {
			return err
		}
		return fileChange(ctx, d.path(file), func() error { return os.Remove(d.path(file)) })
	})
}
