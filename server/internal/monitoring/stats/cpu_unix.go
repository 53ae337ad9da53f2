//go:build unix

package stats

import (
	"syscall"
	"time"
)

// CPUTimes returns what this process has used of the processors so far.
func CPUTimes() (user, system time.Duration) {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		return 0, 0
	}
	return time.Duration(r.Utime.Nano()), time.Duration(r.Stime.Nano())
}
