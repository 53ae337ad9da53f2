// Package metrics exports a node's metrics to Prometheus. It counts nothing itself: each scrape reads the counters that
// other packages maintain.
//
// To add a plain counter or gauge, follow the checklist in internal/cluster/metric, which also adds it to INFO. To add
// a histogram or a labelled metric, append a family to one of the lists in allFamilies and run "make generate". Pass
// any new input in an Internal field of server.Figures or of the node's status, so that it does not become public API.
package metrics

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt"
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
}

// certificateHolder is a Server that knows the certificates in use, as server.Server does.
type certificateHolder interface {
	CertificateExpiry() map[string]time.Time
}

var _ certificateHolder = (*server.Server)(nil)

// Handler returns the HTTP handler for scrapes. It supports Prometheus's text format and OpenMetrics.
func Handler(node Node, srv Server, logger *zap.Logger) http.Handler {
	return handlerOf(logger, newCollector(node, srv))
}

func handlerOf(logger *zap.Logger, own ...prometheus.Collector) http.Handler {
	if logger == nil {
		logger = zap.NewNop()
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(own...)
	registry.MustRegister(collectors.NewGoCollector(),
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

// collector produces the metrics of a node.
type collector struct {
	node  Node
	srv   Server
	descs []*prometheus.Desc // in the order of allFamilies
}

func newCollector(node Node, srv Server) *collector {
	c := &collector{node: node, srv: srv}
	for _, f := range allFamilies {
		c.descs = append(c.descs, prometheus.NewDesc(f.name, f.help, f.labels, nil))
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
	s := sample{node: c.node.Figures(), server: c.srv.Figures(), stats: c.srv.Statistics()}
	if secured, ok := c.srv.(certificateHolder); ok {
		s.expiry = secured.CertificateExpiry()
	}
	for i, f := range allFamilies {
		f.read(&s, &out{desc: c.descs[i], kind: f.kind, to: to})
	}
}
