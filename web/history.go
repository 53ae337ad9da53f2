package web

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"sort"
	"strconv"
	"sync"
	"time"

	"redoubt/internal/system/await"
	"redoubt/internal/system/cpu"
)

const (
	// sampleInterval is the time over which the server measures its rates, so that the samples cover short bursts.
	sampleInterval = time.Second
	samplesMax     = int(time.Hour / sampleInterval)
)

// sample is an element of /history.json. It holds one data point for each chart on the status page.
type sample struct {
	AtMS        int64  `json:"at_ms"` // Unix time
	CommandRate int64  `json:"commands_per_second"`
	InRate      int64  `json:"in_bytes_per_second"`
	OutRate     int64  `json:"out_bytes_per_second"`
	LagEntries  uint64 `json:"lag_entries"` // the greatest lag of a member that is up
	Data        int64  `json:"data"`
	Connected   int    `json:"connected"`

	// The latencies of calls that completed since the previous sample, and the ages of the oldest that have not.
	P99US          int64 `json:"p99_us"`
	QueuedP99US    int64 `json:"queued_p99_us"`
	OldestUS       int64 `json:"oldest_us"`
	QueuedOldestUS int64 `json:"queued_oldest_us"`

	ErrorRate   int64 `json:"errors_per_second"`
	HitRate     int64 `json:"hits_per_second"`
	MissRate    int64 `json:"misses_per_second"`
	EvictedRate int64 `json:"evicted_per_second"`
	ExpiredRate int64 `json:"expired_per_second"`
	CPUPercent  int64 `json:"cpu_percent"` // of one core
}

// counters holds the totals from which the rates of a sample are computed.
type counters struct {
	at                                     time.Time
	errors, hits, misses, evicted, expired uint64
	cpu                                    time.Duration
}

// setRates computes the rates between two readings. A counter that was reset has the rate 0.
func (s *sample) setRates(before, now counters) {
	seconds := max(now.at.Sub(before.at), time.Millisecond).Seconds()
	rate := func(before, now uint64) int64 { return int64(math.Round(float64(now-min(before, now)) / seconds)) }
	s.ErrorRate = rate(before.errors, now.errors)
	s.HitRate = rate(before.hits, now.hits)
	s.MissRate = rate(before.misses, now.misses)
	s.EvictedRate = rate(before.evicted, now.evicted)
	s.ExpiredRate = rate(before.expired, now.expired)
	s.CPUPercent = int64(100 * (now.cpu - before.cpu).Seconds() / seconds)
}

func newSample(at time.Time, st status) sample {
	out := sample{
		AtMS:        at.UnixMilli(),
		CommandRate: st.Clients.CommandRate,
		InRate:      st.Clients.InRate,
		OutRate:     st.Clients.OutRate,
		Data:        st.Memory.Data,
		Connected:   st.Clients.Connected,
	}
	for _, m := range st.Members {
		if m.State == "up" && m.LagEntries != nil {
			out.LagEntries = max(out.LagEntries, *m.LagEntries)
		}
	}
	return out
}

// history holds the newest samples in the order of their times. It is safe for concurrent use.
type history struct {
	mu      sync.Mutex
	samples []sample
}

func (h *history) add(s sample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.samples) == samplesMax {
		h.samples = h.samples[1:]
	}
	h.samples = append(h.samples, s)
}

// after returns a copy of the samples that are later than a time.
func (h *history) after(atMS int64) []sample {
	h.mu.Lock()
	defer h.mu.Unlock()
	first := sort.Search(len(h.samples), func(i int) bool { return h.samples[i].AtMS > atMS })
	return append([]sample{}, h.samples[first:]...)
}

// record takes samples until ctx ends, so that a page that is opened after an incident shows the incident.
func (s *Server) record(ctx context.Context) {
	start := time.Now()
	var before counters
	for range await.Every(ctx, sampleInterval) {
		if s.node.IsOpen() {
			at := start.Add(time.Since(start)) // keeps the order if the clock is set back
			before = s.takeSample(at, before)
			s.overview.get() // notes events, whether or not anyone is watching
		}
	}
}

// takeSample adds a sample to the history, and returns the counters for the next one.
func (s *Server) takeSample(at time.Time, before counters) counters {
	report := s.report.get()
	out := newSample(at, newStatus(&report))
	ordinary, queued := s.node.TakeLatencies()
	out.P99US = ordinary.Microseconds()
	out.QueuedP99US = queued.Microseconds()
	out.OldestUS = report.Load.Waiting.Microseconds()
	out.QueuedOldestUS = report.Load.Queued.Microseconds()

	store := &report.Status.FSM
	user, system := cpu.Times()
	now := counters{
		at:      at,
		errors:  s.node.ErrorReplies(),
		hits:    store.KeyHits,
		misses:  store.KeyMisses,
		evicted: store.EvictedKeys,
		expired: store.ExpiredKeys,
		cpu:     user + system,
	}
	out.setRates(cmp.Or(before, now), now)
	s.history.add(out)
	return now
}

func (s *Server) historyJSON(w http.ResponseWriter, r *http.Request) {
	after, err := strconv.ParseInt(cmp.Or(r.URL.Query().Get("after"), "0"), 10, 64)
	if err != nil {
		fail(w, http.StatusBadRequest, "ERR after must be a Unix time in milliseconds")
		return
	}
	sendJSON(w, s.history.after(after))
}
