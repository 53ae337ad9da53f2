package scheduling

import "math"

const (
	// maxDiskWaits bounds the processors that are added for disk waits. The garbage collector runs on a quarter of all
	// processors, so too many of them would slow the clients down.
	maxDiskWaits = 32
	// diskWaitDecay is the factor by which the added processors shrink per sample when fewer goroutines wait.
	diskWaitDecay = 0.9
)

// processors computes GOMAXPROCS from periodic samples.
type processors struct {
	base      int     // GOMAXPROCS at the start
	diskWaits float64 // the average number of goroutines that wait for the disk
}

// sampleDiskWaits records how many goroutines have waited for the disk on average since the last sample.
func (p *processors) sampleDiskWaits(waiting float64) {
	p.diskWaits = min(max(waiting, p.diskWaits*diskWaitDecay), maxDiskWaits)
}

// count returns the value for GOMAXPROCS.
func (p *processors) count() int { return p.base + int(math.Round(p.diskWaits)) }
