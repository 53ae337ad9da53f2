package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/url"
	"os"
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

const (
	uploadPart  = 16 << 20 // bytes of a part of an object, which is held in memory
	uploadParts = 10000    // the maximum number of parts that S3 accepts
	// uploadMark is the metadata key that holds the random id of the upload that created an object.
	uploadMark = "Redoubt-Upload"
)

// S3Options select the service. The access keys come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, from the variables
// of MinIO, or from the files and services that the tools of AWS use.
type S3Options struct {
	Endpoint string // a URL; the default is that of Amazon
	Region   string // the default is what the service reports, or else AWS_REGION
}

// s3Store is a Store below a prefix of a bucket.
type s3Store struct {
	bucket, prefix string
	host           string
	options        minio.Options
	connected      atomic.Pointer[minio.Client]
}

// NewS3 returns the store below a prefix of a bucket. It does not access the store.
func NewS3(bucket, prefix string, o S3Options) (Store, error) {
	if err := s3utils.CheckValidBucketName(bucket); err != nil {
		return nil, fmt.Errorf("%s%s: %w", s3Scheme, bucket, err)
	}
	endpoint, err := url.Parse(cmp.Or(o.Endpoint, "https://s3.amazonaws.com"))
	if err != nil || endpoint.Host == "" || endpoint.Scheme != "http" && endpoint.Scheme != "https" {
		return nil, fmt.Errorf("--s3-endpoint: %q is not of the form https://host", o.Endpoint)
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	s := &s3Store{bucket: bucket, prefix: prefix, host: endpoint.Host}
	s.options = minio.Options{Secure: endpoint.Scheme == "https", Region: o.Region,
		Creds: credentials.NewChainCredentials([]credentials.Provider{&credentials.EnvAWS{}, &credentials.EnvMinio{},
			&credentials.FileAWSCredentials{}, &credentials.IAM{}})}
	if s.options.Transport, err = newTransport(s.options.Secure); err != nil {
		return nil, err
	}
	if path := strings.Trim(endpoint.Path, "/"); path != "" {
		useBasePath(&s.options, "/"+path)
	}
	return s, nil
}

func (s *s3Store) String() string { return strings.TrimSuffix(s3Scheme+s.bucket+"/"+s.prefix, "/") }

// client returns the client for the region of the bucket.
func (s *s3Store) client(ctx context.Context) (*minio.Client, error) {
	if c := s.connected.Load(); c != nil {
		return c, nil
	}
	options := s.options
	c, err := minio.New(s.host, &options)
	// AWS_REGION is where programs run. The bucket may be elsewhere.
	if fallback := os.Getenv("AWS_REGION"); err == nil && options.Region == "" && fallback != "" {
		if _, err = c.GetBucketLocation(ctx, s.bucket); minio.ToErrorResponse(err).StatusCode != 0 { // the service does not tell
			options.Region = fallback
			c, err = minio.New(s.host, &options)
		}
	}
	if err != nil {
		return nil, err
	}
	s.connected.Store(c)
	return c, nil
}

// Put is part of Store. An object that is smaller than a part takes one request.
func (s *s3Store) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	c, err := s.client(ctx)
	if err != nil {
		return err
	}
	// Each request has an MD5 sum, because not every service supports streaming signatures.
	options := minio.PutObjectOptions{ContentType: "application/octet-stream", SendContentMd5: true, DisableContentSha256: true}
	if size < uploadPart {
		head := bytes.NewBuffer(make([]byte, 0, max(size, 0)+bytes.MinRead))
		if _, err := head.ReadFrom(io.LimitReader(r, uploadPart)); err != nil {
			return err
		}
		if head.Len() < uploadPart {
			_, err := c.PutObject(ctx, s.bucket, s.prefix+name, bytes.NewReader(head.Bytes()), int64(head.Len()), options)
			return err
		}
		r = io.MultiReader(head, r)
	}
	options.PartSize = uint64(max(uploadPart, size/(uploadParts/2)))
	return s.putLarge(ctx, c, s.prefix+name, r, options)
}

// putLarge uploads an object in parts.
func (s *s3Store) putLarge(ctx context.Context, c *minio.Client, key string, r io.Reader, options minio.PutObjectOptions) error {
	if s3utils.IsGoogleEndpoint(*c.EndpointURL()) {
		options.SendContentMd5 = false // the client sends the object in one piece, so no sum is known in advance
	}
	mark := rand.Text()
	options.UserMetadata = map[string]string{uploadMark: mark}
	// With the size -1, the end of r completes the object, and an error of r discards it.
	_, err := c.PutObject(ctx, s.bucket, key, r, -1, options)
	if minio.ToErrorResponse(err).Code == minio.NoSuchUpload { // perhaps it was completed, and the answer was lost
		if info, statErr := c.StatObject(ctx, s.bucket, key, minio.StatObjectOptions{}); statErr == nil && info.UserMetadata[uploadMark] == mark {
			return nil
		}
	}
	return err
}

// Sweep is part of Store. The parts of killed uploads are billed as storage. One call looks at up to 1,000 uploads. Sweep
// ignores a refusal, because not every service or policy supports these requests.
func (s *s3Store) Sweep(ctx context.Context, name string) error {
	c, err := s.client(ctx)
	if err != nil {
		return err
	}
	core := minio.Core{Client: c}
	found, err := core.ListMultipartUploads(ctx, s.bucket, s.prefix+name, "", "", "", 0)
	for _, upload := range found.Uploads {
		if covers(s.prefix+name, upload.Key) && time.Since(upload.Initiated) > leftoverAge {
			err = cmp.Or(err, core.AbortMultipartUpload(ctx, s.bucket, upload.Key, upload.UploadID))
		}
	}
	if minio.ToErrorResponse(err).StatusCode != 0 {
		return nil
	}
	return err
}

// Get is part of Store.
func (s *s3Store) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	c, err := s.client(ctx)
	if err != nil {
		return nil, 0, err
	}
	d := &download{ctx: ctx, core: minio.Core{Client: c}, bucket: s.bucket, key: s.prefix + name}
	err = d.begin()
	// Amazon denies a missing object instead of reporting it, unless the user may list the whole bucket.
	if minio.ToErrorResponse(err).Code == minio.AccessDenied && s.isUnlisted(ctx, name) {
		err = missingError{err}
	}
	if err != nil {
		return nil, 0, err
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

// List is part of Store.
func (s *s3Store) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		c, err := s.client(ctx)
		if err != nil {
			yield(Object{}, err)
			return
		}
		options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, FetchOwner: new(false)}
		if after != "" {
			options.StartAfter = s.prefix + after
		}
		previous := ""
		for o := range c.ListObjectsIter(ctx, s.bucket, options) {
			if o.Err == nil && o.Key <= previous {
				o.Err = errors.New("the storage does not list objects in the order of their names: a directory bucket can't be used")
			}
			if o.Err != nil {
				yield(Object{}, o.Err)
				return
			}
			if previous = o.Key; o.Key > options.StartAfter && !yield(Object{Name: strings.TrimPrefix(o.Key, s.prefix), Size: o.Size}, nil) {
				return
			}
		}
		if err := ctx.Err(); err != nil { // the client ends such a listing as if it were complete
			yield(Object{}, err)
		}
	}
}

// Delete is part of Store.
func (s *s3Store) Delete(ctx context.Context, name string) error {
	c, err := s.client(ctx)
	if err == nil {
		err = c.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
	}
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey { // Amazon reports success, but not every service does
		return nil
	}
	return err
}
