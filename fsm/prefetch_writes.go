package fsm

import (
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/store"
)

const (
	// Prefetching costs a few microseconds per call, and pays off once the average disk wait per call reaches
	// slowCallNS nanoseconds.
	slowCallNS = 10_000
	// Writes count as cold if their disk waits pay for prefetching at least coldCallsMin more calls. After the last
	// wait, they do so for at most coldCallsMax.
	coldCallsMin, coldCallsMax = 16, 4096
	// While writes are not cold, one lookup in sampledLookups is still tried, so that a batch job of cold writes does
	// not stall the applier until it is noticed.
	sampledLookups = 16
)

// coldWrites tracks whether prefetching the rows of writes pays off. It is safe for concurrent use.
type coldWrites struct {
	credit atomic.Int64
	waited atomic.Int64      // see TakeWriteWaits
	recent [16]atomic.Uint64 // hashes of keys: see repeats
}

// repeats records a cold write to a key, and reports whether a recent one had the same key.
func (w *coldWrites) repeats(key []byte) bool {
	hash := layout.KeyHash(key)
	return w.recent[hash%uint64(len(w.recent))].Swap(hash) == hash
}

// note records that calls have executed, and that lookups for writes have waited for the disk.
func (w *coldWrites) note(calls, waitedNS int64) {
	if waitedNS > 0 {
		w.waited.Add(waitedNS)
	}
	for {
		old := w.credit.Load()
		credit := min(max(old+waitedNS/slowCallNS-calls, 0), coldCallsMax)
		if credit == old || w.credit.CompareAndSwap(old, credit) {
			return
		}
	}
}

func (w *coldWrites) areCommon() bool { return w.credit.Load() >= coldCallsMin }

// TakeWriteWaits returns how long the lookups for writes have waited for the disk in total since the last call, whether
// in the applier or ahead of it.
func (m *Machine) TakeWriteWaits() (nanos int64) { return m.prefetcher.writes.waited.Swap(0) }

// missSampleCalls are timed in order to decide whether the missPrefetchCalls after them are prefetched.
const missSampleCalls, missPrefetchCalls = 1 << 10, 1 << 14

// missSampler decides whether the applier prefetches for writes of new keys. Few of them wait for the disk, so that
// only pays off if the disk is slow. Prefetching distorts the waits, which are therefore sampled without it.
type missSampler struct {
	calls, waited int64 // of the current sample
	left          int64 // calls to prefetch
}

// note records the calls of a batch, and its store.ReadStats.MissWait.
func (s *missSampler) note(calls, waitedNS int64) {
	if s.prefetches() {
		s.left -= calls
		return
	}
	s.calls += calls
	s.waited += waitedNS
	if s.calls < missSampleCalls {
		return
	}
	isSlow := s.waited >= s.calls*slowCallNS
	*s = missSampler{}
	if isSlow {
		s.left = missPrefetchCalls
	}
}

func (s *missSampler) prefetches() bool { return s.left > 0 }

// batchPrefetch loads the rows for a batch of entries while the applier executes them.
type batchPrefetch struct {
	*prefetcher
	entries []Entry
	calls   *lookupQueue // nil until the first round
	active  atomic.Bool  // a round is running
	running sync.WaitGroup
	misses  missSampler
}

// begin prefetches at once if that pays off. This node has already loaded the cold rows of its own proposals.
func (b *batchPrefetch) begin(entries []Entry) {
	b.entries = entries
	isRemote := func(e Entry) bool {
		return slices.ContainsFunc(e.Batches, func(batch Batch) bool { return batch.Local == nil })
	}
	if b.misses.prefetches() || b.writes.areCommon() && slices.ContainsFunc(entries, isRemote) {
		b.resume()
	}
}

// resume starts the next round unless one is running. It is called whenever the applier has waited for the disk, which
// is when it has used up the rows of the last round.
func (b *batchPrefetch) resume() {
	if b.predict == nil || !b.active.CompareAndSwap(false, true) {
		return
	}
	if b.calls == nil {
		b.calls = b.queue(callsOf(b.entries))
	}
	b.running.Go(func() {
		b.writes.note(0, b.round(b.calls, true))
		b.active.Store(false)
	})
}

func (b *batchPrefetch) end() {
	b.running.Wait()
	b.entries = nil
	b.calls = nil
}

// prefetchNow makes lookups for the applier, which waits for them.
func (tx *Txn) prefetchNow(q *lookupQueue) {
	p := tx.prefetcher
	start := tx.env.now()
	if waited := p.round(q, true); waited > 0 {
		p.writes.note(0, waited)
		tx.rows.Stats.Blocked += tx.env.now() - start
	}
}

