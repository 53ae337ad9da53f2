// Package stats maintains the server-wide and per-command statistics behind INFO and Prometheus. Plain counters and
// gauges are declared in package internal/cluster/metric.
package stats

import (
	"context"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/numeric/histogram"
	"redoubt/internal/system/await"
)

// sampleInterval is how often the rates of INFO are measured.
const sampleInterval = time.Second

// errorCodesMax is how many distinct error codes are counted. Scripts can invent codes, so further codes are
// counted together as OTHER.
const errorCodesMax = 128

// errorCodeBytesMax bounds the length of an error code.
const errorCodeBytesMax = 64

// infoSafe replaces the characters that have a meaning in INFO, as Redis does.
var infoSafe = strings.NewReplacer("#", "_", ":", "_", "\r", "_", "\n", "_")

// Server holds the server-wide statistics. It is safe for concurrent use once Reset has been called.
type Server struct {
	metric.Values

	CommandRate, InRate, OutRate atomic.Int64 // per second; the latter two in bytes
	memoryPeak                   atomic.Int64 // the largest size of the data set, in bytes

	storeBaseline atomic.Pointer[fsm.Stats] // counters of the store at the last CONFIG RESETSTAT

	mu     sync.Mutex
	errors map[string]int64 // by code
}

// Reset implements CONFIG RESETSTAT. The counters of the store cannot be reset, so Reset keeps their current values
// as a baseline.
func (s *Server) Reset(store *fsm.Stats) {
	s.storeBaseline.Store(store)
	s.ResetCounters()
	s.mu.Lock()
	s.errors = map[string]int64{}
	s.mu.Unlock()
}

// CountErrors counts n error replies with the given code.
func (s *Server) CountErrors(code string, n int64) {
	code = infoSafe.Replace(code[:min(len(code), errorCodeBytesMax)])
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.errors[code]; !ok && len(s.errors) >= errorCodesMax {
		code = "OTHER"
	}
	s.errors[code] += n
}

// Errors returns the number of error replies by their code.
func (s *Server) Errors() map[string]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.errors)
}

// Sample measures the rates and the peak size of the data set, which used returns, until the context is done.
func (s *Server) Sample(ctx context.Context, used func() int64) {
	last := time.Now()
	commands := s.Load(metric.Commands)
	in := s.Load(metric.BytesIn)
	out := s.Load(metric.BytesOut)
	for range await.Every(ctx, sampleInterval) {
		now := time.Now()
		seconds := max(now.Sub(last).Seconds(), 1e-3)
		last = now
		rate := func(counter metric.ID, result *atomic.Int64, before *int64) {
			count := s.Load(counter)
			result.Store(int64(float64(max(0, count-*before)) / seconds))
			*before = count
		}
		rate(metric.Commands, &s.CommandRate, &commands)
		rate(metric.BytesIn, &s.InRate, &in)
		rate(metric.BytesOut, &s.OutRate, &out)
		s.NotePeak(used())
	}
}

// CountError counts an error reply with the given text.
func (s *Server) CountError(text string) { s.CountErrors(ErrorCode(text), 1) }

// ErrorCode returns the first word of an error reply, by which INFO counts errors.
func ErrorCode(text string) string {
	code, _, ok := strings.Cut(text, " ")
	if !ok {
		return "ERR"
	}
	return code
}

// NotePeak records the current size of the data set, and returns the largest size so far.
func (s *Server) NotePeak(bytes int64) int64 {
	if bytes > s.memoryPeak.Load() {
		s.memoryPeak.Store(bytes)
	}
	return s.memoryPeak.Load()
}

// StoreBaseline returns the counters of the store at the last Reset.
func (s *Server) StoreBaseline() *fsm.Stats { return s.storeBaseline.Load() }

// Command counts the calls of one command. The zero value is ready to use, and it is safe for concurrent use.
type Command struct {
	calls, nanoseconds atomic.Int64
	rejected           atomic.Int64 // refused before they were executed
	failed             atomic.Int64 // answered with an error
	took               atomic.Pointer[histogram.Precise]
}

// Reset sets all counters to zero.
func (c *Command) Reset() {
	c.calls.Store(0)
	c.nanoseconds.Store(0)
	c.rejected.Store(0)
	c.failed.Store(0)
	c.took.Store(nil)
}

// Add counts calls that were executed together. share is the busy time per call, and took is each call's latency. A
// negative latency is not recorded.
func (c *Command) Add(calls, failed int64, share, took time.Duration) {
	c.calls.Add(calls)
	c.nanoseconds.Add(calls * int64(share))
	if failed > 0 {
		c.failed.Add(failed)
	}
	if took < 0 {
		return
	}
	h := c.took.Load()
	for h == nil {
		c.took.CompareAndSwap(nil, new(histogram.Precise))
		h = c.took.Load()
	}
	h.Note(took, calls)
}

// Reject counts a call that was refused before it was executed.
func (c *Command) Reject() { c.rejected.Add(1) }

// Totals is a snapshot of a Command's counters.
type Totals struct {
	Calls, Failed, Rejected int64
	Busy                    time.Duration
}

// Totals returns the counters.
func (c *Command) Totals() Totals {
	return Totals{c.calls.Load(), c.failed.Load(), c.rejected.Load(), time.Duration(c.nanoseconds.Load())}
}

// Percentiles returns the requested latency percentiles, or nil if no latency was recorded.
func (c *Command) Percentiles(wanted []float64) []time.Duration {
	return c.took.Load().Percentiles(wanted)
}

// Latencies returns the distribution of the latencies.
func (c *Command) Latencies() histogram.Distribution { return c.took.Load().Read() }
