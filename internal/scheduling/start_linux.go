package scheduling

import (
	"context"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

const sampleInterval = 200 * time.Millisecond

// Start adapts the scheduler as long as ctx lasts. Call it before a node is opened. Unless restart is false
// it executes the program once more, with the same arguments and environment, and does not return: nothing
// may be open or begun yet. A GOMAXPROCS in the environment stays the number of processors for all that does
// not wait for the disk and is no long work.
func Start(ctx context.Context, restart bool) {
	coarsenMonitor(restart)
	countsDiskWaits.Store(true)
	yieldToSockets()
	go adjustProcessors(ctx)
}

// yieldToSockets gives Yield a bell for as long as the process lives. Without one it works, too.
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

// adjustProcessors sets GOMAXPROCS as long as ctx lasts.
func adjustProcessors(ctx context.Context) {
	current := runtime.GOMAXPROCS(0)
	p := processors{max: current, free: current}
	shares := os.Getenv("GOMAXPROCS") == "" && current > 1 && runtime.NumCPU() <= maxSharedCPUs
	ticker := time.NewTicker(sampleInterval)
	defer ticker.Stop()
	for last := readTimes(shares); ; {
		select {
		case <-ticker.C:
			now := readTimes(shares)
			p.sample(last, now)
			last = now
		case <-longWorkChanged:
		case <-ctx.Done():
			return
		}
		if n := p.count(longWork.Load() > 0); n != current {
			current = n
			runtime.GOMAXPROCS(n)
		}
	}
}

// times are sums since the start, over all goroutines and processors.
type times struct {
	at         time.Time
	diskWait   time.Duration
	largeSyncs time.Duration // a part of diskWait
	hasCPU     bool          // the next two are known
	used       time.Duration // by this program
	idle       time.Duration // by no program
}

// sample takes what has happened between two readings.
func (p *processors) sample(last, now times) {
	average := func(since, until time.Duration) float64 { return float64(until-since) / float64(now.at.Sub(last.at)) }
	if last.hasCPU && now.hasCPU {
		used := average(last.used, now.used)
		p.sampleCPU(used, used+average(last.idle, now.idle))
	}
	p.sampleDiskWaits(average(last.diskWait, now.diskWait))
	p.largeSyncs = average(last.largeSyncs, now.largeSyncs)
}

// readTimes reads the use of the processors only if they are shared: large machines take long to count it.
func readTimes(shares bool) times {
	t := times{at: time.Now(), diskWait: time.Duration(diskWaits.Load()), largeSyncs: time.Duration(largeSyncs.Load())}
	if shares {
		var err error
		t.used, t.idle, err = readCPU()
		t.hasCPU = err == nil
	}
	return t
}

// readCPU fails where /proc shows nothing but processes, as in some sandboxes.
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
