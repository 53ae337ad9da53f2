// Package latency implements Redis's latency monitor, which samples slow events for the LATENCY commands.
package latency

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/nodeinfo"
)

// samplesMax is the number of samples kept per event, as in Redis. There is at most one per second.
const samplesMax = 160

// Monitor records events that reach a latency threshold. The zero value is disabled.
type Monitor struct {
	threshold atomic.Int64 // milliseconds

	mu     sync.Mutex
	series map[nodeinfo.Event]*Series
}

// Series holds an event's samples.
type Series struct {
	Samples []Sample // the newest is the last
	Longest int64    // milliseconds, since the last reset
}

// Sample is the longest time that an event took in a second.
type Sample struct{ Unix, Millis int64 }

// Threshold returns the duration in milliseconds from which events are sampled. 0 disables sampling.
func (m *Monitor) Threshold() int64 { return m.threshold.Load() }

// SetThreshold changes Threshold.
func (m *Monitor) SetThreshold(millis int64) { m.threshold.Store(millis) }

// Wants reports whether Note would record an event of this duration.
func (m *Monitor) Wants(took time.Duration) bool {
	threshold := m.threshold.Load()
	return threshold > 0 && took.Milliseconds() >= threshold
}

// Note adds a sample of an event if it took long enough.
func (m *Monitor) Note(event nodeinfo.Event, took time.Duration) {
	if !m.Wants(took) {
		return
	}
	now := time.Now().Unix()
	millis := took.Milliseconds()
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.series[event]
	if s == nil {
		if m.series == nil {
			m.series = map[nodeinfo.Event]*Series{}
		}
		s = &Series{}
		m.series[event] = s
	}
	s.add(Sample{now, millis})
}

func (s *Series) add(sample Sample) {
	s.Longest = max(s.Longest, sample.Millis)
	if last := len(s.Samples) - 1; last >= 0 && s.Samples[last].Unix == sample.Unix {
		s.Samples[last].Millis = max(s.Samples[last].Millis, sample.Millis)
		return
	}
	if len(s.Samples) == samplesMax {
		s.Samples = slices.Delete(s.Samples, 0, 1)
	}
	s.Samples = append(s.Samples, sample)
}

// Series returns a copy of the samples of an event. ok is false if there are none.
func (m *Monitor) Series(event nodeinfo.Event) (s Series, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if found := m.series[event]; found != nil {
		return Series{slices.Clone(found.Samples), found.Longest}, true
	}
	return s, false
}

// Events returns the events that have samples, sorted.
func (m *Monitor) Events() []nodeinfo.Event {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.series))
}

// Reset drops the samples of these events, or of all if none are named, and returns how many events had some.
func (m *Monitor) Reset(events [][]byte) (count int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := len(m.series)
	maps.DeleteFunc(m.series, func(name nodeinfo.Event, _ *Series) bool {
		return len(events) == 0 || slices.ContainsFunc(events, func(event []byte) bool {
			return strings.EqualFold(string(event), string(name))
		})
	})
	return int64(before - len(m.series))
}
