package scheduling

import (
	"math"
	"runtime"
	"sync"
	"sync/atomic"
)

const (
	// maxDiskWaits bounds the processors that are added for disk waits. The garbage collector runs on a quarter of all
	// processors, so too many of them would slow the clients down.
	maxDiskWaits = 32
	// diskWaitDecay is the factor by which the added processors shrink per sample when fewer goroutines wait.
	diskWaitDecay = 0.9
	// burstMin is the number of concurrent reads from which processors are added at once. Fewer coincide by chance even
	// if the disk is mostly idle, and idle processors make every wakeup more expensive.
	burstMin = 12
)

// processors adds to GOMAXPROCS for the goroutines that wait for the disk. It is safe for concurrent use.
type processors struct {
	base int       // GOMAXPROCS at the start
	set  func(int) // sets GOMAXPROCS

	reading, peak atomic.Int64 // goroutines between beginRead and endRead, now and at most since the last sample

	mu      sync.Mutex
	waiting float64 // the decaying average of the goroutines that wait
	added   int
}

func newProcessors() *processors {
	return &processors{base: runtime.GOMAXPROCS(0), set: func(n int) { runtime.GOMAXPROCS(n) }}
}

// beginRead makes sure that there are processors for a burst of goroutines that are about to wait for the disk. The
// burst is over long before the next sample.
func (p *processors) beginRead() {
	n := p.reading.Add(1)
	if n < burstMin || n <= p.peak.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.peak.Store(max(n, p.peak.Load()))
	if n > int64(p.added) {
		p.add(int(n) + 4) // in steps, because each change stops the world
	}
}

func (p *processors) endRead() { p.reading.Add(-1) }

// sample records how many goroutines have waited for the disk on average since the last sample.
func (p *processors) sample(average float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = min(max(average, p.waiting*diskWaitDecay), maxDiskWaits)
	p.add(max(int(math.Round(p.waiting)), int(p.peak.Swap(0))))
}

// add sets the number of added processors.
func (p *processors) add(count int) {
	count = min(count, maxDiskWaits)
	if count != p.added {
		p.added = count
		p.set(p.base + count)
	}
}
