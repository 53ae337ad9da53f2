// Package phase attributes a slow command's latency to what it was waiting for, such as the disk or the leader.
//
// Reading the clock at every step would slow down fast commands, so a command times only its uncommon waits. Shared
// goroutines keep a [History] of their long batches instead, which a slow command consults afterwards.
package phase

import (
	"slices"
	"sync"
	"time"
)

// Phase is what a call waits for. docs/guides/diagnose-slow-commands.md describes each.
type Phase uint8

// The phases.
const (
	Disk Phase = iota
	Applier
	Leader
	Commit
	LockedKey
	Migration
	Memory
	Shard
	Delivery
	Reply
	DiskRead
	Queue
	Paused
)

var names = [...]string{
	"disk", "applier", "leader", "commit", "locked-key", "migration", "memory", "shard", "delivery", "reply",
	"disk-read", "queue", "paused",
}

func (p Phase) String() string { return names[p] }

// Times has the time spent in each phase.
type Times [len(names)]time.Duration

// AddSince adds a wait that ends now. t may be nil.
func (t *Times) AddSince(p Phase, begun time.Time) {
	if t != nil {
		t[p] += time.Since(begun)
	}
}

// AddNanos adds a wait that was measured in nanoseconds. t may be nil.
func (t *Times) AddNanos(p Phase, nanos int64) {
	if t != nil {
		t[p] += time.Duration(nanos)
	}
}

// Longest returns the longest phase of a wait. Time that t does not account for is attributed to rest.
func (t *Times) Longest(total time.Duration, rest Phase) Phase {
	all := *t
	for _, d := range all {
		total -= d
	}
	all[rest] += max(total, 0)
	return Phase(slices.Index(all[:], slices.Max(all[:])))
}

const (
	// A History forgets batches that are shorter than batchMin. Those of batchLong count for a wait of any length.
	batchMin  = 2 * time.Millisecond
	batchLong = 100 * time.Millisecond
	// batchesKept is enough for a wait of several seconds.
	batchesKept = 128
)

// History remembers when one goroutine was held up by a batch of work. It is safe for concurrent use.
type History struct {
	mu      sync.Mutex
	begun   time.Time // of the current batch; zero between batches
	batches [batchesKept]struct{ begun, ended time.Time }
	next    int
}

// Begin notes that a batch begins.
func (h *History) Begin() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.begun = time.Now()
}

// End notes that the batch has ended.
func (h *History) End() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if took := time.Since(h.begun); took >= batchMin {
		h.batches[h.next].begun = h.begun
		h.batches[h.next].ended = h.begun.Add(took)
		h.next = (h.next + 1) % batchesKept
	}
	h.begun = time.Time{}
}

// Stalled returns how much of a wait ending now overlaps with long batches, including the current one. Under load the
// goroutine is always busy, but a command waits for only two batches, so batches much shorter than the wait are
// ignored.
func (h *History) Stalled(wait time.Duration) (total time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	add := func(begun, ended time.Time) {
		if took := ended.Sub(begun); !begun.IsZero() && took >= min(wait/4, batchLong) {
			total += max(0, min(took, wait-now.Sub(ended)))
		}
	}
	add(h.begun, now)
	for _, b := range &h.batches {
		add(b.begun, b.ended)
	}
	return total
}
