package fsm

import (
	"iter"
	"sync"
	"sync/atomic"

	"redoubt/fsm/internal/store"
	"redoubt/internal/cluster/phase"
)

// Calls execute serially, so a request would wait for each of its cold rows in turn, and one that waits in the applier
// delays all other clients. Prefetching loads the rows that can be predicted into the cache, in parallel. It never
// affects results, and costs next to nothing while the disk is not involved:
//
//   - A read prefetches for its remaining calls when one of its lookups has waited for the disk (Txn.prefetchRest).
//   - A walk through a collection then reads the next pages together (typeStore.ReadAhead).
//   - A write is prefetched by its own node before it is proposed (Load), and so is an expiry sweep.
//     Unless recent writes have needed the disk (coldWrites), only a sample of their keys is checked.
//   - The other nodes prefetch the writes of committed entries beside the applier (batchPrefetch).

const (
	// applierReaders is how many rows are read at the same time for the applier.
	applierReaders = 64
	// At most 1/prefetchCacheShare of the cache is filled, so that the rows are still there when they are needed.
	prefetchCacheShare = 8
)

// Prefetcher returns the lookups that can be predicted from a command's arguments.
type Prefetcher func(args [][]byte) []Prefetch

// Prefetch makes a lookup that does not depend on the results of others.
type Prefetch func(tx *Txn)

// A lookupQueue yields the predicted lookups of some calls, in order. It is safe for concurrent use.
type lookupQueue struct {
	mu      sync.Mutex
	calls   []Call
	predict Prefetcher
	next    int        // the first call that has not been passed to predict
	pending []Prefetch // of the call before it
}

// queueOf returns a queue of lookups that are already known.
func queueOf(db int, lookups []Prefetch) *lookupQueue {
	return &lookupQueue{calls: []Call{{DB: db, Args: [][]byte{nil}}}, next: 1, pending: lookups}
}

// take returns the next lookup and its call, or nil. A panic of the Prefetcher only ends the queue early.
func (q *lookupQueue) take(env *environment) (c *Call, lookup Prefetch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	defer env.recoverAndReport()
	for len(q.pending) == 0 {
		if q.next == len(q.calls) {
			return nil, nil
		}
		q.next++
		q.pending = q.predict(q.calls[q.next-1].Args)
	}
	lookup, q.pending = q.pending[0], q.pending[1:]
	return &q.calls[q.next-1], lookup
}

// all takes the lookups one by one.
func (q *lookupQueue) all(env *environment) iter.Seq2[*Call, Prefetch] {
	return func(yield func(*Call, Prefetch) bool) {
		for c, lookup := q.take(env); lookup != nil && yield(c, lookup); c, lookup = q.take(env) {
		}
	}
}

// taken returns the number of calls whose lookups were all taken. No goroutine may be using the queue.
func (q *lookupQueue) taken() int { return q.next - min(len(q.pending), 1) }

// prefetcher runs lookups in order to fill the cache.
type prefetcher struct {
	env     *environment
	readers *readerPool
	predict Prefetcher // may be nil
	budget  int64      // how many bytes the running rounds may load together
	rounds  atomic.Int64
	writes  coldWrites
}

func (p *prefetcher) queue(calls []Call) *lookupQueue {
	return &lookupQueue{calls: calls, predict: p.predict}
}

// run makes a lookup, and reports whether it has avoided waiting for the engine. Errors are left to the call that needs
// the row.
func (p *prefetcher) run(c *Call, lookup Prefetch, o store.ReadOptions) (stats store.ReadStats, missed bool) {
	o.NoTouch = true
	o.Attached = true
	o.Prefetching = true
	_ = p.readers.with(o, func(tx *Txn) error {
		defer func() {
			stats, missed = tx.rows.Stats, tx.rows.MustRetry()
			if cause := recover(); cause != nil && !tx.willRerun() {
				tx.env.reportPanic(cause)
			}
		}()
		// The call may be on a slot that the published state does not serve.
		if (executor{tx: tx}).begin(c, modeInspect) == nil {
			lookup(tx)
		}
		return nil
	})
	return stats, missed
}

// round runs lookups in parallel until the queue is empty, or their rows have used up this round's share of the budget.
// It returns how long they have waited for the disk in total. Urgent lookups are for the applier.
func (p *prefetcher) round(q *lookupQueue, urgent bool) (waitedNS int64) {
	p.rounds.Add(1)
	defer p.rounds.Add(-1)
	width := store.ParallelReads
	if urgent {
		width = applierReaders
	}
	var loaded, waited atomic.Int64
	var readers sync.WaitGroup
	read := func(c *Call, lookup Prefetch) {
		for lookup != nil {
			stats, _ := p.run(c, lookup, store.ReadOptions{Urgent: urgent})
			waited.Add(stats.DiskWait)
			if loaded.Add(stats.EntryBytes)*p.rounds.Load() > p.budget || p.env.interrupted.Err() != nil {
				return
			}
			c, lookup = q.take(p.env)
		}
	}
	c, first := q.take(p.env)
	for range width - 1 {
		c, lookup := q.take(p.env)
		if lookup == nil {
			break
		}
		readers.Go(func() { read(c, lookup) })
	}
	read(c, first)
	readers.Wait()
	return waited.Load()
}

// now returns Options.Clock, or 0 without one.
func (env *environment) now() int64 {
	if env.clock == nil {
		return 0
	}
	return env.clock()
}

// noteDiskWait reports that a request has waited for the disk on its own goroutine.
func (env *environment) noteDiskWait(req *Request, nanos int64) {
	req.Cold = true
	req.Waits.AddNanos(phase.DiskRead, nanos)
	env.onDiskWait(nanos)
}

// noteBlocked reports a part of the time that Request.run has measured as a disk wait instead of execution time.
func (env *environment) noteBlocked(req *Request, nanos int64) {
	if nanos > 0 {
		env.noteDiskWait(req, nanos)
		req.Ran = max(req.Ran-nanos, 0)
	}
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
