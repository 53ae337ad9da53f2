package scheduling

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"redoubt/test/nodetest"
)

// Threads that have the monitor's slack lose it once they run goroutines.
func TestLeakedSlackIsRestored(t *testing.T) {
	setAll := func(slack uintptr) syscall.Errno {
		_, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, slack, 0)
		return errno
	}
	if errno := setAll(monitorSlack); errno != 0 {
		t.Skipf("cannot set the slack of all threads, as in a build with cgo: %v", errno)
	}
	var adjusting sync.WaitGroup
	adjusting.Go(func() { adjust(t.Context(), newProcessors()) })
	t.Cleanup(func() {
		adjusting.Wait()
		setAll(workerSlack)
	})
	nodetest.Eventually(t, "goroutines run on threads with the slack of a worker", func() bool {
		for range 20 {
			time.Sleep(time.Microsecond) // lets another thread take over
			if slack, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); slack != workerSlack {
				return false
			}
		}
		return true
	})
}
