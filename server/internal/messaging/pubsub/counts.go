package pubsub

import (
	"slices"
	"sync"
	"time"

	"redoubt/internal/command/census"
	"redoubt/internal/redis/glob"
)

// patternBytesPerChannel is how many bytes of a pattern count as one channel towards the limit of a table.
const patternBytesPerChannel = 32

// Count is part of census.Source. It counts the subscribers of all nodes.
func (r *Remote) Count(kind census.Kind, name string) (count int) {
	switch kind {
	case census.Subscribers:
		return r.own.Subscribers(Channels, name) + r.Subscribers(Channels, name)
	case census.ShardSubscribers:
		return r.own.Subscribers(ShardChannels, name) + r.Subscribers(ShardChannels, name)
	case census.Patterns:
		distinct := map[string]bool{}
		r.eachPattern(func(pattern string, _ uint32) { distinct[pattern] = true })
		return len(distinct)
	}
	channel := []byte(name)
	r.eachPattern(func(pattern string, subscribers uint32) {
		if glob.Match([]byte(pattern), channel, false) {
			count += int(subscribers)
		}
	})
	return count
}

// eachPattern visits the patterns of each node.
func (r *Remote) eachPattern(visit func(pattern string, subscribers uint32)) {
	r.own.mu.Lock()
	defer r.own.mu.Unlock()
	r.mu.RLock()
	defer r.mu.RUnlock()
	for pattern, subscribers := range r.own.clients[Patterns] {
		visit(pattern, uint32(subscribers.count()))
	}
	r.eachRemotePattern(visit)
}

// Table is part of census.Source.
func (r *Remote) Table(limit int) (census.Table, bool) {
	counts := r.channelCounts(limit)
	if counts == nil {
		return census.Table{}, false
	}
	t := census.Table{Counts: counts, Patterns: map[string]uint32{}}
	size := len(counts)
	r.eachPattern(func(pattern string, subscribers uint32) {
		size += 1 + len(pattern)/patternBytesPerChannel
		if size <= limit {
			t.Patterns[pattern] += subscribers
		}
	})
	return t, size <= limit
}

// channelCounts returns subscriber counts keyed by channel hash, or nil if the nodes' channels exceed limit in total.
func (r *Remote) channelCounts(limit int) map[uint64]uint32 {
	r.own.mu.Lock()
	defer r.own.mu.Unlock()
	r.mu.RLock()
	defer r.mu.RUnlock()
	size := len(r.own.clients[Channels]) + len(r.own.clients[ShardChannels])
	for _, n := range r.nodes {
		size += len(n.clients.channels)
	}
	mirrored := 0
	for t := range r.mirrorTallies {
		mirrored = max(mirrored, len(t.channels))
	}
	size += mirrored
	if size > limit {
		return nil
	}
	counts := make(map[uint64]uint32, size)
	for t := range r.mirrorTallies {
		for hash, subscribers := range t.channels {
			counts[hash] = max(counts[hash], subscribers)
		}
	}
	for _, kind := range []Kind{Channels, ShardChannels} {
		for name, subscribers := range r.own.clients[kind] {
			counts[hashOf(kind, name)] += uint32(subscribers.count())
		}
	}
	for _, n := range r.nodes {
		for hash, subscribers := range n.clients.channels {
			counts[hash] += subscribers
		}
	}
	return counts
}

// Hold is part of census.Source. It delays this node's acknowledgements, so a subscription waits for up to ackTimeout.
func (r *Remote) Hold() (release func()) { return r.holds.begin() }

// awaitHolds waits up to ackTimeout for this node's current holds to end.
func (r *Remote) awaitHolds() {
	ended := make(chan struct{})
	waits := r.holds.delay(func() { close(ended) })
	if waits {
		select {
		case <-ended:
		case <-time.After(ackTimeout):
		}
	}
}

// acknowledge answers a report once the current holds have ended. r.mu must be held.
func (r *Remote) acknowledge(answer *message) {
	delayed := r.holds.delay(func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.send(answer)
	})
	if !delayed {
		r.send(answer)
	}
}

// holds tracks the proposals whose scripts have counted subscribers, and what waits for them.
type holds struct {
	mu      sync.Mutex
	last    uint64
	open    []uint64 // in ascending order
	waiting []heldAction
}

// heldAction is a function deferred until all holds up to last have ended.
type heldAction struct {
	last uint64
	run  func()
}

func (h *holds) begin() (end func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last++
	number := h.last
	h.open = append(h.open, number)
	return func() {
		for _, a := range h.end(number) {
			a.run()
		}
	}
}

// end ends a hold, and returns the actions that are due.
func (h *holds) end(number uint64) (due []heldAction) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i, _ := slices.BinarySearch(h.open, number)
	h.open = slices.Delete(h.open, i, i+1)
	for len(h.waiting) > 0 && (len(h.open) == 0 || h.waiting[0].last < h.open[0]) {
		due = append(due, h.waiting[0])
		h.waiting = h.waiting[1:]
	}
	return due
}

// delay defers run until all current holds have ended. If there are none, it returns false and never calls run.
func (h *holds) delay(run func()) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.open) > 0 {
		h.waiting = append(h.waiting, heldAction{h.last, run})
	}
	return len(h.open) > 0
}
