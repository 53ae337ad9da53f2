package scheduling

import (
	"os"
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// The timer slack of a thread is the number of nanoseconds by which the kernel may prolong its sleeps.
const (
	monitorSlack = 10_000_000
	workerSlack  = 50_000 // the kernel's default
)

// slowMonitor raises the timer slack of the runtime's monitor thread. An unprivileged thread can set only its own
// slack, and the monitor runs no goroutines. So slowMonitor raises the slack of all threads, and then restores that of
// the threads that run goroutines. It does nothing in a build with cgo, where the runtime does not know all threads.
func slowMonitor() {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return
	}
	if _, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, monitorSlack, 0); errno != 0 {
		return
	}
	restoreSlack() // new threads inherit the slack of their creator, so this thread comes first
	// Each goroutine occupies a thread until all have run. This misses a thread that is in the network poller or in a
	// system call: see restoreSlack.
	var occupied, done sync.WaitGroup
	occupied.Add(len(threads))
	for range threads {
		done.Go(func() {
			restoreSlack() // the first LockOSThread starts the thread that creates other threads
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			restoreSlack()
			occupied.Done()
			occupied.Wait()
		})
	}
	done.Wait()
}

// restoreSlack gives the calling thread the slack of a worker. With the monitor's, a thread that looks for work can
// hold its processor for 10 ms in a sleep of a few microseconds.
//
// It has to be called periodically, because slowMonitor misses threads, and the monitor starts threads that inherit its
// slack. The busier such a thread is, the sooner it runs the caller.
func restoreSlack() {
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, workerSlack, 0, 0, 0) // a failure only makes the program slower
}
