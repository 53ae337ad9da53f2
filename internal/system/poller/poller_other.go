//go:build !linux

package poller

import (
	"errors"
	"syscall"
)

// Poller exists on Linux only.
type Poller struct{}

// New returns an error.
func New() (*Poller, error) { return nil, errors.ErrUnsupported }

// Add is never called, because New fails.
func (*Poller) Add(syscall.RawConn, int32) error { return errors.ErrUnsupported }

// Remove is never called.
func (*Poller) Remove(syscall.RawConn) error { return errors.ErrUnsupported }

// Poll is never called.
func (*Poller) Poll(bool) int { return 0 }

// Event is never called.
func (*Poller) Event(int) (int32, bool) { return 0, false }

// Read is never called.
func (*Poller) Read([]Transfer) {}

// Write is never called.
func (*Poller) Write([]Transfer) {}

// Wake is never called.
func (*Poller) Wake() {}

// Yield is never called.
func (*Poller) Yield() {}

// Close is never called.
func (*Poller) Close() error { return nil }
