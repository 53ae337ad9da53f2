package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
)

// unexplainedNotFound is the code that checkNotFound assigns. Only a listing can tell whether the object is missing.
const unexplainedNotFound = "UnexplainedNotFound"

// checkNotFound marks a 404 response that is no S3 error, such as that of a proxy without a route. The MinIO client
// would take it for NoSuchKey.
func checkNotFound(reply *http.Response) error {
	page, err := io.ReadAll(reply.Body)
	_ = reply.Body.Close() // the page is complete, or err says why it is not
	if rootElement(page) != "Error" {
		page = []byte("<Error><Code>" + unexplainedNotFound + "</Code><Message>status 404 without an S3 error: " +
			"check the endpoint and its proxy</Message></Error>")
	}
	reply.Body = io.NopCloser(bytes.NewReader(page))
	return err
}

// explain translates an error of the MinIO client, which may be nil, into an error of Store.
func (s *s3Store) explain(ctx context.Context, err error) error {
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	reply := minio.ToErrorResponse(err)
	denied := reply.StatusCode == http.StatusForbidden || reply.StatusCode == http.StatusUnauthorized ||
		reply.Code == "ExpiredToken"
	lack := s.keys.lack()
	switch {
	case reply.Code == "InvalidObjectState":
		return fmt.Errorf("%w: %w", ErrCold, err)
	case saysFull(reply):
		return fmt.Errorf("%w: %w", ErrFull, err)
	case lack != nil && (denied || errors.Is(err, context.DeadlineExceeded)):
		return fmt.Errorf("%w (%v)", err, lack)
	}
	return err
}

// saysFull reports whether an error response means that the store is out of space. S3 defines no code for that, so each
// service has its own. Rate limits must not match, because the archiver responds by deleting history.
func saysFull(reply minio.ErrorResponse) bool {
	switch reply.StatusCode {
	case http.StatusInsufficientStorage:
		return true
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return false
	}
	return strings.HasSuffix(reply.Code, "QuotaExceeded") ||
		strings.Contains(strings.ToLower(reply.Message), "storage cap exceeded")
}

// isTransient reports whether a request that has failed may succeed when it is repeated.
func isTransient(ctx context.Context, err error) bool {
	if err == nil {
		return false
	}
	status := minio.ToErrorResponse(err).StatusCode
	overloaded := status == http.StatusTooManyRequests || status >= 500 && status != http.StatusNotImplemented
	return overloaded || ctx.Err() != nil || errors.As(err, new(*url.Error))
}
