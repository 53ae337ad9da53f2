package health

import (
	"slices"
	"sync"
	"time"
)

// A Gauge groups its samples into buckets, so that a burst of fast operations cannot hide the seconds spent in a few
// slow ones. Idle time fills no buckets.
const (
	bucketSpan     = 500 * time.Millisecond
	bucketCount    = 16
	bucketOutliers = 6
	bucketExpiry   = time.Minute
)

// Latency summarizes the recent durations of an operation. A member is judged by Sustained, which errs on the low side,
// against the Mean or Peak of its peers.
type Latency struct {
	Known bool
	// Sustained is the mean without the slowest buckets. Missing buckets count as 0.
	Sustained time.Duration
	Mean      time.Duration
	// Peak is the mean of the longest sample in each bucket.
	Peak time.Duration
}

// Gauge measures a Latency. It is safe for concurrent use, and its zero value is empty.
type Gauge struct {
	mu      sync.Mutex
	buckets [bucketCount]bucket // the newest first
}

type bucket struct {
	start, sum, longest time.Duration
	operations          int
}

// Add records that a batch of operations has ended.
func (g *Gauge) Add(now, took time.Duration, operations int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	b := &g.buckets[0]
	if b.operations == 0 || now-b.start >= bucketSpan {
		copy(g.buckets[1:], g.buckets[:])
		*b = bucket{start: now}
	}
	b.sum += took
	b.longest = max(b.longest, took)
	b.operations += operations
}

// Read returns the current summary.
func (g *Gauge) Read(now time.Duration) (l Latency) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var means [bucketCount]time.Duration
	filled := 0
	for _, b := range g.buckets {
		if b.operations == 0 || now-b.start > bucketExpiry {
			break
		}
		means[filled] = b.sum / time.Duration(b.operations)
		l.Mean += means[filled]
		l.Peak += b.longest
		filled++
	}
	if filled == 0 {
		return l
	}
	l.Known = true
	l.Mean /= time.Duration(filled)
	l.Peak /= time.Duration(filled)
	slices.Sort(means[:])
	for _, mean := range means[:bucketCount-bucketOutliers] {
		l.Sustained += mean / (bucketCount - bucketOutliers)
	}
	return l
}
