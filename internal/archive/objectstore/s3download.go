package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/minio/minio-go/v7"

	"redoubt/internal/system/await"
)

const (
	// downloadTries is the maximum number of consecutive attempts that receive no data.
	downloadTries = 6
	downloadWait  = 200 * time.Millisecond // the initial backoff, which doubles after each attempt
)

// download reads an object. If the connection breaks, it resumes at the current offset.
type download struct {
	ctx         context.Context
	core        minio.Core
	bucket, key string
	etag        string
	at, size    int64
	body        io.ReadCloser // nil: not connected
}

// begin sends the first request.
func (d *download) begin() error {
	body, info, _, err := d.core.GetObject(d.ctx, d.bucket, d.key, minio.GetObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return missingError{err}
	}
	if err != nil {
		return err
	}
	if info.Size < 0 { // a proxy has dropped Content-Length
		if info, err = d.core.StatObject(d.ctx, d.bucket, d.key, minio.StatObjectOptions{}); err != nil ||
			info.Size < 0 {
			return errors.Join(errors.New("the storage does not tell the size of the object"), err, body.Close())
		}
	}
	d.body = body
	d.etag = info.ETag
	d.size = info.Size
	return nil
}

func (d *download) Read(b []byte) (n int, err error) {
	var backoff await.Backoff
	for range downloadTries {
		if d.at == d.size {
			return 0, io.EOF
		}
		n, err = d.try(b)
		if n > 0 || len(b) == 0 {
			return n, nil
		}
		if status := minio.ToErrorResponse(err).StatusCode; d.ctx.Err() != nil || status >= 400 && status < 500 {
			break // such as an object that was replaced
		}
		await.Sleep(d.ctx, backoff.Next(downloadWait, downloadWait<<downloadTries))
	}
	return 0, fmt.Errorf("the download broke after %d of %d bytes, try again: %v", d.at, d.size, err)
}

// try reads from the current connection, or opens a new one. It closes a connection that fails.
func (d *download) try(b []byte) (n int, err error) {
	if d.body == nil {
		var options minio.GetObjectOptions
		if err := errors.Join(options.SetRange(d.at, d.size-1), options.SetMatchETag(d.etag)); err != nil {
			return 0, err
		}
		if d.body, _, _, err = d.core.GetObject(d.ctx, d.bucket, d.key, options); err != nil {
			d.body = nil
			return 0, err
		}
	}
	n, err = d.body.Read(b)
	d.at += int64(n)
	if err != nil {
		err = errors.Join(err, d.Close())
	}
	return n, err
}

// Close closes the current connection.
func (d *download) Close() error {
	if d.body == nil {
		return nil
	}
	body := d.body
	d.body = nil
	return body.Close()
}
