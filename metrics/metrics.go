// Package metrics exports a node's metrics to Prometheus. It counts nothing itself: each scrape reads the counters that
// other packages maintain. To add a metric, follow the checklist in internal/cluster/metric.
package metrics

import (
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt"
	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/system/await"
	"redoubt/server"
)

const (
	// scrapesMax is the maximum number of pending scrapes. Scrapes are served one at a time.
	scrapesMax = 4
	// scrapeTimeout ends a scrape if the node does not respond, for example while its state is replaced.
	scrapeTimeout = 9 * time.Second
	// errorInterval is the minimum interval between two log lines for the same scrape error.
	errorInterval = 10 * time.Second
)

// Node is the part of redoubt.Node that provides metrics.
type Node interface {
	Figures() redoubt.Figures
}

// Server is the part of server.Server that provides metrics.
type Server interface {
	Figures() server.Figures
	Statistics() server.Statistics
	CertificateExpiry() map[string]time.Time
}

// Handler returns the HTTP handler for scrapes. It supports Prometheus's text format and OpenMetrics.
func Handler(node Node, srv Server, logger *zap.Logger) http.Handler {
	return handlerOf(logger, newCollector(func() *metric.Sample { return sampleOf(node, srv) }, metric.All...))
}

func sampleOf(node Node, srv Server) *metric.Sample {
	figures := node.Figures()
	return &metric.Sample{
		Status:       figures.Status,
		Node:         &figures,
		Server:       srv.Figures(),
		Statistics:   srv.Statistics(),
		Certificates: srv.CertificateExpiry(),
	}
}

// WaitingHandler serves metrics while a node is waiting to start.
func WaitingHandler(logger *zap.Logger) http.Handler {
	s := &metric.Sample{Waiting: true}
	s.Server.Alarms = &alarm.List{alarm.OfWaiting("")}
	return handlerOf(logger, newCollector(func() *metric.Sample { return s }, metric.Waiting, metric.Alarms))
}

func handlerOf(logger *zap.Logger, own prometheus.Collector) http.Handler {
	if logger == nil {
		logger = zap.NewNop()
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(own, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	// A client that disconnects during a scrape causes one error per metric, so the log is sampled.
	sampled := logger.Named("metrics").WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(core, errorInterval, 1, 0)
	}))
	report, _ := zap.NewStdLogAt(sampled, zap.WarnLevel) // there is no error for a valid level
	return promhttp.HandlerFor(&serialGatherer{of: registry}, promhttp.HandlerOpts{
		ErrorLog:            report,
		ErrorHandling:       promhttp.ContinueOnError,
		MaxRequestsInFlight: scrapesMax,
		Timeout:             scrapeTimeout,
		EnableOpenMetrics:   true,
	})
}

// serialGatherer serves one scrape at a time, so that concurrent scrapes use no more memory and CPU than a
// single one.
type serialGatherer struct {
	mu await.Mutex
	of prometheus.Gatherer
}

// Gather implements prometheus.Gatherer.
func (g *serialGatherer) Gather() ([]*dto.MetricFamily, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.of.Gather()
}

// collector exports declared metrics.
type collector struct {
	sample func() *metric.Sample
	descs  map[*metric.Metric]*prometheus.Desc
}

func newCollector(sample func() *metric.Sample, metrics ...*metric.Metric) *collector {
	c := &collector{sample: sample, descs: map[*metric.Metric]*prometheus.Desc{}}
	for _, m := range metrics {
		c.descs[m] = prometheus.NewDesc(m.Name, m.Help, m.Labels, nil)
	}
	return c
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(to chan<- prometheus.Metric) {
	s := c.sample()
	for m, desc := range c.descs {
		m.Read(s, func(v metric.Value, labels ...string) {
			series, err := newSeries(desc, m.Kind, v, labels)
			if err != nil {
				series = prometheus.NewInvalidMetric(desc, err)
			}
			to <- series
		})
	}
}

func newSeries(desc *prometheus.Desc, kind metric.Kind, v metric.Value, labels []string) (prometheus.Metric, error) {
	for i, label := range labels {
		labels[i] = strings.ToValidUTF8(label, "?") // a custom command may have any name
	}
	switch kind {
	case metric.KindHistogram:
		return prometheus.NewConstHistogram(desc, v.Histogram.Count, v.Histogram.Sum, v.Histogram.Buckets, labels...)
	case metric.KindCounter:
		return prometheus.NewConstMetric(desc, prometheus.CounterValue, v.Number, labels...)
	}
	return prometheus.NewConstMetric(desc, prometheus.GaugeValue, v.Number, labels...)
}
