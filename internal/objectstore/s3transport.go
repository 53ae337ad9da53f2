package objectstore

import (
	"context"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// idleTimeout is how long a connection may transfer nothing in either direction.
const idleTimeout = time.Minute

// newTransport returns a transport whose requests fail when the storage stalls, however large they are.
func newTransport(secure bool) (http.RoundTripper, error) {
	t, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	dial := t.DialContext
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return idleConn{conn}, nil
	}
	return checkedListings{t}, nil
}

// idleConn is a connection with idleTimeout.
type idleConn struct{ net.Conn }

func (c idleConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(idleTimeout)) // if the connection is closed, Read says so
	return c.Conn.Read(b)
}

func (c idleConn) Write(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(idleTimeout))
	return c.Conn.Write(b)
}

// basePath supports an endpoint with a path, such as https://host/storage/v1/s3. The MinIO client only accepts a host, so
// basePath prefixes the path of each request and signs the request again.
type basePath struct {
	path string
	keys *credentials.Credentials
	next http.RoundTripper
}

// useBasePath changes options so that the client sends all requests below path.
func useBasePath(options *minio.Options, path string) {
	options.Transport, options.BucketLookup = &basePath{path, options.Creds, options.Transport}, minio.BucketLookupPath
}

// RoundTrip is part of http.RoundTripper.
func (b *basePath) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Path = b.path + r.URL.Path
	if r.URL.RawPath != "" {
		r.URL.RawPath = b.path + r.URL.RawPath
	}
	if signed := r.Header.Get("Authorization"); signed != "" {
		keys, err := b.keys.GetWithContext(nil)
		if err != nil {
			return nil, err
		}
		r.Header.Del("Authorization")
		r = signer.SignV4(*r, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, regionOf(signed))
	}
	return b.next.RoundTrip(r)
}

// regionOf returns the region in a header Authorization: Credential=KEY/DATE/REGION/s3/aws4_request.
func regionOf(signed string) string {
	_, scope, _ := strings.Cut(signed, "Credential=")
	scope, _, _ = strings.Cut(scope, ",")
	if parts := strings.Split(scope, "/"); len(parts) >= 4 { // a key may have slashes
		return parts[len(parts)-3]
	}
	return ""
}
