package objectstore

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
)

// versioning records what deletions have revealed about a bucket's versioning. Querying its configuration would require
// another permission.
type versioning struct {
	enabled atomic.Bool
	refusal atomic.Pointer[error] // why the last Delete has left versions
}

// observe looks for a delete marker in a reply. The MinIO client does not pass that header on.
func (v *versioning) observe(reply *http.Response) {
	if reply.Header.Get("X-Amz-Delete-Marker") == "true" {
		v.enabled.Store(true)
	}
}

// retained returns ErrRetained if the last Delete has left versions.
func (v *versioning) retained() error {
	refusal := v.refusal.Load()
	if refusal == nil {
		return nil
	}
	return fmt.Errorf("%w (%v): allow s3:ListBucketVersions and s3:DeleteObjectVersion, or let a lifecycle rule "+
		"expire noncurrent versions and delete markers, which Object Lock requires", ErrRetained, *refusal)
}

// Delete implements Store. In a versioned bucket, it removes all versions of the object, or else hides them behind a
// marker.
func (s *s3Store) Delete(ctx context.Context, name string) error {
	c, err := s.client(ctx)
	if err == nil {
		err = s.deleteKey(ctx, c, s.prefix+name)
	}
	if minio.ToErrorResponse(err).Code == unexplainedNotFound && s.isUnlisted(ctx, name) {
		return nil
	}
	return s.explain(ctx, err)
}

func (s *s3Store) deleteKey(ctx context.Context, c *minio.Client, key string) error {
	// Without a marker, an interrupted deletion leaves the object visible, so that the next prune finds it.
	if s.versioning.enabled.Load() && s.versioning.refusal.Load() == nil {
		removed, err := s.removeVersions(ctx, c, key)
		if removed || isTransient(ctx, err) {
			return err
		}
	}
	err := s.remove(ctx, c, key, "")
	if err != nil || !s.versioning.enabled.Load() {
		return err
	}
	_, err = s.removeVersions(ctx, c, key)
	switch {
	case isTransient(ctx, err):
		return err
	case err != nil:
		s.versioning.refusal.Store(&err)
	default:
		s.versioning.refusal.Store(nil)
	}
	return nil
}

// removeVersions removes the versions and delete markers of a key, and reports whether the latest was among them. The
// latest goes last, because its removal would bring an earlier one back.
func (s *s3Store) removeVersions(ctx context.Context, c *minio.Client, key string) (bool, error) {
	var earlier, latest []string
	for o := range c.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{
		Prefix:       key,
		Recursive:    true,
		WithVersions: true,
	}) {
		switch {
		case o.Err != nil:
			return false, o.Err
		case o.Key == key && o.IsLatest:
			latest = append(latest, o.VersionID)
		case o.Key == key:
			earlier = append(earlier, o.VersionID)
		}
	}
	for _, version := range append(earlier, latest...) {
		// An object that is older than the versioning of its bucket has the version "null".
		if err := s.remove(ctx, c, key, cmp.Or(version, "null")); err != nil {
			return false, err
		}
	}
	return len(latest) > 0, ctx.Err()
}

// remove sends one DELETE request. version may be empty.
func (s *s3Store) remove(ctx context.Context, c *minio.Client, key, version string) error {
	err := c.RemoveObject(ctx, s.bucket, key, minio.RemoveObjectOptions{VersionID: version})
	code := minio.ToErrorResponse(err).Code
	if code == minio.NoSuchKey || code == minio.NoSuchVersion { // Amazon reports success, but not every service does
		return nil
	}
	return err
}
