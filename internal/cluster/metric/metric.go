// Package metric declares all of a node's metrics. The Prometheus endpoint, the matching INFO fields, CONFIG RESETSTAT
// and docs/reference/metrics.md derive from the declarations. Only INFO's lines per command, error and database, which
// have Redis's own formats, are written by hand.
//
// # Adding a metric
//
// Declare it in the file for its subject, and run "make generate". There are two ways to get its value.
//
// To count something in the server, declare a counter or gauge in declare.go, and update it with one atomic add. To see
// every command, do so in execute.Client.Record, which both connection goroutines and event loops call:
//
//	LongPipelines = counter("redoubt_long_pipelines_total", "Pipelines that exceeded long-pipeline-threshold.").
//		info("Stats", "long_pipelines")
//
//	c.Config.Recorder.Stats.Add(metric.LongPipelines, 1)
//
// To report a number that a component already maintains, name its source and read it from there:
//
//	declare(archive, "redoubt_archive_lag_seconds", "Age of the oldest unarchived write, or 0.",
//		func(a *nodeinfo.Archive) time.Duration { return a.Lag }).info("Archive", "archive_lag_ms")
//
// The source determines the labels and when the metric is absent; series declares a metric with labels of its own. The
// Go type determines the unit (see quantity). A name that ends in _total makes a counter. The call to info is optional,
// and adds a field at the end of an INFO section.
//
// If the number is not in a [Sample] yet, add it to fsm.Stats, nodeinfo.Status or [ServerFigures]. Every replica
// applies a log entry, and may replay it after a restart, so count in the server to count a client's command only once.
package metric

import (
	"slices"
	"strings"
)

// Kind is a Prometheus metric type.
type Kind string

// The values of Kind.
const (
	KindGauge     Kind = "gauge"
	KindCounter   Kind = "counter"
	KindHistogram Kind = "histogram"
)

// Metric is the declaration of a metric.
type Metric struct {
	Name, Help string
	Kind       Kind
	Labels     []string
	// Read calls add for each time series, with the values of its labels.
	Read func(s *Sample, add adder[Value])
}

// Field is an INFO field that reports one time series of a metric.
type Field struct {
	Section, Name string
	MetricName    string // in Prometheus

	read     func(s *Sample, add adder[Value])
	labels   []string // select the time series
	ifAbsent string
}

// All lists the metrics that Prometheus gets, and Fields lists those that INFO reports. They must not be modified.
var (
	All    []*Metric
	Fields []*Field
)

// An adder receives an item along with the values of its labels.
type adder[T any] = func(item T, labels ...string)

// A source finds the things in a Sample that several metrics describe, such as the peers or the archive. Each one is a
// time series, so a metric is absent while its source finds none.
type source[T any] struct {
	labels string // names, separated by spaces
	each   func(s *Sample, add adder[T])
}

// single returns a source without labels that always has one item.
func single[T any](find func(*Sample) T) source[T] {
	return source[T]{each: func(s *Sample, add adder[T]) { add(find(s)) }}
}

// optional is like single, but has no item while find returns nil.
func optional[T any](find func(*Sample) *T) source[*T] {
	return single(find).where(func(item *T) bool { return item != nil })
}

// where returns a source with only the items that satisfy keep.
func (from source[T]) where(keep func(T) bool) source[T] {
	return source[T]{labels: from.labels, each: func(s *Sample, add adder[T]) {
		from.each(s, func(item T, labels ...string) {
			if keep(item) {
				add(item, labels...)
			}
		})
	}}
}

// infoOnly is the name of a metric that Prometheus does not get.
const infoOnly = ""

// declare declares a metric that has a value for each item of a source.
func declare[T any, Q quantity](from source[T], name, help string, read func(T) Q) *Metric {
	return series(name, from.labels, help, func(s *Sample, add adder[Q]) {
		from.each(s, func(item T, labels ...string) { add(read(item), labels...) })
	})
}

// series declares a metric that lists its own time series. The label names are separated by spaces.
func series[Q quantity](name, labels, help string, read func(s *Sample, add adder[Q])) *Metric {
	m := &Metric{Name: name, Help: help, Kind: KindGauge, Labels: strings.Fields(labels)}
	m.Read = func(s *Sample, add adder[Value]) {
		read(s, func(q Q, labels ...string) { add(valueOf(q), labels...) })
	}
	if _, ok := any(*new(Q)).(*Histogram); ok {
		m.Kind = KindHistogram
	} else if strings.HasSuffix(name, "_total") {
		m.Kind = KindCounter
	}
	if name != infoOnly {
		All = append(All, m)
	}
	return m
}

// info adds an INFO field. For a metric with labels, it takes the label values of the time series to report.
func (m *Metric) info(section, name string, labels ...string) *Field {
	f := &Field{Section: section, Name: name, MetricName: m.Name, read: m.Read, labels: labels}
	Fields = append(Fields, f)
	return f
}

// orElse sets the text of the field while its metric is absent. By default, INFO omits the field.
func (f *Field) orElse(text string) { f.ifAbsent = text }

// Text returns the field's value, or "" if INFO omits it.
func (f *Field) Text(s *Sample) string {
	text := f.ifAbsent
	f.read(s, func(v Value, labels ...string) {
		if slices.Equal(labels, f.labels) {
			text = v.text
		}
	})
	return text
}
