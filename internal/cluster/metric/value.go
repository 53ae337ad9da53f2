package metric

import (
	"strconv"
	"time"

	"redoubt/internal/numeric/histogram"
)

// quantity lists the types that a metric can have. A bool is reported as 0 or 1. Durations and times are in seconds for
// Prometheus and in milliseconds for INFO, and the zero time is 0.
type quantity interface {
	bool | int | int64 | uint64 | float64 | time.Duration | time.Time | *Histogram
}

// Value is the value of a time series.
type Value struct {
	Number    float64
	Histogram *Histogram // replaces Number if the metric is a histogram

	text string // for INFO, which reports 64-bit integers exactly
}

func valueOf[Q quantity](q Q) Value {
	switch q := any(q).(type) {
	case bool:
		if q {
			return valueOf(1)
		}
		return valueOf(0)
	case int:
		return valueOf(int64(q))
	case int64:
		return Value{Number: float64(q), text: strconv.FormatInt(q, 10)}
	case uint64:
		return Value{Number: float64(q), text: decimal(q)}
	case float64:
		return Value{Number: q, text: strconv.FormatFloat(q, 'f', -1, 64)}
	case time.Duration:
		return Value{Number: q.Seconds(), text: strconv.FormatInt(q.Milliseconds(), 10)}
	case time.Time:
		return Value{Number: float64(max(q.Unix(), 0)), text: strconv.FormatInt(max(q.UnixMilli(), 0), 10)}
	}
	return Value{Histogram: any(q).(*Histogram)}
}

func decimal(n uint64) string { return strconv.FormatUint(n, 10) }

// Histogram is a Prometheus histogram.
type Histogram struct {
	Count   uint64
	Sum     float64
	Buckets map[float64]uint64 // cumulative counts by upper bound
}

// bucketRange selects the buckets of a histogram to export: those with upper bounds from 1<<first to 1<<last. Values
// are divided by unit, for example by 1e9 to convert nanoseconds to seconds.
type bucketRange struct {
	first, last int
	unit        float64
}

var (
	shortTimes = bucketRange{first: 13, last: 35, unit: 1e9} // 8 µs to 34 s
	longTimes  = bucketRange{first: 20, last: 42, unit: 1e9} // 1 ms to 73 min
	batchSizes = bucketRange{first: 0, last: 14, unit: 1}
)

func (r bucketRange) of(c histogram.Counts) *Histogram {
	h := &Histogram{Count: c.Count, Sum: float64(c.Sum) / r.unit, Buckets: map[float64]uint64{}}
	var total uint64
	for i, n := range c.Buckets[:r.last+1] {
		total += n
		if i >= r.first {
			h.Buckets[float64(uint64(1)<<i)/r.unit] = total
		}
	}
	return h
}

// latencyBounds are the upper bounds of the buckets for command latencies.
var latencyBounds = []time.Duration{
	50 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond,
	50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

func latencies(d *histogram.Distribution) *Histogram {
	h := &Histogram{Count: uint64(d.Count), Sum: d.Sum.Seconds(), Buckets: map[float64]uint64{}}
	for i, n := range d.Cumulative(latencyBounds) {
		h.Buckets[latencyBounds[i].Seconds()] = uint64(n)
	}
	return h
}
