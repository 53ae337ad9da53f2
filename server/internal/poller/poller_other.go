//go:build !linux

package poller

import (
	"errors"
	"syscall"
	"time"
)

// Poller exists on Linux only.
type Poller struct{}

// New returns an error.
func New() (*Poller, error) { return nil, errors.ErrUnsupported }

// Add is never called, like all that follow.
func (*Poller) Add(syscall.RawConn, int32) error { return errors.ErrUnsupported }

// Remove see Add.
func (*Poller) Remove(syscall.RawConn) error { return errors.ErrUnsupported }

// Poll see Add.
func (*Poller) Poll(bool) int { return 0 }

// Event see Add.
func (*Poller) Event(int) (int32, bool) { return 0, false }

// Wake see Add.
func (*Poller) Wake() {}

// Yield see Add.
func (*Poller) Yield() {}

// Close see Add.
func (*Poller) Close() error { return nil }

// Sleep see Poller.Add.
func Sleep(time.Duration) {}

// Batch exists on Linux only.
type Batch struct{}

// NewBatch see Poller.Add.
func NewBatch() *Batch { return nil }

// Read see Poller.Add.
func (*Batch) Read([]Transfer) {}

// Write see Poller.Add.
func (*Batch) Write([]Transfer) {}

// Close see Poller.Add.
func (*Batch) Close() {}
