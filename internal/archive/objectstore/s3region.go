package objectstore

import (
	"net/http"

	"github.com/minio/minio-go/v7"
)

const (
	regionHeader = "X-Amz-Bucket-Region"
	// codeHeader overrides the error code in the body of a response.
	codeHeader = "X-Minio-Error-Code"
)

// regionGuide is an http.RoundTripper that leads the MinIO client to the region of the bucket.
//
// After the error InvalidRegion, the client adopts the region that the response names, and repeats its request. But it
// ignores the region in a redirect, and a failed lookup either fails the request or selects us-east-1. So the guide
// presents both as InvalidRegion.
type regionGuide struct {
	next     http.RoundTripper
	accepted func() // called when a request other than the lookup has succeeded
}

// RoundTrip implements http.RoundTripper.
func (g *regionGuide) RoundTrip(r *http.Request) (*http.Response, error) {
	reply, err := g.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	isLookup := r.URL.Query().Has("location")
	succeeded := reply.StatusCode < http.StatusMultipleChoices
	isRedirect := !succeeded && reply.StatusCode < http.StatusBadRequest
	lookupFailed := isLookup && !succeeded
	if lookupFailed && reply.Header.Get(regionHeader) == "" {
		reply.Header.Set(regionHeader, ownRegion(r.Context())) // a region in the body takes precedence
	}
	if (lookupFailed || isRedirect) && reply.Header.Get(regionHeader) != "" {
		reply.Header.Set(codeHeader, minio.InvalidRegion)
	}
	if succeeded && !isLookup {
		g.accepted()
	}
	return reply, nil
}
