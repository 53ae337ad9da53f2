package scheduling

import "math"

const (
	// maxSharedCPUs is the size of the largest machine on which cores are left to other programs. On larger machines,
	// reading the CPU times is slow, and the cores are rarely all busy.
	maxSharedCPUs = 16
	// minChange is the hysteresis, in cores: a smaller difference does not change the number of processors.
	minChange = 0.6
	// growAfter is the number of consecutive samples in which more cores must be idle before the program uses them.
	// They may be idle only until the clients' next burst.
	growAfter = 25
	// A sample counts saturatedWeight times if the program has used all its processors, within saturatedMargin.
	saturatedWeight = 8
	saturatedMargin = 0.1
	// maxDiskWaits bounds the processors that are added for disk waits. The garbage collector runs on a quarter of all
	// processors, so too many of them would slow the clients down.
	maxDiskWaits = 32
	// diskWaitDecay is the factor by which the added processors shrink per sample when fewer goroutines wait.
	diskWaitDecay = 0.9
	// largeSyncsMin is the fraction of time spent in large syncs from which they earn a processor, provided that the
	// machine has idle time for the work that they block.
	largeSyncsMin = 0.15
	// Background work earns a second processor for backgroundSamples if the cores that are available exceed one by
	// backgroundMargin. On a single one it yields to every client, and falls behind while the machine has idle time.
	backgroundSamples, backgroundMargin = 5, 0.15
)

// processors computes GOMAXPROCS from periodic samples.
type processors struct {
	max         int     // the cores of the machine
	free        int     // the cores that other programs leave to this one
	freeSamples int     // the weighted number of consecutive samples in which more cores were available
	available   float64 // the cores that were available in the last sample; 0 if unknown
	largeSyncs  float64 // the fraction of the last sample that was spent in large syncs
	diskWaits   float64 // the average number of goroutines that wait for the disk
	background  int     // the number of samples for which background work keeps a second processor
	ranBefore   bool    // the last sample had background work
}

// sampleCPU records the number of cores that the program has used since the last sample, and the number that it could
// have used: its own plus the idle ones.
func (p *processors) sampleCPU(used, available float64) {
	p.available = available
	target := min(max(int(math.Round(available)), 1), p.max)
	switch {
	case available < float64(p.free)-minChange:
		p.free = target
		p.freeSamples = 0
	case available > float64(p.free)+minChange && target > p.free:
		p.freeSamples++
		if used > float64(p.free)-saturatedMargin {
			p.freeSamples += saturatedWeight - 1
		}
		if p.freeSamples >= growAfter {
			p.free = target
			p.freeSamples = 0
		}
	default:
		p.freeSamples = 0
	}
}

// sampleDiskWaits records how many goroutines have waited for the disk on average since the last sample.
func (p *processors) sampleDiskWaits(waiting float64) {
	p.diskWaits = min(max(waiting, p.diskWaits*diskWaitDecay), maxDiskWaits)
}

// sampleBackground records whether a flush, a compaction or similar work has run since the last sample.
func (p *processors) sampleBackground(ran bool) {
	p.background = max(p.background-1, 0)
	lasts := p.ranBefore || p.background > 0 // a short flush is over before a processor could help it
	if ran && lasts && p.available > 1+backgroundMargin {
		p.background = backgroundSamples
	}
	p.ranBefore = ran
}

// count returns the value for GOMAXPROCS.
func (p *processors) count() int {
	n := p.free + int(math.Round(p.diskWaits))
	if n == p.free && p.largeSyncs >= largeSyncsMin && p.available > float64(p.free)-saturatedMargin {
		n++
	}
	if p.background > 0 {
		return max(n, 2)
	}
	return n
}
