package fsm

import (
	"sync"
	"sync/atomic"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/payload"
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

// Most rows are not in the CPU cache, so each call in a pipeline would stall on a cache miss in turn. A preloader
// touches the rows for the next calls up front, so that the misses overlap. It guesses the keys from the command name;
// a wrong guess only wastes time.

const (
	// preloadMin is the minimum number of consecutive keys for which preloading pays off.
	preloadMin = 4
	// preloadBatch is how many rows are fetched in parallel.
	preloadBatch = 64
	// preloadMax limits the keys that are preloaded before a call runs. More would displace each other.
	preloadMax = 1024
)

// A preloader gathers keys, and touches the memory that their lookups will read. It is for the writer, or for a read
// that holds the lock.
type preloader struct {
	isWriter bool

	ids        [preloadBatch]uint64
	count      int                 // of ids
	prints     []cache.Fingerprint // of the same keys, if rows have left the cache
	withValues bool                // one of the calls reads the value of its key
}

// preload preloads the keys for a prefix of calls, and returns the length of that prefix.
func (p *preloader) preload(tx *Txn, calls []Call) (n int) {
	if tooFewKeys(calls) {
		return len(calls)
	}
	for keys := 0; n < len(calls) && keys < preloadBatch; n++ {
		keys += p.add(tx, &calls[n], preloadMax)
	}
	p.flush(tx)
	return n
}

// preloadFirst preloads the first key of each batch. This helps requests that are too short to preload individually.
func (p *preloader) preloadFirst(tx *Txn, batches []Batch, d *payload.Decoder) {
	const shortPayload = 4 << 10 // the first call of a longer one may take long to decode
	if len(batches) < preloadMin {
		return
	}
	for _, b := range batches {
		if b.Local != nil && len(b.Local.Calls) > 0 {
			p.add(tx, &b.Local.Calls[0], 1)
		} else if len(b.Payload) <= shortPayload && d.Reset(b.Payload) == nil {
			c, _, _ := d.Next() // execution reports an error
			p.add(tx, &c, 1)
		}
	}
	p.flush(tx)
}

// add gathers up to limit keys of a call, and returns their number.
func (p *preloader) add(tx *Txn, c *Call, limit int) (keys int) {
	if len(c.Args) < 2 || c.DB < 0 || c.DB >= Databases {
		return 0
	}
	space := tx.ks.DBs[c.DB].Space
	first, step, withValues := likelyKeys(c.Args)
	for i := first; i < len(c.Args) && keys < limit; i += step {
		if p.count == len(p.ids) {
			p.flush(tx)
		}
		p.ids[p.count] = cache.ID(space, layout.KeyHash(c.Args[i]))
		p.count++
		p.withValues = p.withValues || withValues
		if p.isWriter && !tx.store.Cache().Complete() {
			p.prints = append(p.prints, tx.store.Infos().Fingerprint(space, c.Args[i]))
		}
		keys++
	}
	return keys
}

// flush touches the memory of the gathered keys, and forgets them.
func (p *preloader) flush(tx *Txn) {
	if p.count >= preloadMin {
		tx.store.Cache().Preload(p.ids[:p.count], p.isWriter, p.withValues)
	}
	if len(p.prints) > 1 {
		tx.store.Infos().Preload(p.prints)
	}
	p.count = 0
	p.prints = p.prints[:0]
	p.withValues = false
}

// likelyKeys guesses from the first letters of a command's name which arguments are keys, and whether their values are
// read.
func likelyKeys(args [][]byte) (first, step int, withValues bool) {
	var start uint32
	for _, c := range args[0][:min(len(args[0]), 4)] {
		start = start<<8 | uint32(c|0x20)
	}
	switch start {
	case 's'<<16 | 'e'<<8 | 't':
		return 1, len(args), false
	case 'm'<<24 | 's'<<16 | 'e'<<8 | 't':
		return 1, 2, false
	case 'm'<<24 | 'g'<<16 | 'e'<<8 | 't':
		return 1, 1, true
	case 'd'<<16 | 'e'<<8 | 'l', 'u'<<24 | 'n'<<16 | 'l'<<8 | 'i':
		return 1, 1, false
	case 'e'<<24 | 'v'<<16 | 'a'<<8 | 'l', 'f'<<24 | 'c'<<16 | 'a'<<8 | 'l':
		return 3, len(args), true
	}
	return 1, len(args), true
}

// preloadReads is preloader.preload for a read that holds the lock.
func (tx *Txn) preloadReads(calls []Call) int {
	if tooFewKeys(calls) {
		return len(calls)
	}
	var p preloader
	return p.preload(tx, calls)
}

// tooFewKeys recognizes most of the requests that are not worth preloading, without looking at their keys.
func tooFewKeys(calls []Call) bool { return len(calls) == 1 && len(calls[0].Args) <= preloadMin }
