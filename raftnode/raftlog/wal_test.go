package raftlog

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// unfillableFile accepts records, but fails to write zeroes ahead of them.
type unfillableFile struct {
	vfs.File
	err error
}

func (f unfillableFile) Write(p []byte) (int, error)        { return len(p), nil }
func (f unfillableFile) WriteAt([]byte, int64) (int, error) { return 0, f.err }

func TestRecordsNeedNoRoomForZeroes(t *testing.T) {
	for fillErr, want := range map[error]error{syscall.ENOSPC: nil, syscall.EDQUOT: nil, syscall.EIO: syscall.EIO} {
		f := &walFile{File: unfillableFile{err: fillErr}}
		if _, err := f.Write([]byte("record")); !errors.Is(err, want) {
			t.Errorf("after %v: %v, want %v", fillErr, err, want)
		}
	}
}
