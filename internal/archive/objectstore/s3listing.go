package objectstore

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"io"
	"iter"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

// List implements Store.
func (s *s3Store) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		err := s.list(ctx, prefix, after, func(o Object) bool { return yield(o, nil) })
		if err != nil {
			yield(Object{}, s.explain(ctx, err))
		}
	}
}

// list visits objects until visit returns false.
func (s *s3Store) list(ctx context.Context, prefix, after string, visit func(Object) bool) error {
	c, err := s.client(ctx)
	if err != nil {
		return err
	}
	options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, FetchOwner: new(false)}
	if after != "" {
		options.StartAfter = s.prefix + after
	}
	previous := ""
	for o := range c.ListObjectsIter(ctx, s.bucket, options) {
		switch {
		case o.Err != nil:
			return o.Err
		case strings.HasSuffix(o.Key, "/"): // a directory placeholder from a web console or file gateway
			continue
		case o.Key <= previous:
			return errors.New(
				"the storage does not list objects in the order of their names: a directory bucket can't be used")
		}
		previous = o.Key
		if o.Key <= options.StartAfter {
			continue
		}
		if !visit(Object{Name: strings.TrimPrefix(o.Key, s.prefix), Size: o.Size, Cold: isCold(o.StorageClass)}) {
			return nil
		}
	}
	return ctx.Err() // the client ends an interrupted listing as if it were complete
}

// isCold reports whether a storage class needs a thaw. GLACIER_IR and the cold classes of Google do not.
func isCold(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" }

// checkPage turns a 200 response into an error unless it is a listing that makes progress. The MinIO client treats any
// XML document as an empty listing, including service errors and proxy pages.
func checkPage(r *http.Request, reply *http.Response) error {
	page, err := io.ReadAll(reply.Body)
	_ = reply.Body.Close() // the page is complete, or err says why it is not
	if err != nil {
		return err
	}
	root := rootElement(page)
	// Match only a prefix, because the root element's full name varies between services.
	isListing := strings.HasPrefix(root, "ListBucket") || strings.HasPrefix(root, "ListObjects")
	switch {
	case root == "Error":
		reply.StatusCode = http.StatusFailedDependency
	case !isListing || leadsTo(page, r.URL.Query().Get("continuation-token")):
		reply.StatusCode = http.StatusFailedDependency
		page = []byte("<Error><Code>NoListing</Code><Message>the response is not a listing</Message></Error>")
	default:
		noteProgress(r.Context())
	}
	reply.Body = io.NopCloser(bytes.NewReader(page))
	return nil
}

// leadsTo reports whether a listing continues with the given token after a page.
func leadsTo(page []byte, token string) bool {
	return bytes.Contains(page, []byte("<IsTruncated>true<")) &&
		bytes.Contains(page, []byte("<NextContinuationToken>"+token+"<"))
}

// rootElement returns the name of the first element of an XML document, or "".
func rootElement(document []byte) string {
	decoder := xml.NewDecoder(bytes.NewReader(document))
	for {
		token, err := decoder.Token()
		if err != nil {
			return ""
		}
		if element, ok := token.(xml.StartElement); ok {
			return element.Name.Local
		}
	}
}
