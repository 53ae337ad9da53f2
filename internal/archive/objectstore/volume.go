package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"sync/atomic"
)

// ErrAway means that a Volume's directory has been unmounted, moved or emptied.
var ErrAway = errors.New("the volume is not mounted, or the directory was moved or emptied")

// Volume is a Dir that may be temporarily unmounted or moved. The path then looks like an empty store, and objects
// written there would be lost when the directory returns. Volume detects this with markers, which are files or
// directories that are never deleted: once one has been seen, all operations fail with ErrAway while none exists.
type Volume struct {
	dir     Dir
	markers []string
	marked  atomic.Bool
}

// NewVolume returns the volume in a directory. marked says that a marker is known to have existed.
func NewVolume(dir Dir, marked bool, markers ...string) *Volume {
	v := &Volume{dir: dir, markers: markers}
	v.marked.Store(marked)
	return v
}

func (v *Volume) String() string { return v.dir.String() }

// check returns ErrAway if the markers have disappeared.
func (v *Volume) check() error {
	marked := v.marked.Load()
	for _, marker := range v.markers {
		_, err := os.Stat(v.dir.path(marker))
		if err == nil {
			v.marked.Store(true)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if marked {
		return fmt.Errorf("%s has lost %s: %w", v.dir, v.markers[0], ErrAway)
	}
	return nil
}

// do runs an operation, checking both before and after it that the directory is present.
func (v *Volume) do(ctx context.Context, operation func() error) error {
	if err := fileChange(ctx, v.String(), v.check); err != nil {
		return err
	}
	err := operation()
	if err != nil && errors.Is(err, context.Cause(ctx)) {
		return err
	}
	if away := fileChange(ctx, v.String(), v.check); away != nil {
		return away
	}
	return err
}

// Put implements Store.
func (v *Volume) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	return v.do(ctx, func() error { return v.dir.Put(ctx, name, r, size) })
}

// Get implements Store.
func (v *Volume) Get(ctx context.Context, name string) (r io.ReadCloser, size int64, err error) {
	err = v.do(ctx, func() error {
		r, size, err = v.dir.Get(ctx, name)
		return err
	})
	if err != nil && r != nil {
		return nil, 0, errors.Join(err, r.Close())
	}
	return r, size, err
}

// List implements Store.
func (v *Volume) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		wanted := true
		err := v.do(ctx, func() error {
			for o, err := range v.dir.List(ctx, prefix, after) {
				if err != nil {
					return err
				}
				wanted = yield(o, nil)
				if !wanted {
					break
				}
			}
			return nil
		})
		if err != nil && wanted {
			yield(Object{}, err)
		}
	}
}

// Delete implements Store.
func (v *Volume) Delete(ctx context.Context, name string) error {
	return v.do(ctx, func() error { return v.dir.Delete(ctx, name) })
}

// Sweep implements Store.
func (v *Volume) Sweep(ctx context.Context, name string) error {
	return v.do(ctx, func() error { return v.dir.Sweep(ctx, name) })
}
