package web

import (
	"cmp"
	"context"
	"net/http"
	"sort"
	"strconv"
	"sync"
	"time"

	"redoubt/internal/system/await"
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
	for range await.Every(ctx, sampleInterval) {
		if s.node.IsOpen() {
			report := s.report.get()
			at := start.Add(time.Since(start)) // keeps the order if the clock is set back
			s.history.add(newSample(at, newStatus(&report)))
		}
	}
}

func (s *Server) historyJSON(w http.ResponseWriter, r *http.Request) {
	after, err := strconv.ParseInt(cmp.Or(r.URL.Query().Get("after"), "0"), 10, 64)
	if err != nil {
		fail(w, http.StatusBadRequest, "ERR after must be a Unix time in milliseconds")
		return
	}
	sendJSON(w, s.history.after(after))
}
