package store

import (
	"iter"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/storage/engine"
)

// ParallelReads is how many disk reads clients may have in flight, unless there are more CPUs. It saturates a cloud
// volume, and a deeper queue would only delay the log's syncs.
const ParallelReads = 16

// A read that takes less than SlowRead nanoseconds was served by the kernel's page cache. A read that takes more than
// longRead has mostly waited for a CPU or in a queue.
const (
	SlowRead = 50_000
	longRead = 1_000_000
)

// Misses count as cold while more than one in slowMissWeight+1 waits for the disk.
const slowMissWeight, missScoreMax = 3, 32

// diskQueue admits and times the engine lookups of all Readers.
type diskQueue struct {
	clock func() int64  // may be nil
	slots chan struct{} // a semaphore for the lookups of clients
	// Prefetches pass this semaphore first, so that a single lookup does not queue behind all keys of large requests.
	prefetches chan struct{}

	lookups, slow, slowNanos atomic.Uint64
	missScore                atomic.Int64 // see noteMiss
}

func newDiskQueue(clock func() int64) *diskQueue {
	depth := max(ParallelReads, runtime.GOMAXPROCS(0))
	return &diskQueue{
		clock:      clock,
		slots:      make(chan struct{}, depth),
		prefetches: make(chan struct{}, depth),
	}
}

func (q *diskQueue) now() int64 {
	if q.clock == nil {
		return 0
	}
	return q.clock()
}

// admit calls read when it is a client's turn.
func (q *diskQueue) admit(prefetch bool, read func()) {
	if prefetch {
		q.prefetches <- struct{}{}
		defer func() { <-q.prefetches }()
	}
	q.slots <- struct{}{}
	defer func() { <-q.slots }()
	read()
}

// measure calls read, and returns how long it took if it had to wait for the disk.
func (q *diskQueue) measure(read func()) (waited int64) {
	start := q.now()
	read()
	q.lookups.Add(1)
	waited = q.now() - start
	if waited < SlowRead {
		return 0
	}
	q.slow.Add(1)
	q.slowNanos.Add(uint64(waited))
	return waited
}

// noteMiss records a lookup that has found no row, and reports whether such lookups are cold. The bloom filters usually
// answer them from memory, and the occasional false positive must not make requests prefetch: missing rows are not
// cached, so each would be looked up twice. The filters of a very large state do not fit into memory, though.
func (q *diskQueue) noteMiss(slow bool) (cold bool) {
	old := q.missScore.Load()
	score := max(old-1, 0)
	if slow {
		score = min(old+slowMissWeight, missScoreMax)
	}
	if score != old {
		q.missScore.Store(score) // a lost update is harmless
	}
	return score >= missScoreMax/2
}

// DiskReads count the engine lookups since the store was opened.
type DiskReads struct {
	Lookups   uint64
	Slow      uint64 // lookups that took at least SlowRead
	SlowNanos uint64 // their total duration
}

// DiskReads returns the current counts.
func (s *Store) DiskReads() DiskReads {
	return DiskReads{
		Lookups:   s.disk.lookups.Load(),
		Slow:      s.disk.slow.Load(),
		SlowNanos: s.disk.slowNanos.Load(),
	}
}

// access calls read, which may have to wait for the disk, without holding the read lock. The writer does not queue,
// because all clients wait for it. Neither does a detached Reader, which also looks up hot rows in the engine.
func (r *Reader) access(read func()) { r.search(read, new(true)) }

// search is access for a read that sets found.
func (r *Reader) search(read func(), found *bool) {
	q := r.disk
	r.Park(func() {
		start := q.now()
		var waited int64
		if r.isAttached() && !r.Urgent {
			q.admit(r.Prefetching, func() { waited = q.measure(read) })
		} else {
			waited = q.measure(read)
		}
		switch cold := *found || q.noteMiss(waited > 0); {
		case waited == 0:
		case !cold:
			r.Stats.MissWait += min(waited, longRead)
		default:
			r.Stats.DiskWait += min(waited, longRead)
			r.foundCold = true
			if r.AfterDiskRead != nil {
				r.AfterDiskRead()
			}
		}
		if blocked := q.now() - start; blocked >= SlowRead { // a fast lookup may still have queued
			r.Stats.Blocked += blocked
		}
	})
}

// TakeCold reports whether a lookup has waited for the disk since the last call.
func (r *Reader) TakeCold() bool {
	cold := r.foundCold
	r.foundCold = false
	return cold
}

// ReadAhead reads the blocks of uncached rows in parallel, so that looking them up need not wait for the disk. Errors
// are left to those lookups.
func (r *Reader) ReadAhead(rows iter.Seq[cache.Name]) {
	var keys [][]byte
	for n := range rows {
		if !r.cache.Has(&n) {
			keys = append(keys, layout.AppendEntryKey(nil, n.Space, n.Hash, n.Key))
		}
	}
	if len(keys) < 2 || r.err != nil {
		return
	}
	r.Park(func() {
		start := r.disk.now()
		var readers sync.WaitGroup
		for _, key := range keys {
			touch := func() { r.disk.measure(func() { r.store.touch(key) }) }
			if r.isWriter || r.Urgent {
				readers.Go(touch)
			} else {
				readers.Go(func() { r.disk.admit(true, touch) })
			}
		}
		readers.Wait()
		r.Stats.Blocked += r.disk.now() - start
	})
}

// touch brings the blocks of an engine key into memory.
func (s *Store) touch(key []byte) {
	if it, err := s.newPointIterator(engine.NewReader(s.db)); err == nil {
		it.SeekPrefixGE(key)
		_ = it.Close()
	}
}

func (s *Store) newPointIterator(of engine.Reader) (*engine.Iterator, error) {
	return of.NewIter(&pebble.IterOptions{UseL6Filters: s.filtersFit()})
}
