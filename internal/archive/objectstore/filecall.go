package objectstore

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync/atomic"
	"time"

	"redoubt/internal/system/await"
)

const (
	// fileCallGrace is how long a file system call may outlive its context, which lets a healthy call clean up.
	fileCallGrace = time.Second
	// hangingCallsMax limits the number of abandoned calls. Each blocks a thread, and the Go runtime aborts at 10,000
	// threads.
	hangingCallsMax = 1000
)

// hangingCalls counts the abandoned file calls of the process that have not returned.
var hangingCalls atomic.Int64

// fileCall runs call, and abandons it if ctx ends, because a system call on a hung mount cannot be interrupted. Like a
// timed-out request, an abandoned call may still take effect later.
func fileCall[T any](ctx context.Context, path string, call func() (T, error)) (T, error) {
	var none, result T
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	if hangingCalls.Load() >= hangingCallsMax {
		return none, fmt.Errorf("%s: too many file system operations hang: repair the mount, and restart the node",
			path)
	}
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = call()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return result, err
	case <-time.After(fileCallGrace):
	}
	hangingCalls.Add(1)
	go func() {
		defer hangingCalls.Add(-1)
		err := <-done
		if file, isFile := any(result).(*os.File); isFile && err == nil {
			_ = file.Close() // nothing was written
		}
	}()
	return none, fmt.Errorf("%s: the file system does not answer: %w", path, context.Cause(ctx))
}

// fileChange is like fileCall, but for a call without a result.
func fileChange(ctx context.Context, path string, change func() error) error {
	_, err := fileCall(ctx, path, func() (struct{}, error) { return struct{}{}, change() })
	return err
}

func statFile(ctx context.Context, path string) (fs.FileInfo, error) {
	return fileCall(ctx, path, func() (fs.FileInfo, error) { return os.Stat(path) })
}

// fileReader reads a file through fileCall.
type fileReader struct {
	ctx    context.Context
	file   *os.File
	buffer []byte // keeps an abandoned call from writing into the memory of the caller
}

func (r *fileReader) Read(b []byte) (int, error) {
	buffer := r.buffer[:min(len(b), len(r.buffer))]
	n, err := fileCall(r.ctx, r.file.Name(), func() (int, error) { return r.file.Read(buffer) })
	return copy(b, buffer[:n]), err
}

func (r *fileReader) Close() error { return r.file.Close() }

// revocableReader guards a reader that is passed to a call that may be abandoned. Reads fail once its context has
// ended.
type revocableReader struct {
	ctx context.Context
	mu  await.Mutex
	r   io.Reader
}

func (l *revocableReader) Read(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.ctx.Err(); err != nil {
		return 0, err
	}
	return l.r.Read(b)
}

// reclaim waits for a Read in progress. The call must have returned, or the context must have ended.
func (l *revocableReader) reclaim() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.r = nil
}
