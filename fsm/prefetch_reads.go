package fsm

import (
	"math"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/store"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// pagesAheadMax limits the pages that a walk reads at a time.
const pagesAheadMax = 2 * store.ParallelReads

// readAhead is the state of a read's prefetching.
type readAhead struct {
	calls []Call       // of the request; nil: it is not prefetched
	queue *lookupQueue // nil until a lookup has waited for the disk
	// The entries that the current call has announced, and those that it has passed in whole leaves.
	announced, passed uint64
}

// prefetchRest is called without the read lock when a lookup has waited for the disk. It loads the rows for the current
// and later calls. If they exceed the budget, the next such lookup continues.
func (tx *Txn) prefetchRest() {
	p, ahead := tx.prefetcher, &tx.ahead
	if p.predict == nil || ahead.calls == nil {
		return
	}
	rest := ahead.calls[tx.request.call:]
	if ahead.queue == nil && len(rest) == 1 && len(rest[0].Args) <= 2 {
		return // the only key is the one that was just read
	}
	if ahead.queue == nil {
		ahead.queue = p.queue(rest)
	}
	p.round(ahead.queue, false)
}

// announce says that the current call is about to walk over so many entries of a collection.
func (tx *Txn) announce(entries int64) {
	tx.ahead.announced = uint64(max(entries, 0))
	tx.ahead.passed = 0
}

// ReadAhead reads the leaves that a walk is expected to need, if it has had to wait for the disk. A walk of unknown
// length is expected to continue for a quarter of its length so far, which bounds the wasted reads.
func (s typeStore) ReadAhead(collection uint64, walk btree.Walk) {
	tx := s.tx
	ahead := &tx.ahead
	ahead.passed += walk.Passed()
	if !tx.rows.TakeCold() {
		return
	}
	expected := max(ahead.announced-min(ahead.passed, ahead.announced), ahead.passed/4)
	tx.rows.ReadAhead(func(yield func(cache.Name) bool) {
		for _, number := range walk.NextLeaves(expected, pagesAheadMax) {
			space, hash, key := s.locate(s.pageID(collection, number))
			if !yield(cache.Name{Space: space, Hash: hash, Key: key}) {
				return
			}
		}
	})
}

// PrefetchPages loads all pages of a row, which may be nil. It is for use by a Prefetcher.
func (tx *Txn) PrefetchPages(row *Row) {
	if !row.InPages() {
		return
	}
	tx.announce(math.MaxInt64)
	trees := datatype.OpenTrees(StoreOf(tx), row.Value)
	for i := range trees.Tree {
		trees.Tree[i].EachPage(func(uint64, btree.Node) {})
	}
}
