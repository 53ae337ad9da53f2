package link

import (
	"bytes"
	"encoding/json"
	"sync"
	"time"

	"redoubt/internal/shard"
	"redoubt/internal/system/await"
	"redoubt/raftnode/transport"
)

const (
	// reportInterval is how often sizes and rates are measured, and how often a watcher hears from the node.
	reportInterval = time.Second
	// silenceMax is how long a watched node may be silent before it is considered dead.
	silenceMax = 3 * reportInterval
	// evictingFor is how long after an eviction a shard is treated as a full cache. Any space that frees up in that
	// time, such as from a drained queue, will soon be refilled.
	evictingFor = 10 * time.Minute
)

// update is a record on a watch stream. An empty record is a heartbeat, meaning that nothing has changed.
type update struct {
	Node   uint64 // the sender
	Report shard.Report
	// Endpoints holds the resolved addresses of the sender's peers, in case their DNS names are stale.
	Endpoints map[string]string `json:",omitempty"`
}

// SetCommands implements Cluster.
func (l *Link) SetCommands(count func() uint64) { l.commands.Store(&count) }

// meter turns the counters of a node into rates.
type meter struct {
	at               time.Time
	writes, commands uint64
	evicted          int64
	evictingUntil    time.Time
	report           shard.Report // the latest
}

// describe returns the local shard's report, reusing the statistics from an earlier one.
func (l *Link) describe(record *shard.Record, earlier shard.Report) shard.Report {
	r := l.cfg.Node.Describe()
	r.ID = record.Self
	r.Group = l.cfg.Group
	r.Epoch = record.Map.Epoch
	r.Suspended = record.Suspended
	r.In = record.In
	r.Keys = earlier.Keys
	r.Databases = earlier.Databases
	r.Bytes = earlier.Bytes
	r.MaxMemory = earlier.MaxMemory
	r.Full = earlier.Full
	r.Evicting = earlier.Evicting
	r.Hidden = earlier.Hidden
	r.Writes = earlier.Writes
	r.Commands = earlier.Commands
	return r
}

// report updates the report of the node's own shard, and returns when the next one is due.
func (l *Link) report(v *shard.View, m *meter) (due time.Duration) {
	old := m.report
	r := l.describe(v.Record, old)
	measured := time.Since(m.at) >= reportInterval
	if measured {
		l.measure(&r, m)
	}
	m.report = r
	l.note(v.Self, func(own *shard.Report) { *own = r })
	if measured || isUrgent(&r, &old) {
		l.updates.announce(update{l.cfg.NodeID, r, l.cfg.Network.Endpoints()})
	}
	l.peerOf(v, v.Self).followLeader(&r, l.cfg.NodeID)
	if measured {
		l.closeIdle()
	}
	return reportInterval - time.Since(m.at)
}

func (l *Link) measure(r *shard.Report, m *meter) {
	f := l.cfg.Node.Measure()
	now := time.Now()
	commands := uint64(0)
	if count := l.commands.Load(); count != nil {
		commands = (*count)()
	}
	r.Keys = f.Keys
	r.Databases = f.Databases
	r.Bytes = f.Bytes
	r.MaxMemory = f.MaxMemory
	r.Full = f.Full
	r.Hidden = l.cfg.Node.Hidden()
	if !m.at.IsZero() {
		rate := func(count, before uint64) int64 { // CONFIG RESETSTAT lowers a counter
			return int64(float64(max(count, before)-before)/now.Sub(m.at).Seconds() + 0.5)
		}
		r.Writes = rate(f.Writes, m.writes)
		r.Commands = rate(commands, m.commands)
	}
	if f.Evicted > m.evicted {
		m.evictingUntil = now.Add(evictingFor)
	}
	r.Evicting = now.Before(m.evictingUntil)
	m.evicted = f.Evicted
	m.at = now
	m.writes = f.Writes
	m.commands = commands
}

// broadcaster distributes the latest update to all watchers, encoding it only once.
type broadcaster struct {
	mu      sync.Mutex
	encoded []byte        // nil before the first update
	next    chan struct{} // closed by the next announce
}

func (h *broadcaster) announce(b update) {
	encoded, _ := json.Marshal(b) // cannot fail: an update has only plain fields
	h.mu.Lock()
	defer h.mu.Unlock()
	h.encoded = encoded
	if h.next != nil {
		close(h.next)
		h.next = nil
	}
}

func (h *broadcaster) latest() (encoded []byte, next <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.next == nil {
		h.next = make(chan struct{})
	}
	return h.encoded, h.next
}

// serveWatch sends updates until the stream breaks.
func (l *Link) serveWatch(g *transport.Guest, h *hello) {
	var sent []byte
	for {
		encoded, next := l.updates.latest()
		if _, err := l.check(h); err != nil {
			return
		}
		record := encoded
		if bytes.Equal(encoded, sent) {
			record = nil
		}
		if encoded != nil && (g.SetTimeout(silenceMax) != nil || g.Send(record) != nil) {
			return
		}
		sent = encoded
		if !await.Receive(l.ctx, next) {
			return
		}
	}
}
