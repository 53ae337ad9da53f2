package scheduling

import (
	"context"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"redoubt/internal/system/await"
)

const sampleInterval = 200 * time.Millisecond

// Start adapts the scheduler until ctx is done. Call it before a node is opened. If the environment sets GOMAXPROCS,
// that number is not lowered for other programs, but processors are still added for disk waits.
func Start(ctx context.Context) {
	slowMonitor()
	countsDiskWaits.Store(true)
	yieldToSockets()
	go adjustProcessors(ctx)
}

// yieldToSockets gives Yield a Bell for the life of the process. If that fails, Yield falls back to runtime.Gosched.
func yieldToSockets() {
	bell, err := NewBell()
	if err != nil {
		return
	}
	var ringing sync.Mutex
	awaitPoller.Store(new(func() {
		ringing.Lock()
		defer ringing.Unlock()
		bell.Ring()
	}))
}

// adjustProcessors sets GOMAXPROCS until ctx is done.
func adjustProcessors(ctx context.Context) {
	current := runtime.GOMAXPROCS(0)
	p := processors{max: current, free: current}
	sharesCores := os.Getenv("GOMAXPROCS") == "" && current > 1 && runtime.NumCPU() <= maxSharedCPUs
	last := readTimes(sharesCores)
	for range await.Every(ctx, sampleInterval) {
		now := readTimes(sharesCores)
		p.sample(last, now)
		p.sampleBackground(yielded.Swap(false))
		last = now
		if n := p.count(); n != current {
			current = n
			runtime.GOMAXPROCS(n)
		}
	}
}

// times holds cumulative durations, summed over all goroutines and cores.
type times struct {
	at         time.Time
	diskWait   time.Duration
	largeSyncs time.Duration // a part of diskWait
	hasCPU     bool          // used and idle are valid
	used       time.Duration // CPU time of this process
	idle       time.Duration // idle time of the machine
}

// sample records the interval between two readings.
func (p *processors) sample(last, now times) {
	average := func(since, until time.Duration) float64 { return float64(until-since) / float64(now.at.Sub(last.at)) }
	if last.hasCPU && now.hasCPU {
		used := average(last.used, now.used)
		p.sampleCPU(used, used+average(last.idle, now.idle))
	}
	p.sampleDiskWaits(average(last.diskWait, now.diskWait))
	p.largeSyncs = average(last.largeSyncs, now.largeSyncs)
}

// readTimes returns the current times. It reads the CPU times only with withCPU, since that is slow on large machines.
func readTimes(withCPU bool) times {
	t := times{at: time.Now(), diskWait: time.Duration(diskWaits.Load()), largeSyncs: time.Duration(largeSyncs.Load())}
	if withCPU {
		var err error
		t.used, t.idle, err = readCPU()
		t.hasCPU = err == nil
	}
	return t
}

// readCPU fails where /proc has no stat file, as in some sandboxes.
func readCPU() (used, idle time.Duration, err error) {
	var usage unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &usage); err != nil {
		return 0, 0, err
	}
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, 0, err
	}
	machine, err := fs.Stat()
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()),
		time.Duration((machine.CPUTotal.Idle + machine.CPUTotal.Iowait) * float64(time.Second)), err
}
