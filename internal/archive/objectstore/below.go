package objectstore

import (
	"context"
	"io"
	"iter"
	"strings"
)

// Below returns a Store for the objects under a prefix of another Store.
func Below(s Store, dir string) Store {
	if d, ok := s.(Dir); ok {
		return Dir(d.path(dir))
	}
	return below{s, dir + "/"}
}

type below struct {
	store  Store
	prefix string
}

func (b below) String() string { return b.store.String() + "/" + strings.TrimSuffix(b.prefix, "/") }

func (b below) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	return b.store.Put(ctx, b.prefix+name, r, size)
}

func (b below) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	return b.store.Get(ctx, b.prefix+name)
}

func (b below) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		for o, err := range b.store.List(ctx, b.prefix+prefix, b.prefix+after) {
			o.Name = strings.TrimPrefix(o.Name, b.prefix)
			if !yield(o, err) {
				return
			}
		}
	}
}

func (b below) Delete(ctx context.Context, name string) error {
	return b.store.Delete(ctx, b.prefix+name)
}

func (b below) Sweep(ctx context.Context, name string) error {
	return b.store.Sweep(ctx, b.prefix+name)
}
