package metrics

import (
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"redoubt"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/numeric/histogram"
	"redoubt/server"
)

// sample is everything that a node reports for one scrape.
type sample struct {
	node   redoubt.Figures
	server server.Figures
	stats  server.Statistics
	expiry map[string]time.Time // of certificates, by file
}

// kind is a Prometheus metric type.
type kind string

const (
	gauge   kind = "gauge"
	counter kind = "counter"
	buckets kind = "histogram"
)

// family is a metric with all its label combinations.
type family struct {
	name, help string
	kind       kind
	labels     []string
	read       func(s *sample, to *out)
}

// allFamilies lists all metrics except the Go runtime and process metrics.
var allFamilies = slices.Concat([]family{waitingFamily, alarmFamily}, nodeFamilies, commandFamilies, clientFamilies,
	declaredFamilies(), keyFamilies, raftFamilies, readFamilies, peerFamilies,
	healingFamilies, snapshotFamilies, archiveFamilies, replicaFamilies, shardFamilies, engineFamilies, workFamilies)

// declaredFamilies exports the declarations in package metric.
func declaredFamilies() (all []family) {
	for _, m := range metric.All {
		k := gauge
		if m.IsCounter() {
			k = counter
		}
		switch {
		case m.Name == "":
		case m.FromStatus != nil:
			all = append(all, single(k, m.Name, m.Help, func(s *sample) uint64 { return m.FromStatus(&s.node.Status) }))
		default:
			all = append(all, single(k, m.Name, m.Help, func(s *sample) int64 { return serverValue(&s.server, m.ID) }))
		}
	}
	return all
}

// serverValue returns a counter or gauge. A public field of Figures takes precedence, because an application may
// implement Server itself. New metrics have no such field.
func serverValue(f *server.Figures, id metric.ID) int64 {
	switch id {
	case metric.Connections:
		return f.Connections
	case metric.RejectedConnections:
		return f.Rejected
	case metric.Commands:
		return f.Commands
	case metric.BytesIn:
		return f.In
	case metric.BytesOut:
		return f.Out
	case metric.RelayedClients:
		return f.Relayed
	case metric.BlockedClients:
		return f.Blocked
	case metric.EvictedClients:
		return f.Stalled
	}
	return f.Internal.Metrics[id]
}

// out receives the metrics of a family.
type out struct {
	desc *prometheus.Desc
	kind kind
	to   chan<- prometheus.Metric
}

// add adds a gauge or counter.
func (o *out) add(v float64, labels ...string) {
	valueType := prometheus.GaugeValue
	if o.kind == counter {
		valueType = prometheus.CounterValue
	}
	o.send(prometheus.NewConstMetric(o.desc, valueType, v, valid(labels)...))
}

// send passes on the result of a constructor. Errors appear in the response to the scrape.
func (o *out) send(m prometheus.Metric, err error) {
	if err != nil {
		m = prometheus.NewInvalidMetric(o.desc, err)
	}
	o.to <- m
}

// bucketRange selects the buckets of a histogram to export: those with upper bounds from 1<<first to 1<<last. Values
// are divided by unit, for example by 1e9 to convert nanoseconds to seconds.
type bucketRange struct {
	first, last int
	unit        float64
}

var (
	shortTimes = bucketRange{13, 35, 1e9} // 8 us to 34 s, from ns
	longTimes  = bucketRange{20, 42, 1e9} // 1 ms to 73 min, from ns
	counts     = bucketRange{0, 14, 1}
)

// histogram adds a histogram.
func (o *out) histogram(c histogram.Counts, in bucketRange, labels ...string) {
	buckets, sum := map[float64]uint64{}, uint64(0)
	for i, n := range c.Buckets[:in.last+1] {
		sum += n
		if i >= in.first {
			buckets[float64(uint64(1)<<i)/in.unit] = sum
		}
	}
	o.send(prometheus.NewConstHistogram(o.desc, c.Count, float64(c.Sum)/in.unit, buckets, valid(labels)...))
}

// callBounds are the bucket limits for durations of commands.
var callBounds = []time.Duration{
	50 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond,
	50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond,
	5 * time.Second,
	10 * time.Second,
}

// distribution adds the durations of a command.
func (o *out) distribution(d *server.Distribution, labels ...string) {
	buckets := make(map[float64]uint64, len(callBounds))
	for i, n := range d.Cumulative(callBounds) {
		buckets[callBounds[i].Seconds()] = uint64(n)
	}
	o.send(prometheus.NewConstHistogram(o.desc, uint64(d.Count), d.Sum.Seconds(), buckets, valid(labels)...))
}

// valid replaces invalid UTF-8, which labels must not contain: custom commands and their errors may have any
// name.
func valid(labels []string) []string {
	for i, l := range labels {
		labels[i] = strings.ToValidUTF8(l, "?")
	}
	return labels
}

// single returns a family without labels.
func single[N int | int64 | uint64 | float64](k kind, name, help string, read func(s *sample) N) family {
	return family{name: name, help: help, kind: k, read: func(s *sample, to *out) { to.add(float64(read(s))) }}
}

// labelled returns a family with labels. The label names are separated by spaces.
func labelled(k kind, name, labels, help string, read func(s *sample, to *out)) family {
	return family{name: name, help: help, kind: k, labels: strings.Fields(labels), read: read}
}

// histogramOf returns a family that consists of one histogram.
func histogramOf(name, help string, in bucketRange, read func(s *sample) histogram.Counts) family {
	return family{name: name, help: help, kind: buckets, read: func(s *sample, to *out) { to.histogram(read(s), in) }}
}

func boolToInt(on bool) int {
	if on {
		return 1
	}
	return 0
}
