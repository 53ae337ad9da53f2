package scheduling

import "math"

const (
	// maxSharedCPUs is the largest machine on which processors are left to other programs. On larger ones the
	// kernel takes long to count CPU time, and they are rarely all busy.
	maxSharedCPUs = 16
	// minChange is the difference, in processors, that is worth a change of their number.
	minChange = 0.6
	// growAfter is in how many samples in a row more processors have to be free before the program takes
	// them: they may be free only until the next burst of the clients.
	growAfter = 25
	// saturatedWeight is how many samples one counts for in which the program has used all its processors but
	// for saturatedMargin.
	saturatedWeight = 8
	saturatedMargin = 0.1
	// maxDiskWaits bounds the processors for goroutines that wait for the disk. Garbage is collected on a
	// fourth of all processors, so that too many of them would slow the clients down.
	maxDiskWaits = 32
	// diskWaitDecay is what remains of their number in the next sample when fewer goroutines wait.
	diskWaitDecay = 0.9
	// largeSyncsMin is the part of the time from which on large syncs are worth a processor, if the machine has time left for
	// the work that they hold up.
	largeSyncsMin = 0.15
)

// processors decides on how many processors the program runs goroutines.
type processors struct {
	max         int     // those of the machine
	free        int     // of them, those that other programs do not use
	freeSamples int     // samples in a row in which there were more; saturated ones count more
	available   float64 // in the last sample; 0: unknown
	largeSyncs  float64 // the part of the last sample that they have taken
	diskWaits   float64 // goroutines that wait for the disk
}

// sampleCPU takes the number of processors that the program has used since the last sample, and of those that
// it could have used: its own and the idle ones.
func (p *processors) sampleCPU(used, available float64) {
	p.available = available
	target := min(max(int(math.Round(available)), 1), p.max)
	switch {
	case available < float64(p.free)-minChange:
		p.free, p.freeSamples = target, 0
	case available > float64(p.free)+minChange && target > p.free:
		p.freeSamples++
		if used > float64(p.free)-saturatedMargin {
			p.freeSamples += saturatedWeight - 1
		}
		if p.freeSamples >= growAfter {
			p.free, p.freeSamples = target, 0
		}
	default:
		p.freeSamples = 0
	}
}

// sampleDiskWaits takes how many goroutines have waited for the disk on average since the last sample.
func (p *processors) sampleDiskWaits(waiting float64) {
	p.diskWaits = min(max(waiting, p.diskWaits*diskWaitDecay), maxDiskWaits)
}

// count is the number for GOMAXPROCS.
func (p *processors) count(longWork bool) int {
	n := p.free + int(math.Round(p.diskWaits))
	if n == p.free && p.largeSyncs >= largeSyncsMin && p.available > float64(p.free)-saturatedMargin {
		n++
	}
	if longWork {
		n++
	}
	return n
}
