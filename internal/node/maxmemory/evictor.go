package maxmemory

import (
	"context"
	"errors"
	"fmt"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

const (
	// batchMax limits the keys that one log entry evicts. The search limits the bytes of their names.
	batchMax = 512
	// An excess below margin/slightDivisor is evicted at most once per evictInterval. Otherwise every client entry
	// would be followed by an eviction entry, doubling the syncs that clients wait for.
	evictInterval, slightDivisor = 10 * time.Millisecond, 8
	// After fruitlessMax batches that free nothing, the next batch skips the key version check. Otherwise a few
	// frequently written spread keys could block eviction forever, since home keys are only evicted after them.
	fruitlessMax = 8
	// checkInterval is how often the size is polled. Polling covers cases without a notification, such as a new leader.
	checkInterval = 100 * time.Millisecond
)

// Evictor evicts keys to keep the data set and the databases within their limits. It is active only on the leader.
type Evictor struct {
	State interface {
		Memory() fsm.Memory
		EvictionCandidates(
			cursor *fsm.EvictionCursor, random uint64, wanted int64, limit int,
		) ([]fsm.EvictionCandidate, error)
	}
	OverLimit <-chan struct{} // signalled when applied entries exceed a limit
	Leading   func() bool
	Log       func(calls ...fsm.Call) (resp.Reply, error)
	Rand      func() uint64
	Fail      func(error) // stops the node
	TimeCycle func(took time.Duration)

	evicted   int64 // Memory.Evicted at the last batch
	fruitless int   // batches since evicted last changed
}

// Run evicts keys until ctx ends.
func (e *Evictor) Run(ctx context.Context) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	var cursor fsm.EvictionCursor
	for noticed := false; ctx.Err() == nil; noticed = e.wait(ctx) {
		if !noticed {
			select {
			case <-ticker.C:
			case <-e.OverLimit:
			case <-ctx.Done():
				return
			}
		}
		start := time.Now()
		e.evict(&cursor)
		e.TimeCycle(time.Since(start))
	}
}

// wait waits for evictInterval, or until the excess is no longer slight. It reports whether it consumed a notification
// that still applies.
func (e *Evictor) wait(ctx context.Context) (noticed bool) {
	end := time.NewTimer(evictInterval)
	defer end.Stop()
	for {
		select {
		case <-e.OverLimit:
			noticed = true
			if _, slight := e.excess(0); slight {
				continue
			}
		case <-end.C:
		case <-ctx.Done():
		}
		return noticed && e.State.Memory().Excess > 0
	}
}

// excess returns how many bytes are left to evict once inFlight bytes are evicted, and whether that is slight enough to
// wait.
func (e *Evictor) excess(inFlight int64) (bytes int64, slight bool) {
	m := e.State.Memory()
	bytes = m.Excess - inFlight
	return bytes, !anyEvictable(m, func(m fsm.Memory) bool {
		return m.Over() && bytes >= margin(m.Limit)/slightDivisor
	})
}

// anyEvictable reports whether the data set or any database has keys to evict, and meets a condition.
func anyEvictable(m fsm.Memory, meets func(fsm.Memory) bool) bool {
	for db := range fsm.Databases {
		if d := m.Database(db); d.Evictable && meets(d) {
			return true
		}
	}
	return m.Evictable && meets(m)
}

// evict evicts keys until nothing is left to evict, or the data set is within its limit, apart from a slight excess
// that has built up meanwhile. It chooses the next batch while the previous one is being logged.
func (e *Evictor) evict(cursor *fsm.EvictionCursor) {
	logged, inFlight := make(chan error, 1), int64(0)
	for more := true; ; {
		var next []fsm.EvictionCandidate
		if wanted, slight := e.excess(inFlight); more || !slight {
			next = e.victims(cursor, wanted, inFlight > 0)
		}
		more = len(next) == batchMax
		if inFlight == 0 && len(next) == 0 || inFlight > 0 && <-logged != nil {
			return
		}
		inFlight = 0
		for i := range next {
			inFlight += next[i].Bytes
		}
		if len(next) > 0 {
			go func() {
				_, err := e.Log(command.EvictCalls(next)...)
				logged <- err
			}()
		}
	}
}

// victims returns up to batchMax keys that hold the wanted bytes. inFlight is set if the previous batch has yet to be
// applied.
func (e *Evictor) victims(cursor *fsm.EvictionCursor, wanted int64, inFlight bool) []fsm.EvictionCandidate {
	m := e.State.Memory()
	if !e.Leading() || wanted <= 0 {
		return nil
	}
	if inFlight && anyEvictable(m, func(m fsm.Memory) bool { return m.Policy == fsm.VolatileTTL }) {
		return nil // the keys of the previous batch are still the first to expire
	}
	candidates, err := e.State.EvictionCandidates(cursor, e.Rand(), wanted, batchMax)
	if err != nil {
		if !errors.Is(err, fsm.ErrClosed) {
			e.Fail(fmt.Errorf("evict: %w", err))
		}
		return nil
	}
	if m.Evicted != e.evicted || e.fruitless > fruitlessMax {
		e.evicted = m.Evicted
		e.fruitless = 0
	}
	e.fruitless += min(len(candidates), 1)
	if e.fruitless > fruitlessMax {
		for i := range candidates {
			candidates[i].Version = 0
		}
	}
	return candidates
}
