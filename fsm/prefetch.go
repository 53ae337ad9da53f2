package fsm

import (
	"sync"
	"sync/atomic"

	"redoubt/fsm/internal/store"
)

// Calls execute serially, so one that waits for the disk delays all the others. When that happens often, a pool of
// goroutines loads the rows for upcoming calls into the cache. Prefetching never affects results.

const (
	// prefetchReaders is how many rows are read at the same time.
	prefetchReaders = 64
	// Prefetching costs a few microseconds per call, and pays off once the average disk wait per call reaches
	// slowCallNS nanoseconds.
	slowCallNS = 10_000
	// sampleCalls is the smallest number of calls over which that average is taken.
	sampleCalls = 16
	// At most 1/prefetchCacheShare of the cache is filled, so that the rows are still there when they are needed.
	prefetchCacheShare = 8
)

// Prefetcher returns the lookups that can be predicted from a command's arguments.
type Prefetcher func(args [][]byte) []Prefetch

// Prefetch makes a lookup that does not depend on the results of others.
type Prefetch func(tx *Txn)

// readAhead decides whether the disk is slow, and runs lookups in parallel.
type readAhead struct {
	lookup func(Prefetch) store.ReadStats // is called by many goroutines
	budget int64                          // how many bytes one round may load

	calls, waited int64 // since the last decision: calls, and the nanoseconds that they have waited for the disk
	slowDisk      bool
}

// isWorthwhile reports whether the last calls had to wait for the disk.
func (r *readAhead) isWorthwhile() bool {
	if r.calls >= sampleCalls {
		r.slowDisk = r.waited >= r.calls*slowCallNS
		r.calls = 0
		r.waited = 0
	}
	return r.slowDisk
}

// start starts lookups, and returns a function that waits until their rows, or the infos of these rows, are cached.
func (r *readAhead) start(prefetches []Prefetch) (wait func()) {
	if len(prefetches) < 2 {
		return func() {}
	}
	var next, loaded, waited atomic.Int64
	var readers sync.WaitGroup
	for range min(len(prefetches), prefetchReaders) {
		readers.Go(func() {
			for i := next.Add(1); i <= int64(len(prefetches)) && loaded.Load() < r.budget; i = next.Add(1) {
				stats := r.lookup(prefetches[i-1])
				loaded.Add(stats.EntryBytes)
				waited.Add(stats.DiskWait)
			}
		})
	}
	return func() {
		readers.Wait()
		r.waited += waited.Load()
	}
}

// prefetchesOf returns the lookups that the calls of entries will make. A panic of the Prefetcher only shortens the
// list.
func (a *applier) prefetchesOf(entries []Entry) (prefetches []Prefetch) {
	defer a.tx.env.recoverAndReport()
	for i := range entries {
		for _, b := range entries[i].Batches {
			var calls []Call
			if b.Local != nil {
				calls = b.Local.Calls
			} else {
				calls, _ = DecodeCalls(b.Payload) // the same error occurs when the entry is applied
			}
			for i := range calls {
				for _, prefetch := range a.prefetcher(calls[i].Args) {
					prefetches = append(prefetches, func(tx *Txn) {
						// The call may be on a slot that the published state does not serve.
						if (executor{tx: tx}).begin(&calls[i], modeInspect) == nil {
							prefetch(tx)
						}
					})
				}
			}
		}
	}
	return prefetches
}

// prefetch makes a lookup only to fill the cache. Errors are left to the call that needs the row.
func (p *readerPool) prefetch(lookup Prefetch, clock func() int64) (stats store.ReadStats) {
	_ = p.with(func(tx *Txn) error {
		defer tx.env.recoverAndReport()
		tx.rows.ReadOptions = store.ReadOptions{NoTouch: true, Prefetching: true, Clock: clock}
		tx.rows.Stats = stats
		lookup(tx)
		stats = tx.rows.Stats
		return nil
	})
	return stats
}

// recoverAndReport is deferred to report a panic and continue.
func (env *environment) recoverAndReport() {
	if cause := recover(); cause != nil {
		env.reportPanic(cause)
	}
}

// PrefetchReplaced loads the row info that a write needs in order to replace key. It is for use by a Prefetcher.
func (tx *Txn) PrefetchReplaced(key []byte) {
	if _, known := tx.store.Infos().Find(tx.space(), key); !known {
		tx.Peek(key)
	}
}
