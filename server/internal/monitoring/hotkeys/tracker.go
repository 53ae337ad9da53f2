// Package hotkeys finds the keys that take the most execution time and traffic, for HOTKEYS.
package hotkeys

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/system/cpu"
)

// reportedKeys is well above countMax, because a key that is heavy in the sum may rank low on some nodes.
const reportedKeys = 256

// Tracker holds a node's current or most recent collection. It is safe for concurrent use.
type Tracker struct {
	active atomic.Bool

	mu           sync.Mutex
	report       *Report // nil without a collection
	cpu, net     table
	timer        *time.Timer // ends a collection with a duration
	started      time.Time
	user, system time.Duration // the CPU times of the process at the start
}

// Active reports whether calls are being tracked.
func (t *Tracker) Active() bool { return t.active.Load() }

// Start replaces the collection by a new one.
func (t *Tracker) Start(o Options) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopLocked()
	t.report = &Report{Options: o}
	t.cpu, t.net = table{}, table{}
	t.started = time.Now()
	t.user, t.system = cpu.Times()
	if o.Seconds > 0 {
		t.timer = time.AfterFunc(time.Duration(o.Seconds)*time.Second, func() { t.Stop() })
	}
	t.active.Store(true)
}

// Stop ends the collection, and reports whether it was active.
func (t *Tracker) Stop() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stopLocked()
}

func (t *Tracker) stopLocked() bool {
	if t.timer != nil {
		t.timer.Stop()
	}
	t.updateLocked()
	t.cpu, t.net = nil, nil
	return t.active.Swap(false)
}

// Reset drops the collection.
func (t *Tracker) Reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopLocked()
	t.report = nil
}

// Add divides the cost of a call among its keys.
func (t *Tracker) Add(spec *command.Spec, args [][]byte, busy time.Duration, bytes int64) {
	keys := slices.DeleteFunc(spec.CallKeys(args), func(k command.Key) bool { return k.Flags&command.NotKey != 0 })
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(keys) == 0 || !t.Active() {
		return
	}
	r := t.report
	selected := r.Slots == nil || r.Slots.Has(fsm.Slot(args[keys[0].Index]))
	sampled := r.Sample <= 1 || rand.N(r.Sample) == 0
	add := func(m *Metric, to table, cost int64) {
		m.All += cost
		if !selected {
			return
		}
		m.Selected += cost
		if sampled {
			m.Sampled += cost
			for _, key := range keys {
				to.add(args[key.Index], cost/int64(len(keys)))
			}
		}
	}
	add(&r.CPU, t.cpu, int64(busy))
	add(&r.Net, t.net, bytes)
}

// Report returns the results so far, or nil without a collection.
func (t *Tracker) Report() *Report {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.report == nil {
		return nil
	}
	t.updateLocked()
	t.report.Active = t.Active()
	return new(*t.report)
}

func (t *Tracker) updateLocked() {
	if r := t.report; t.Active() {
		user, system := cpu.Times()
		r.User, r.System = user-t.user, system-t.system
		r.Elapsed = time.Since(t.started)
		r.CPU.Keys, r.Net.Keys = t.cpu.heaviest(reportedKeys), t.net.heaviest(reportedKeys)
	}
}
