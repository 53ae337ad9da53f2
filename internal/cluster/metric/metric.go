// Package metric declares a node's plain counters and gauges. INFO, the Prometheus endpoint, CONFIG RESETSTAT and
// docs/reference/metrics.md all derive from the declarations in declare.go.
//
// # Adding a metric
//
// First declare it, with its INFO section, INFO field, Prometheus name and help text:
//
//	LongPipelines = counter("Stats", "long_pipelines", "redoubt_long_pipelines_total",
//		"Pipelines that exceeded long-pipeline-threshold.")
//
// Then update it. Each server's [Values] are embedded in its recorder's Stats, and an update is one atomic add:
//
//	c.Config.Recorder.Stats.Add(metric.LongPipelines, 1)
//
// Finally run "make generate". INFO prints the new field at the end of its section. Do not add a field to
// server.Figures or redoubt.Figures: it would become permanent public API.
//
// Two kinds of metric take a different route:
//
//   - A number measured below the server, such as in Raft or the state machine, travels in nodeinfo.Status. Put it in
//     Status.Internal or Status.FSM.Internal, which are not public API, and declare it with fromStatus. Remember that
//     every replica applies a log entry, and may replay it after a restart. To count a client's command only once,
//     count it in the server.
//   - A histogram, or a metric that has labels or is sometimes absent, does not fit a single INFO field. Declare it as
//     a family in package metrics. The same goes for a metric that INFO omits or reports in another unit.
package metric

import (
	"strings"
	"sync/atomic"

	"redoubt/internal/cluster/nodeinfo"
)

// ID identifies a metric. It is an index into All and Values.
type ID uint8

// Max is the number of distinct IDs.
const Max = 1 << 8

// Metric is the declaration of a metric.
type Metric struct {
	ID             ID
	Section, Field string // in INFO
	Name, Help     string // in Prometheus; empty for a metric that only INFO reports
	// FromStatus extracts the value from the node's status. It is nil for a metric that is stored in Values.
	FromStatus func(*nodeinfo.Status) uint64

	resets bool
}

// IsCounter reports whether Prometheus treats the metric as a counter rather than a gauge.
func (m *Metric) IsCounter() bool { return strings.HasSuffix(m.Name, "_total") }

// All lists the declared metrics. It must not be modified.
var All []Metric

func declare(m Metric) ID {
	if len(All) == Max {
		panic("metric: too many metrics for the type ID")
	}
	m.ID = ID(len(All))
	All = append(All, m)
	return m.ID
}

// counter declares a count that CONFIG RESETSTAT clears. Its name must end in _total.
func counter(section, field, name, help string) ID {
	return declare(Metric{Section: section, Field: field, Name: name, Help: help, resets: true})
}

// gauge declares a value that can go up and down.
func gauge(section, field, name, help string) ID {
	return declare(Metric{Section: section, Field: field, Name: name, Help: help})
}

// fromStatus declares a non-negative value that the node reports in its status.
func fromStatus(section, field, name, help string, read func(*nodeinfo.Status) uint64) ID {
	return declare(Metric{Section: section, Field: field, Name: name, Help: help, FromStatus: read})
}

// condition declares a gauge that is 1 while a condition holds for the node's status, and 0 otherwise.
func condition(section, field, name, help string, holds func(*nodeinfo.Status) bool) ID {
	return fromStatus(section, field, name, help, func(s *nodeinfo.Status) uint64 {
		if holds(s) {
			return 1
		}
		return 0
	})
}

// Values holds one server's counters and gauges. The zero value is ready for concurrent use.
type Values [Max]atomic.Int64

// Add adds delta to a metric.
func (v *Values) Add(id ID, delta int64) { v[id].Add(delta) }

// Load returns the value of a metric.
func (v *Values) Load(id ID) int64 { return v[id].Load() }

// ResetCounters clears the metrics that were declared with counter.
func (v *Values) ResetCounters() {
	for _, m := range All {
		if m.resets {
			v[m.ID].Store(0)
		}
	}
}
