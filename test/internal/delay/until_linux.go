package delay

import (
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// timers holds idle timers of the kernel. The garbage collector closes those that it drops.
var timers = sync.Pool{New: func() any {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil
	}
	timer, _ := os.NewFile(uintptr(fd), "timer").SyscallConn() // fails only without a file
	return timer
}}

// Until sleeps until a time. In an idle process time.Sleep rounds up to milliseconds, and nanosleep keeps other
// goroutines from the caller's processor. A timer that the runtime polls like a socket does neither.
func Until(due time.Time) {
	if timer, ok := timers.Get().(syscall.RawConn); ok {
		_ = timer.Read(func(fd uintptr) (done bool) {
			wait := time.Until(due)
			setting := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(wait))}
			return wait <= 0 || unix.TimerfdSettime(int(fd), 0, &setting, nil) != nil
		})
		timers.Put(timer)
	}
	time.Sleep(time.Until(due)) // returns at once unless the timer has failed
}
