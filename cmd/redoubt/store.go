package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"redoubt/internal/atomicfile"
)

// storeFlags say which storage s3:// is. The access keys come from AWS_ACCESS_KEY_ID and
// AWS_SECRET_ACCESS_KEY, from the variables of MinIO, or from the files and services that the tools of AWS
// use.
type storeFlags struct {
	S3Endpoint string `name:"s3-endpoint" help:"URL of the S3-compatible storage." default:"https://s3.amazonaws.com" env:"REDOUBT_S3_ENDPOINT,AWS_ENDPOINT_URL_S3,AWS_ENDPOINT_URL"`
	S3Region   string `name:"s3-region" help:"Region of the bucket. Default: what the storage says, or else AWS_REGION." env:"REDOUBT_S3_REGION"`
}

// put copies r to a file, to an object, or to standard output if the name is "-". The file or object appears
// only when it is complete: after an error it is what it was before. size is about the number of bytes.
func (s storeFlags) put(ctx context.Context, name string, r io.Reader, size int64) error {
	switch {
	case name == "-":
		_, err := io.Copy(os.Stdout, r)
		return err
	case strings.HasPrefix(name, s3Scheme):
		object, err := s.object(ctx, name)
		if err != nil {
			return err
		}
		return object.put(ctx, r, size)
	}
	return putFile(name, r)
}

// putFile replaces a file, or writes into what else has that name, such as a FIFO or a device.
func putFile(name string, r io.Reader) error {
	switch info, err := os.Stat(name); {
	case err == nil && info.Mode().IsRegular():
		if name, err = filepath.EvalSymlinks(name); err != nil { // the link stays
			return err
		}
	case err == nil:
		f, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = io.Copy(f, r)
		return errors.Join(err, f.Close())
	default:
		if target, err := os.Readlink(name); err == nil {
			return fmt.Errorf("%s is a link to %s, which does not exist: name that file, or remove the link", name, target)
		}
	}
	return atomicfile.Write(name, 0o600, r)
}

// get opens a file, an object, or standard input if the name is "-". size is -1 if it is unknown.
func (s storeFlags) get(ctx context.Context, name string) (r io.ReadCloser, size int64, err error) {
	switch {
	case name == "-":
		return os.Stdin, -1, nil
	case strings.HasPrefix(name, s3Scheme):
		object, err := s.object(ctx, name)
		if err != nil {
			return nil, 0, err
		}
		r, size, err := object.get(ctx)
		if err != nil {
			return nil, 0, fmt.Errorf("%s: %w", name, err)
		}
		return r, size, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, info.Size(), nil
}
