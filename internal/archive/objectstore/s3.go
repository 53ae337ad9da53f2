package objectstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// s3Scheme begins a location in S3-compatible storage: s3://bucket/key.
const s3Scheme = "s3://"

// IsS3 reports whether a location is in S3-compatible storage.
func IsS3(location string) bool { return strings.HasPrefix(location, s3Scheme) }

// amazonHost is the endpoint that stands for all regions of Amazon.
const amazonHost = "s3.amazonaws.com"

// S3Options select the service. For the access keys, see findKeys.
type S3Options struct {
	Endpoint string // a URL; the default is that of Amazon
	Region   string // the default is what the service reports, or else AWS_REGION
}

// s3Store is a Store below a prefix of a bucket.
type s3Store struct {
	bucket, prefix string
	host           string
	options        minio.Options
	keys           *keyCache
	versioning     versioning
	proven         atomic.Pointer[minio.Client] // a client whose region the store has accepted
}

// NewS3 returns the store below a prefix of a bucket. It does not access the store.
func NewS3(bucket, prefix string, o S3Options) (Store, error) {
	if err := s3utils.CheckValidBucketName(bucket); err != nil {
		return nil, fmt.Errorf("%s%s: %w", s3Scheme, bucket, err)
	}
	endpoint, err := url.Parse(cmp.Or(o.Endpoint, "https://"+amazonHost))
	if err != nil || endpoint.Host == "" || endpoint.Scheme != "http" && endpoint.Scheme != "https" {
		return nil, fmt.Errorf("--s3-endpoint: %q is not of the form https://host", o.Endpoint)
	}
	prefix = strings.Trim(prefix, "/")
	if prefix != "" {
		prefix += "/"
	}
	s := &s3Store{bucket: bucket, prefix: prefix, host: endpoint.Host, keys: newKeyCache(findKeys)}
	s.options = minio.Options{Secure: endpoint.Scheme == "https", Region: o.Region, Creds: credentials.New(s.keys)}
	network, err := newTransport(s.options.Secure)
	if err != nil {
		return nil, err
	}
	adapted := &adapter{keys: s.options.Creds, versioning: &s.versioning, next: network}
	if path := strings.Trim(endpoint.Path, "/"); path != "" {
		adapted.basePath = "/" + path
		s.options.BucketLookup = minio.BucketLookupPath
	}
	s.options.Transport = adapted
	return s, nil
}

func (s *s3Store) String() string { return strings.TrimSuffix(s3Scheme+s.bucket+"/"+s.prefix, "/") }

// client returns a client for the next call. A client keeps the region that it has looked up, which may be a guess. So
// each call gets a new one until a request has succeeded.
func (s *s3Store) client(ctx context.Context) (*minio.Client, error) {
	if err := s.keys.await(ctx); err != nil {
		return nil, err
	}
	if c := s.proven.Load(); c != nil {
		return c, nil
	}
	options := s.options
	guide := &regionGuide{next: options.Transport}
	options.Transport = guide
	c, err := minio.New(s.host, &options)
	if err != nil {
		return nil, err
	}
	guide.accepted = func() { s.proven.CompareAndSwap(nil, c) }
	// The client would replace a regional endpoint by its dual-stack name, which a private network may not route.
	c.SetS3EnableDualstack(s.host == amazonHost || strings.Contains(s.host, ".dualstack."))
	return c, nil
}

// Sweep implements Store. The parts of killed uploads are billed as storage. One call looks at up to 1,000 uploads.
// Sweep ignores a refusal, because not every service or policy supports these requests.
func (s *s3Store) Sweep(ctx context.Context, name string) error {
	c, err := s.client(ctx)
	if err != nil {
		return s.explain(ctx, err)
	}
	core := minio.Core{Client: c}
	found, err := core.ListMultipartUploads(ctx, s.bucket, s.prefix+name, "", "", "", 0)
	for _, upload := range found.Uploads {
		if covers(s.prefix+name, upload.Key) && time.Since(upload.Initiated) > leftoverAge {
			err = cmp.Or(err, core.AbortMultipartUpload(ctx, s.bucket, upload.Key, upload.UploadID))
		}
	}
	if err != nil && minio.ToErrorResponse(err).StatusCode == 0 {
		return s.explain(ctx, err)
	}
	return s.versioning.retained()
}

// Get implements Store.
func (s *s3Store) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	c, err := s.client(ctx)
	if err != nil {
		return nil, 0, s.explain(ctx, err)
	}
	d := &download{ctx: ctx, core: minio.Core{Client: c}, bucket: s.bucket, key: s.prefix + name}
	err = d.begin()
	// Amazon denies a missing object instead of reporting it, unless the user may list the whole bucket.
	code := minio.ToErrorResponse(err).Code
	if (code == minio.AccessDenied || code == unexplainedNotFound) && s.isUnlisted(ctx, name) {
		err = missingError{err}
	}
	if err != nil {
		return nil, 0, s.explain(ctx, err)
	}
	// SeaweedFS serves a prefix as if it were an empty object.
	if d.size == 0 && s.isUnlisted(ctx, name) {
		_ = d.Close() // there is nothing to read
		return nil, 0, missingError{errors.New("the key is a prefix, and no object")}
	}
	return d, d.size, nil
}

// isUnlisted reports whether a listing proves that an object is missing.
func (s *s3Store) isUnlisted(ctx context.Context, name string) bool {
	for o, err := range s.List(ctx, name, "") {
		return err == nil && o.Name != name
	}
	return true
}
