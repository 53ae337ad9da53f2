package objectstore

import (
	"context"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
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
	return t, nil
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

// adapter is an http.RoundTripper that makes the adjustments for which the MinIO client has no options.
type adapter struct {
	basePath   string // of an endpoint such as https://host/storage/v1/s3; the client accepts only a host
	keys       *credentials.Credentials
	versioning *versioning
	next       http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (a *adapter) RoundTrip(r *http.Request) (*http.Response, error) {
	r, err := a.rewrite(r)
	if err != nil {
		return nil, err
	}
	reply, err := a.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	a.versioning.observe(reply)
	switch {
	case reply.StatusCode == http.StatusOK && r.URL.Query().Has("list-type"):
		err = checkPage(r, reply)
	case reply.StatusCode == http.StatusNotFound && r.Method != http.MethodHead:
		err = checkNotFound(reply)
	}
	if err != nil {
		return nil, err
	}
	return reply, nil
}

// rewrite returns a request with the URL that the store expects, and a signature for that URL.
func (a *adapter) rewrite(r *http.Request) (*http.Request, error) {
	target := *r.URL
	target.Path = a.basePath + target.Path
	if target.RawPath != "" {
		target.RawPath = a.basePath + target.RawPath
	}
	// The client repeats start-after on every page, but some services reject it together with a continuation token.
	if query := target.Query(); query.Has("continuation-token") && query.Has("start-after") {
		query.Del("start-after")
		target.RawQuery = s3utils.QueryEncode(query)
	}
	if target == *r.URL {
		return r, nil
	}
	r = r.Clone(r.Context())
	r.URL = &target
	signed := r.Header.Get("Authorization")
	if signed == "" {
		return r, nil
	}
	keys, err := a.keys.GetWithContext(&credentials.CredContext{Context: r.Context()})
	if err != nil {
		return nil, err
	}
	r.Header.Del("Authorization")
	return signer.SignV4(*r, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, regionOf(signed)), nil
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
