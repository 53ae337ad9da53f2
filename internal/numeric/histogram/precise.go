package histogram

import (
	"math/bits"
	"sync/atomic"
	"time"
)

const (
	// Each power of two is divided into 128 steps, for a precision of 1 %. These are the buckets of an
	// HDR histogram with two digits, as in Redis.
	stepsBits = 7
	steps     = 1 << stepsBits
	// longestBits bounds the range: durations above 2^36 ns, which is 68 s, are counted in the last bucket.
	longestBits  = 36
	bucketsCount = (longestBits - stepsBits + 1) * steps
)

// Precise counts durations with a precision of 1 %, for quantiles. It takes 30 KB. The zero value is empty, and it
// is safe for concurrent use.
type Precise struct {
	used   atomic.Uint32 // a bit for each power of two that has counts
	counts [bucketsCount]atomic.Int64
}

// Note counts n equal durations.
func (h *Precise) Note(d time.Duration, n int64) {
	i := bucketOf(d)
	h.counts[i].Add(n)
	if bit := uint32(1) << (i / steps); h.used.Load()&bit == 0 {
		h.used.Or(bit)
	}
}

func bucketOf(d time.Duration) int {
	return bucket(uint64(min(max(d, 0), 1<<longestBits-1)), stepsBits)
}

// bucketEnd returns the longest duration that is counted in a bucket.
func bucketEnd(i int) time.Duration {
	shift := max(0, i/steps-1)
	return time.Duration((i-shift*steps+1)<<shift - 1)
}

// Distribution is a distribution of call durations.
type Distribution struct {
	Count int64
	// Sum of all durations, to 1 %.
	Sum     time.Duration
	Buckets []Bucket // ordered by time
}

// Bucket is a part of a Distribution: Count calls took at most UpTo, and longer than the UpTo of the bucket before it.
// Empty buckets are omitted.
type Bucket struct {
	UpTo  time.Duration
	Count int64
}

// Read returns the distribution, which is empty for a nil receiver. It may miss durations that are noted
// concurrently.
func (h *Precise) Read() (d Distribution) {
	if h == nil {
		return d
	}
	before := time.Duration(-1) // the end of the bucket before
	for i := range h.counts {
		end := bucketEnd(i)
		if n := h.counts[i].Load(); n > 0 {
			d.Buckets = append(d.Buckets, Bucket{end, n})
			d.Count += n
			d.Sum += time.Duration(n) * ((before + 1 + end) / 2)
		}
		before = end
	}
	return d
}

// Percentiles is equivalent to Read().Quantile(p/100) for each p in wanted, but does not build the distribution. It
// returns nil if the histogram is empty.
func (h *Precise) Percentiles(wanted []float64) []time.Duration {
	if h == nil {
		return nil
	}
	var octaves [bucketsCount / steps]int64
	total := int64(0)
	for used := h.used.Load(); used != 0; used &= used - 1 {
		octave, sum := bits.TrailingZeros32(used), int64(0)
		for i := range steps {
			sum += h.counts[octave*steps+i].Load()
		}
		octaves[octave] = sum
		total += sum
	}
	if total == 0 {
		return nil
	}
	found := make([]time.Duration, len(wanted))
	for i, p := range wanted {
		left, at := min(rankOf(p/100, total), total), 0
		for ; left > octaves[at/steps]; at += steps {
			left -= octaves[at/steps]
		}
		for ; left > 0; at++ { // counts only grow, so this ends within the octave
			left -= h.counts[at].Load()
		}
		found[i] = bucketEnd(at - 1)
	}
	return found
}

// TakeQuantile is Read().Quantile(q), and empties the histogram. Durations that are noted concurrently are not lost.
func (h *Precise) TakeQuantile(q float64) time.Duration {
	d := h.Read()
	for _, b := range d.Buckets {
		h.counts[bucketOf(b.UpTo)].Add(-b.Count)
	}
	return d.Quantile(q)
}

func rankOf(q float64, count int64) int64 { return max(1, int64(q*float64(count)+0.5)) }

// Quantile returns the q-quantile, for q from 0 to 1, with a precision of 1 %. It returns 0 if the distribution is
// empty.
func (d *Distribution) Quantile(q float64) time.Duration {
	left := rankOf(q, d.Count)
	for _, b := range d.Buckets {
		left -= b.Count
		if left <= 0 {
			return b.UpTo
		}
	}
	return 0
}

// Cumulative returns for each bound how many calls took at most that long. Bounds that are not powers of two,
// in nanoseconds, are rounded up by at most 1 %.
func (d *Distribution) Cumulative(bounds []time.Duration) []int64 {
	counts := make([]int64, len(bounds))
	sum, next := int64(0), 0
	for i, bound := range bounds {
		for end := bucketEnd(bucketOf(bound)); next < len(d.Buckets) && d.Buckets[next].UpTo <= end; next++ {
			sum += d.Buckets[next].Count
		}
		counts[i] = sum
	}
	return counts
}

// Octaves returns the cumulative distribution at the powers of two from 1024 ns on, as LATENCY HISTOGRAM shows it. Each
// Count includes the earlier buckets. Bounds at which the count does not grow are omitted.
func Octaves(d *Distribution) (octaves []Bucket) {
	var bounds []time.Duration
	for bits := 10; bits <= longestBits; bits++ {
		bounds = append(bounds, time.Duration(1)<<bits)
	}
	previous := int64(0)
	for i, n := range d.Cumulative(bounds) {
		if n > previous {
			octaves = append(octaves, Bucket{bucketEnd(bucketOf(bounds[i])), n})
		}
		previous = n
	}
	return octaves
}
