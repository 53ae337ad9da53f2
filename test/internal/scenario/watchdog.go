package scenario

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"redoubt/internal/system/await"
)

const (
	// feedInterval and runLimit are fake times.
	feedInterval = 100 * time.Millisecond
	runLimit     = time.Hour
	// checkInterval is real time. A simulation whose clock stands still fails after blockedChecks if none of its
	// goroutines can run, and otherwise after busyChecks.
	checkInterval = time.Second
	blockedChecks = 3
	busyChecks    = 240
)

// watchdog ends the test binary with all stacks if the fake clock stands still. That happens if a goroutine spins, or
// waits for a sync.Mutex whose holder waits for the clock. The remedy for the latter is await.Mutex.
type watchdog struct {
	test   string
	stop   context.CancelFunc
	fed    atomic.Bool
	bubble atomic.Pointer[string] // names the simulation in the header of a stack
}

func startWatchdog(test string) *watchdog {
	ctx, cancel := context.WithCancel(context.Background())
	d := &watchdog{test: test, stop: cancel}
	go d.watch(ctx)
	return d
}

var (
	bubbleName   = regexp.MustCompile(`synctest bubble \d+`)
	blockedState = regexp.MustCompile(`^goroutine \d+ \[(sync\.|.*\(durable\))`)
	lockingState = regexp.MustCompile(`^goroutine \d+ \[sync\.(RW)?Mutex`)
)

// feed reports the progress of the caller's clock until stop is called.
func (d *watchdog) feed() (stop func()) {
	d.bubble.Store(new(bubbleName.FindString(string(debug.Stack()))))
	ctx, cancel := context.WithCancel(context.Background())
	begun := time.Now()
	go func() {
		for range await.Every(ctx, feedInterval) {
			d.fed.Store(true)
			if time.Since(begun) > runLimit {
				d.fail(fmt.Sprintf("it has run for %v of fake time", runLimit))
			}
		}
	}()
	return cancel
}

func (d *watchdog) watch(ctx context.Context) {
	var stalled, blocked int
	for range await.Every(ctx, checkInterval) {
		stalled++
		blocked++
		if d.fed.Swap(false) || d.bubble.Load() == nil {
			stalled = 0
		}
		if stalled < blockedChecks || !isDeadlocked(d.stacks()) {
			blocked = 0
		}
		if blocked >= blockedChecks || stalled >= busyChecks {
			d.fail("the fake clock stands still")
		}
	}
}

func isDeadlocked(stacks []string) bool {
	return slices.ContainsFunc(stacks, lockingState.MatchString) &&
		!slices.ContainsFunc(stacks, func(stack string) bool { return !blockedState.MatchString(stack) })
}

func (d *watchdog) fail(reason string) {
	panic(fmt.Sprintf("%s: %s\n\n%s", d.test, reason, strings.Join(d.stacks(), "\n\n")))
}

// stacks returns the stacks of the simulation, beginning with those that wait for a mutex.
func (d *watchdog) stacks() []string {
	dump := make([]byte, 16<<20)
	var locking, others []string
	for stack := range strings.SplitSeq(string(dump[:runtime.Stack(dump, true)]), "\n\n") {
		switch header, _, _ := strings.Cut(stack, "\n"); {
		case bubbleName.FindString(header) != *d.bubble.Load():
		case lockingState.MatchString(header):
			locking = append(locking, stack)
		default:
			others = append(others, stack)
		}
	}
	return append(locking, others...)
}
