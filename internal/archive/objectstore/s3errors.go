package objectstore

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
)

// explain translates an error of the MinIO client, which may be nil, into an error of Store.
func (s *s3Store) explain(ctx context.Context, err error) error {
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	reply := minio.ToErrorResponse(err)
	denied := reply.StatusCode == http.StatusForbidden || reply.StatusCode == http.StatusUnauthorized
	lack := s.keys.lack.Load()
	switch {
	case reply.Code == "InvalidObjectState":
		return fmt.Errorf("%w: %w", ErrCold, err)
	case saysFull(reply):
		return fmt.Errorf("%w: %w", ErrFull, err)
	case lack != nil && (denied || errors.Is(err, context.DeadlineExceeded)):
		return fmt.Errorf("%w (there are no access keys: %s)", err, *lack)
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
