// Package maxmemory enforces the memory limits of the data set and of each database. On the leader, an Evictor deletes
// keys. On every node, one Budget per limit throttles or rejects writes while eviction catches up.
package maxmemory

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/system/await"
)

const (
	// While keys are being evicted, the data set may exceed its limit by limit/marginDivisor, within marginMin and
	// marginMax.
	marginDivisor = 16
	marginMin     = 64 << 10
	marginMax     = 32 << 20
	// pollInterval is how often a write that waits for evictions checks again.
	pollInterval = 2 * time.Millisecond
	// creditDivisor throttles writes while the data set is above the margin, for example after CONFIG SET maxmemory. A
	// node admits one byte for every creditDivisor evicted bytes. All nodes do so, and the data set still has to
	// shrink.
	creditDivisor = 8
)

// margin returns how far the data set may exceed its limit before writes wait for eviction. It also bounds one node's
// in-flight write bytes.
func margin(l fsm.Limit) int64 { return min(max(l.MaxMemory/marginDivisor, marginMin), marginMax) }

// Budget is the admission control for writes that add data. The data set size only reflects applied writes, so the
// budget also counts those in flight. The zero value is ready for use.
type Budget struct {
	turn    await.Mutex // held by the write that has waited longest
	waiting atomic.Int32

	mu       sync.Mutex
	inFlight int64
	evicted  int64 // fsm.Memory.Evicted as of the last change of credit
	credit   int64 // bytes that may be written above the margin
}

// Reserve waits until a write of size bytes fits, and reserves them. It returns false if the write must be rejected,
// because nothing is evictable or no memory was freed within the timeout.
func (b *Budget) Reserve(size int64, memory func() fsm.Memory, timeout time.Duration, closing <-chan struct{}) bool {
	b.waiting.Add(1)
	defer b.waiting.Add(-1)
	b.turn.Lock()
	defer b.turn.Unlock()
	smallest := int64(math.MaxInt64)
	evicted := int64(0)
	deadline := time.Time{}
	for {
		m := memory()
		ok, wait := b.add(m, size)
		if ok || !wait {
			return ok
		}
		// Evictions are progress even if incoming slots outweigh them.
		if m.DataBytes < smallest || m.Evicted > evicted {
			smallest = m.DataBytes
			evicted = m.Evicted
			deadline = time.Now().Add(timeout)
		} else if time.Now().After(deadline) {
			return false
		}
		select {
		case <-time.After(pollInterval):
		case <-closing:
			return true // the write then fails because the node is closing
		}
	}
}

// TryReserve is like Reserve, but without waiting. It does not overtake writes that wait.
func (b *Budget) TryReserve(m fsm.Memory, size int64) bool {
	if b.waiting.Load() > 0 {
		return false
	}
	ok, _ := b.add(m, size)
	return ok
}

// add counts a write if it fits. Otherwise wait reports whether evictions may make it fit.
func (b *Budget) add(m fsm.Memory, size int64) (ok, wait bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	limit := m.MaxMemory
	if m.Policy != fsm.NoEviction || m.Evictable {
		limit += margin(m.Limit)
	}
	b.credit = min(b.credit+(m.Evicted-b.evicted)/creditDivisor, margin(m.Limit))
	if m.DataBytes <= limit {
		b.credit = 0
	}
	b.evicted = m.Evicted
	full := m.DataBytes > limit || b.inFlight > 0 && m.DataBytes+b.inFlight > limit
	switch {
	case m.MaxMemory == 0:
	case m.Over() && !m.Evictable:
		return false, false
	case b.inFlight >= margin(m.Limit), full && b.credit <= 0:
		return false, true
	case m.DataBytes > limit:
		b.credit -= size
	}
	b.inFlight += size
	return true, false
}

// Release returns the bytes of a write that is no longer in flight.
func (b *Budget) Release(size int64) {
	if size > 0 {
		b.mu.Lock()
		b.inFlight -= size
		b.mu.Unlock()
	}
}
