// Package predecessor lets a node restart immediately after its previous process was killed. Until the kernel has torn
// that process down, its ports and its directory lock remain in use.
package predecessor

import (
	"errors"
	"syscall"
	"time"
)

// exitTimeout allows for the teardown of a process that is blocked on disk I/O on a busy machine.
const exitTimeout = 2 * time.Second

// Await calls open, retrying for up to exitTimeout while it fails because a port or lock is in use.
func Await[T any](open func() (T, error)) (T, error) {
	for end := time.Now().Add(exitTimeout); ; time.Sleep(10 * time.Millisecond) {
		opened, err := open()
		if inUse := errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, syscall.EAGAIN); !inUse ||
			time.Now().After(end) {
			return opened, err
		}
	}
}
