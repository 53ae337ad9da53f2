package objectstore

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"io"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	uploadPart  = 16 << 20 // minimum part size in bytes; a part is buffered in memory
	uploadParts = 10000    // the maximum number of parts that S3 accepts
	// uploadMark is the metadata key that holds the random ID of the upload that created an object.
	uploadMark = "Redoubt-Upload"
	// abortTimeout bounds the attempt to discard the parts of a failed upload.
	abortTimeout = time.Second
	contentType  = "application/octet-stream"
)

// upload writes an object. Each request has an MD5 sum, because not every service supports streaming signatures.
//
// The MinIO client can split a stream into parts itself, but it treats io.ErrUnexpectedEOF from the source as a normal
// end, and it sends a stream to Google in one request, without a checksum or retries.
type upload struct {
	core        minio.Core
	bucket, key string
	source      io.Reader
	partBytes   int64
	part        bytes.Buffer
}

// Put implements Store. An object that is smaller than a part takes one request.
func (s *s3Store) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	c, err := s.client(ctx)
	if err != nil {
		return s.explain(ctx, err)
	}
	u := &upload{core: minio.Core{Client: c}, bucket: s.bucket, key: s.prefix + name, source: r}
	u.partBytes = max(uploadPart, size/(uploadParts/2))
	u.part.Grow(int(min(max(size, 0), u.partBytes)) + bytes.MinRead)
	if err := u.readPart(); err != nil {
		return err
	}
	if int64(u.part.Len()) < u.partBytes {
		return s.explain(ctx, u.sendWhole(ctx))
	}
	return s.explain(ctx, u.sendInParts(ctx))
}

func (u *upload) readPart() error {
	u.part.Reset()
	_, err := u.part.ReadFrom(io.LimitReader(u.source, u.partBytes))
	return err
}

func (u *upload) partSum() string {
	sum := md5.Sum(u.part.Bytes())
	return base64.StdEncoding.EncodeToString(sum[:])
}

func (u *upload) sendWhole(ctx context.Context) error {
	options := minio.PutObjectOptions{ContentType: contentType, DisableContentSha256: true}
	_, err := u.core.PutObject(ctx, u.bucket, u.key, bytes.NewReader(u.part.Bytes()), int64(u.part.Len()),
		u.partSum(), "", options)
	return err
}

func (u *upload) sendInParts(ctx context.Context) error {
	mark := rand.Text()
	options := minio.PutObjectOptions{ContentType: contentType, UserMetadata: map[string]string{uploadMark: mark}}
	id, err := u.core.NewMultipartUpload(ctx, u.bucket, u.key, options)
	if err != nil {
		return err
	}
	err = u.complete(ctx, id)
	if minio.ToErrorResponse(err).Code == minio.NoSuchUpload { // perhaps it was completed, and the answer was lost
		info, statErr := u.core.StatObject(ctx, u.bucket, u.key, minio.StatObjectOptions{})
		if statErr == nil && info.UserMetadata[uploadMark] == mark {
			return nil
		}
	}
	if err != nil {
		aborting, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = u.core.AbortMultipartUpload(aborting, u.bucket, u.key, id) // Sweep tries it again
	}
	return err
}

// complete sends the current part and the rest of the source, and joins the parts.
func (u *upload) complete(ctx context.Context, id string) error {
	var parts []minio.CompletePart
	for number := 1; u.part.Len() > 0; number++ {
		options := minio.PutObjectPartOptions{Md5Base64: u.partSum(), DisableContentSha256: true}
		sent, err := u.core.PutObjectPart(ctx, u.bucket, u.key, id, number, bytes.NewReader(u.part.Bytes()),
			int64(u.part.Len()), options)
		if err != nil {
			return err
		}
		parts = append(parts, minio.CompletePart{PartNumber: number, ETag: sent.ETag})
		if err := u.readPart(); err != nil {
			return err
		}
	}
	_, err := u.core.CompleteMultipartUpload(ctx, u.bucket, u.key, id, parts, minio.PutObjectOptions{})
	return err
}
