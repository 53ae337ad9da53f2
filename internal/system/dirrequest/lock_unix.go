//go:build unix

package dirrequest

import (
	"errors"
	"os"
	"syscall"
)

func lockExclusively(f *os.File) error {
	return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
}

// isLockedExclusively may hold a shared lock until f is closed.
func isLockedExclusively(f *os.File) bool {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
	return errors.Is(err, syscall.EWOULDBLOCK)
}
