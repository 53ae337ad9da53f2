package scenario

import (
	"context"
	"errors"
	"io"
	"iter"

	"redoubt/internal/archive/objectstore"
)

var errStoreDown = errors.New("the store cannot be reached")

// mountedStore is an archive that a process can lose contact with.
type mountedStore struct {
	objectstore.Store
	down func() bool
}

func (s mountedStore) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if s.down() {
		return errStoreDown
	}
	return s.Store.Put(ctx, name, upload{Reader: r, down: s.down}, size)
}

// upload interrupts a Put that is in progress when contact is lost.
type upload struct {
	io.Reader
	down func() bool
}

func (u upload) Read(b []byte) (int, error) {
	n, err := u.Reader.Read(b)
	if u.down() {
		return 0, errStoreDown
	}
	return n, err
}

func (s mountedStore) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	if s.down() {
		return nil, 0, errStoreDown
	}
	return s.Store.Get(ctx, name)
}

func (s mountedStore) List(ctx context.Context, prefix, after string) iter.Seq2[objectstore.Object, error] {
	if s.down() {
		return func(yield func(objectstore.Object, error) bool) { yield(objectstore.Object{}, errStoreDown) }
	}
	return s.Store.List(ctx, prefix, after)
}

func (s mountedStore) Delete(ctx context.Context, name string) error {
	if s.down() {
		return errStoreDown
	}
	return s.Store.Delete(ctx, name)
}

func (s mountedStore) Sweep(ctx context.Context, name string) error {
	if s.down() {
		return errStoreDown
	}
	return s.Store.Sweep(ctx, name)
}

// CheckWritable forwards the optional method of a directory.
func (s mountedStore) CheckWritable() error {
	if dir, isDir := s.Store.(objectstore.Dir); isDir {
		return dir.CheckWritable()
	}
	return nil
}
