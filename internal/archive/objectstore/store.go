// Package objectstore stores named objects in a directory, in S3-compatible storage or in memory. Backups and the
// archive use it.
//
// Store is limited to the operations that every S3-compatible service supports, so there are no conditional writes and
// no renames. Callers rely on read-after-write consistency: a Get or List sees every Put or Delete that returned before
// it began.
//
//	store.go             the Store interface
//	dir.go, filecall.go  a directory, which may be on a mount that hangs
//	volume.go            detects that such a directory has been unmounted
//	s3*.go               S3, with workarounds for individual services
//	memory.go            an in-memory store with fault injection
//	below.go, timed.go   wrappers that add a prefix or timeouts
package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"strings"
	"time"
)

// Store is an object store. Names are slash-separated paths. It is safe for concurrent use, including by multiple
// processes, and every call returns promptly once its context ends. TestContract checks these rules.
type Store interface {
	// Put atomically and durably creates or replaces an object with the contents of r, whose approximate length is
	// size. If r fails, nothing is stored. After any other error the object may exist.
	Put(ctx context.Context, name string, r io.Reader, size int64) error
	// Get returns an object's contents and size. The error for a missing object matches fs.ErrNotExist. A mere prefix
	// of other names counts as missing.
	Get(ctx context.Context, name string) (io.ReadCloser, int64, error)
	// List yields the objects whose names begin with prefix and sort after the name after, in the order of their names.
	// It ends with the first error.
	List(ctx context.Context, prefix, after string) iter.Seq2[Object, error]
	// Delete removes an object, with all its versions if that is allowed. A missing object is not an error.
	Delete(ctx context.Context, name string) error
	// Sweep removes the remains of interrupted uploads of an object once they are 12 hours old. An empty name, or one
	// ending in a slash, covers all objects under it. An otherwise successful Sweep may return ErrRetained.
	Sweep(ctx context.Context, name string) error
	// String returns the location of the store, for messages.
	String() string
}

// Object is an element of a listing.
type Object struct {
	Name string
	Size int64
	Cold bool // its storage class has to be thawed before a Get, and a thawed copy expires
}

// leftoverAge is the age at which an unfinished upload counts as abandoned. It is longer than an upload takes, and
// shorter than the interval of daily backups.
const leftoverAge = 12 * time.Hour

// covers reports whether a Sweep of name applies to object.
func covers(name, object string) bool {
	return object == name || (name == "" || strings.HasSuffix(name, "/")) && strings.HasPrefix(object, name)
}

// Open returns the store at a location, which is s3://bucket/prefix or a directory. It does not access the store.
func Open(location string, options S3Options) (Store, error) {
	switch {
	case IsS3(location):
		bucket, prefix, _ := strings.Cut(strings.TrimPrefix(location, s3Scheme), "/")
		return NewS3(bucket, prefix, options)
	case location == "" || strings.Contains(location, "://") || strings.HasPrefix(strings.ToLower(location), "s3:"):
		return nil, errors.New("the location is neither a directory nor of the form s3://bucket/prefix")
	}
	return Dir(location), nil
}

// OpenBucket returns the bucket and the key that a name of the form s3://bucket/key stands for.
func OpenBucket(name string, options S3Options) (_ Store, key string, _ error) {
	bucket, key, _ := strings.Cut(strings.TrimPrefix(name, s3Scheme), "/")
	if bucket == "" || key == "" {
		return nil, "", fmt.Errorf("%q is not of the form s3://bucket/key", name)
	}
	store, err := NewS3(bucket, "", options)
	return store, key, err
}

// OpenObject opens a file, or an object named s3://bucket/key.
func OpenObject(ctx context.Context, name string, options S3Options) (r io.ReadCloser, size int64, _ error) {
	if IsS3(name) {
		bucket, key, err := OpenBucket(name, options)
		if err != nil {
			return nil, 0, err
		}
		if r, size, err = bucket.Get(ctx, key); err != nil {
			return nil, 0, fmt.Errorf("%s: %w", name, err)
		}
		return r, size, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, info.Size(), nil
}

// ReadAll returns the content of an object.
func ReadAll(ctx context.Context, s Store, name string) ([]byte, error) {
	r, size, err := s.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	content := make([]byte, size)
	_, err = io.ReadFull(r, content)
	return content, err
}