// PrefetchIfCold makes the lookups that later calls like the current one will need, if that is a logged write that has
// had to wait for the disk, as has a recent one on the same key. A single call does not justify making the applier wait
// for rows that may never be used. The lookups see the published state, in the database of the call.
func (tx *Txn) PrefetchIfCold(key []byte, predict func() []Prefetch) {
	if tx := tx; tx.mode.isReplicated() && tx.rows.TakeCold() && tx.prefetcher.writes.repeats(key) {
		tx.prefetchNow(queueOf(tx.db, predict()))
	}
}

// callsOf returns the calls of entries, in memory that the applier does not change.
func callsOf(entries []Entry) (calls []Call) {
	for i := range entries {
		for _, b := range entries[i].Batches {
			if b.Local == nil {
				decoded, _ := DecodeCalls(b.Payload) // the same error occurs when the entry is applied
				calls = append(calls, decoded...)
				continue
			}
			for _, c := range b.Local.Calls {
				c.Args = slices.Clone(c.Args)
				calls = append(calls, c)
			}
		}
	}
	return calls
}

// IsCold reports whether Load has anything to do. It does not wait for the disk.
func (m *Machine) IsCold(calls []Call) bool {
	p := m.prefetcher
	if p.predict == nil || m.store.Cache().Complete() {
		return false
	}
	for c, lookup := range p.probes(calls) {
		if _, missed := p.run(c, lookup, store.ReadOptions{NonBlocking: true}); missed {
			return true
		}
	}
	return false
}

// probes iterates over the lookups that decide whether calls are cold: all of them while cold writes are common, and
// otherwise a sample. A call that builds a value is always checked, because it may read hundreds of pages.
func (p *prefetcher) probes(calls []Call) iter.Seq2[*Call, Prefetch] {
	return func(yield func(*Call, Prefetch) bool) {
		common := p.writes.areCommon()
		for i := range calls {
			step := sampledLookups
			if common || calls[i].Makes {
				step = 1
			}
			if (i+1)%step != 0 && len(calls[i].Args) < step {
				continue
			}
			n := 0
			for c, lookup := range p.queue(calls[i : i+1]).all(p.env) {
				if n%step == 0 && !yield(c, lookup) {
					return
				}
				n++
			}
		}
	}
}

// Load loads the rows of calls that req is about to propose, so that the applier does not wait for the disk. It returns
// how many calls are ready, which is fewer than all if their rows would take too much of the cache.
func (m *Machine) Load(req *Request, calls []Call) (ready int) {
	if !m.IsCold(calls) {
		return len(calls)
	}
	p := m.prefetcher
	start := m.env.now()
	var waited int64
	if !p.writes.areCommon() {
		waited = p.untilWait(p.probes(calls))
		if waited == 0 {
			return len(calls)
		}
	}
	q := p.queue(calls)
	waited += p.round(q, false)
	p.writes.note(0, waited)
	if waited == 0 {
		return len(calls)
	}
	m.env.noteDiskWait(req, m.env.now()-start)
	return q.taken()
}

// untilWait makes lookups one by one until one waits for the disk, and returns that wait.
func (p *prefetcher) untilWait(lookups iter.Seq2[*Call, Prefetch]) (waitedNS int64) {
	for c, lookup := range lookups {
		if stats, _ := p.run(c, lookup, store.ReadOptions{}); stats.DiskWait > 0 {
			return stats.DiskWait
		}
	}
	return 0
}

// replacedKeys returns a queue that loads what a write needs in order to delete keys.
func replacedKeys(keys []expiringKey) *lookupQueue {
	lookups := make([]Prefetch, len(keys))
	for i, k := range keys {
		lookups[i] = func(tx *Txn) {
			tx.db = k.db // may be an internal database, which no call can name
			tx.PrefetchReplaced(k.key)
		}
	}
	return queueOf(0, lookups)
}

// LoadExpired loads the rows that the next sweep will delete, of up to limit keys that have expired at now. It stops
// early once it has waited for the disk for waitMax nanoseconds. The sweep should then delete only ready keys.
func (m *Machine) LoadExpired(now int64, limit int, waitMax int64) (ready int, waited int64) {
	if m.store.Cache().Complete() || m.store.Enter() != nil {
		return limit, 0
	}
	defer m.store.Leave()
	due := nextExpired(m.env, m.store, now, limit)
	for keys := range slices.Chunk(due, store.ParallelReads) {
		if waited >= waitMax {
			return ready, waited
		}
		p, q := m.prefetcher, replacedKeys(keys)
		start := m.env.now()
		if waited > 0 || p.untilWait(q.all(m.env)) > 0 {
			p.round(q, false)
			waited += m.env.now() - start
		}
		ready += len(keys)
	}
	return limit, waited
}
