package objectstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"time"
)

// Requests time out after requestTimeout. Uploads get an additional timeoutPerMB for each megabyte.
const requestTimeout, timeoutPerMB = 10 * time.Second, 4 * time.Second

// Timed gives each request a timeout, so that a store that hangs fails like one that is down. Its Get suits only small
// objects.
func Timed(s Store) Store { return timedStore{s} }

type timedStore struct{ Store }

func (s timedStore) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout+time.Duration(size>>20)*timeoutPerMB)
	defer cancel()
	return s.Store.Put(ctx, name, r, size)
}

// Get reads the whole object at once.
func (s timedStore) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	content, err := ReadAll(ctx, s.Store, name)
	if err != nil {
		return nil, 0, err
	}
	return io.NopCloser(bytes.NewReader(content)), int64(len(content)), nil
}

// progressKey is the key of the context value that noteProgress calls.
type progressKey struct{}

// noteProgress restarts the timeout of a listing. In a versioned bucket, many pages in a row may have no object.
func noteProgress(ctx context.Context) {
	if restart, isTimed := ctx.Value(progressKey{}).(func()); isTimed {
		restart()
	}
}

// List limits the wait for each object or page, since a listing may be long.
func (s timedStore) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		timer := time.AfterFunc(requestTimeout, func() { cancel(context.DeadlineExceeded) })
		defer timer.Stop()
		ctx = context.WithValue(ctx, progressKey{}, func() { timer.Reset(requestTimeout) })
		for o, err := range s.Store.List(ctx, prefix, after) {
			timer.Stop()
			if errors.Is(err, context.Canceled) && ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			if !yield(o, err) {
				return
			}
			timer.Reset(requestTimeout)
		}
	}
}

func (s timedStore) Delete(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return s.Store.Delete(ctx, name)
}

func (s timedStore) Sweep(ctx context.Context, prefix string) error {
	ctx, cancel := context.WithTimeout(ctx, 6*requestTimeout)
	defer cancel()
	return s.Store.Sweep(ctx, prefix)
}
