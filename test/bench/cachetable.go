package main

import (
	"fmt"
	"slices"
	"strings"

	"redoubt/test/bench/load"
)

// The columns of the cache section.
const (
	cacheCalls     = iota // a second
	cacheHits             // share of the calls
	cacheGet50            // latencies in milliseconds
	cacheGet99            //
	cacheSet50            //
	cacheSet99            //
	cacheLongest          //
	cacheErrors           // number of error replies
	cacheServer           // microseconds of CPU time for a call, of the process that has the clients
	cacheFollowers        // the same of the other nodes
	cacheColumns
)

// cacheMetrics are the results of one measurement, or the medians of several.
type cacheMetrics [cacheColumns]float64

// metricsOf returns all figures but CPU times. The latencies and hits are those of the load, not of further
// clients.
func metricsOf(r, others load.CacheResult) (f cacheMetrics) {
	f[cacheCalls] = float64(r.Calls+others.Calls) / r.Elapsed.Seconds()
	f[cacheHits] = r.HitRate()
	f[cacheGet50], f[cacheGet99] = float64(r.Gets.ValueAtPercentile(50))/1e3, float64(r.Gets.ValueAtPercentile(99))/1e3
	f[cacheSet50], f[cacheSet99] = float64(r.Sets.ValueAtPercentile(50))/1e3, float64(r.Sets.ValueAtPercentile(99))/1e3
	f[cacheLongest] = r.Longest().Seconds() * 1e3
	f[cacheErrors] = float64(r.Errors + others.Errors)
	return f
}

// cacheMedians combines the rounds. Of waits and errors it returns the worst.
func cacheMedians(rounds []cacheMetrics) (f cacheMetrics) {
	for column := range f {
		var values []float64
		for _, round := range rounds {
			values = append(values, round[column])
		}
		f[column] = median(values)
		if column == cacheLongest || column == cacheErrors {
			f[column] = slices.Max(values)
		}
	}
	return f
}

var cacheHead = []string{"calls a second", "hits", "GET p50 / p99", "SET p50 / p99", "longest", "errors", "CPU"}

// cells returns the cells below cacheHead.
func (f cacheMetrics) cells() []string {
	processor := whole(f[cacheServer])
	if f[cacheFollowers] > 0 {
		processor += " + " + whole(f[cacheFollowers])
	}
	return []string{
		whole(f[cacheCalls]), ratio(f[cacheHits]), fixed(f[cacheGet50], 2) + " / " + fixed(f[cacheGet99], 1),
		fixed(f[cacheSet50], 2) + " / " + fixed(f[cacheSet99], 1), whole(f[cacheLongest]),
		whole(f[cacheErrors]), processor,
	}
}

func (f cacheMetrics) String() string {
	var parts []string
	for i, cell := range f.cells() {
		parts = append(parts, cacheHead[i]+" "+cell)
	}
	return strings.Join(parts, ", ")
}

// describe writes what stands above the rows.
func (c *caches) describe(t *table, redis string) {
	t.title = "As a cache, appendfsync " + c.fsync
	t.note = fmt.Sprintf("A call is a GET and, if the key is missing, a SET with EX. Zipf's law chooses among %s "+
		"keys, of which an eighth fits into maxmemory: %s MB, allkeys-lru. Half of the values have 100 to 200 bytes, "+
		"the others up to 100 KB; they live for seconds to hours. Full speed is that of %d connections. The other "+
		"rows have %s calls a second, and what they name begins after a quarter of %v; %s keys expire together. "+
		"Latencies are in milliseconds from when a call was due, CPU is the server's in microseconds a call, "+
		"+ that of the followers. Redis is %s.",
		whole(c.keys), whole(c.limit>>20), cacheConns,
		whole(steadyRate),
		c.during, whole(c.expiring), redis)
	t.head = slices.Concat([]string{"", ""}, cacheHead, []string{"mark"})
}

// moment adds a row for each system that was measured.
func (t *table) moment(m moment, systems []int, rounds [systemCount][]cacheMetrics) {
	redis := cacheMedians(rounds[onRedis])
	for _, system := range systems {
		f := cacheMedians(rounds[system])
		var marks []string
		for _, mark := range m.marks {
			value := f[mark.column]
			if mark.toRedis {
				value /= redis[mark.column]
			}
			if system == onOne || system == onThree && !mark.toRedis {
				what := fmt.Sprintf("cache: %s, %s, %s", m.name, systemNames[system], mark.name)
				marks = append(marks, mark.name+" "+t.check(what, value, mark.mark))
			}
		}
		name := m.name
		if system != systems[0] {
			name = ""
		}
		t.row(slices.Concat([]string{name, systemNames[system]}, f.cells(), []string{strings.Join(marks, ", ")})...)
	}
}
