// Package predecessor lets a node start right after its last process was killed. The kernel takes some 35 ms to end one, and
// until then its ports and the lock of its directory are in use.
package predecessor

import (
	"errors"
	"syscall"
	"time"
)

// patience is how long that may take on a busy machine, with a thread that waits for the disk.
const patience = 2 * time.Second

// Await calls open, and calls it again for a short while as long as it finds a port or a lock in use.
func Await[T any](open func() (T, error)) (T, error) {
	for end := time.Now().Add(patience); ; time.Sleep(10 * time.Millisecond) {
		opened, err := open()
		if inUse := errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, syscall.EAGAIN); !inUse || time.Now().After(end) {
			return opened, err
		}
	}
}
