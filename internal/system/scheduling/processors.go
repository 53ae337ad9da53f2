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
)

// processors adds to GOMAXPROCS for the goroutines that wait for the disk. It is safe for concurrent use.
type processors struct {
	base int       // GOMAXPROCS at the start
	set  func(int) // sets GOMAXPROCS

	reading, peak atomic.Int64 // goroutines between beginRead and endRead, now and at most since the last sample

	mu      sync.Mutex
	waiting float64 // how many goroutines are assumed to wait
	added   int     // the same, rounded
}

func newProcessors() *processors {
	return &processors{base: runtime.GOMAXPROCS(0), set: func(n int) { runtime.GOMAXPROCS(n) }}
}

// beginRead makes sure that there is a processor for a goroutine that is about to wait for the disk. A burst of reads
// is over long before the next sample.
func (p *processors) beginRead() {
	n := p.reading.Add(1)
	if n <= p.peak.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.peak.Store(max(n, p.peak.Load()))
	if n > int64(p.added) {
		p.assume(float64(n + min(n-1, 3))) // in steps, because each change stops the world
	}
}

func (p *processors) endRead() { p.reading.Add(-1) }

// sample records how many other goroutines have waited for the disk on average since the last sample.
func (p *processors) sample(others float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.assume(max(others+float64(p.peak.Swap(0)), p.waiting*diskWaitDecay))
}

func (p *processors) assume(waiting float64) {
	p.waiting = min(waiting, maxDiskWaits)
	if added := int(math.Round(p.waiting)); added != p.added {
		p.added = added
		p.set(p.base + added)
	}
}
