// Package location reads and writes the files, S3 objects and standard streams named on the command line.
package location

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/storage/atomicfile"
	"redoubt/internal/system/osenv"
)

// Store resolves names. By default it takes s3:// to mean Amazon S3. The access keys come from AWS_ACCESS_KEY_ID and
// AWS_SECRET_ACCESS_KEY, from MinIO's environment variables, or from the standard AWS credential chain.
type Store struct {
	Env *osenv.Env
	S3  objectstore.S3Options
}

// sweepTimeout bounds the time that an upload spends on removing abandoned uploads.
const sweepTimeout = 10 * time.Second

// Put copies r to a file, to an object, or to standard output if the name is "-". The file or object appears
// only when it is complete: an error leaves the previous content in place. size is an estimate.
func (s Store) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	switch {
	case name == "-":
		_, err := io.Copy(s.Env.Stdout(), r)
		return err
	case objectstore.IsS3(name):
		bucket, key, err := objectstore.OpenBucket(name, s.S3)
		if err != nil {
			return err
		}
		sweeping, cancel := context.WithTimeout(ctx, sweepTimeout)
		_ = bucket.Sweep(sweeping, key) // the next upload tries it again
		cancel()
		return bucket.Put(ctx, key, r, size)
	}
	return PutFile(name, r)
}

// PutFile atomically replaces a regular file. It writes directly into anything else, such as a FIFO or a device.
func PutFile(name string, r io.Reader) error {
	switch info, err := os.Stat(name); {
	case err == nil && info.Mode().IsRegular():
		if name, err = filepath.EvalSymlinks(name); err != nil { // preserve the symlink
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
			return fmt.Errorf("%s is a link to %s, which does not exist: name that file, or remove the link",
				name, target)
		}
	}
	return atomicfile.Write(name, 0o600, r)
}

// Get opens a file, an object, or standard input if the name is "-". size is -1 if it is unknown.
func (s Store) Get(ctx context.Context, name string) (r io.ReadCloser, size int64, err error) {
	if name == "-" {
		return io.NopCloser(s.Env.Stdin()), -1, nil
	}
	return objectstore.OpenObject(ctx, name, s.S3)
}

// PutFrom stores the output of write under a name. A file appears only if write succeeds.
func (s Store) PutFrom(ctx context.Context, name string, write func(io.Writer) error) error {
	in, out := io.Pipe()
	var writer sync.WaitGroup
	writer.Go(func() { _ = out.CloseWithError(write(out)) })
	defer writer.Wait()
	defer in.Close()
	return s.Put(ctx, name, in, 0)
}
