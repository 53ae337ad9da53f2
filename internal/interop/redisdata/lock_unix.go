//go:build unix

package redisdata

import (
	"errors"
	"os"
	"syscall"
)

// awaitLock locks a file until it is closed, if the file system has such locks.
func awaitLock(f *os.File) {
	for errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_EX), syscall.EINTR) {
	}
}
