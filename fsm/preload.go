package fsm

import "runtime"

// Most keys are missing in the processor's caches. If each call of a pipeline reads its own, it waits for memory each
// time. What follows reads those of the next calls first, so that the processor fetches them at the same time. It takes
// the first argument of each command for its key. That is nearly always right, and only time depends on it.

// preloadLeast is how many calls have to follow each other for preloadRows to pay.
const preloadLeast = 4

// preload prepares the lookups of calls that write. There are at most callBatch.
func (tx *Txn) preload(calls []Call) {
	tx.preloadRows(calls)
	if len(calls) > 1 && !tx.m.cache.complete() {
		tx.preloadInfos(calls)
	}
}

// preloadShort is preload for the requests of this node that are too short for their own. There are at most callBatch.
func (tx *Txn) preloadShort(batches []Batch) {
	if len(batches) < preloadLeast {
		return
	}
	var room [callBatch]Call
	calls := room[:0]
	for i := range batches {
		if req := batches[i].Local; req != nil && len(req.Calls) > 0 && len(req.Calls) < preloadLeast {
			calls = append(calls, req.Calls[0])
		}
	}
	tx.preload(calls)
}

// preloadRows reads the cached rows. A detached read has no lock, without which they may change.
func (tx *Txn) preloadRows(calls []Call) {
	if len(calls) < preloadLeast || tx.snapshot != nil {
		return
	}
	var idRoom [callBatch]uint64
	var room [callBatch]*entry
	ids, entries := idRoom[:0], room[:0]
	for i := range calls {
		if space, key, ok := tx.likelyKey(&calls[i]); ok {
			ids = append(ids, cacheID(space, keyHash(key)))
		}
	}
	if tx == tx.m.writer {
		entries = tx.m.cache.peekAll(entries, ids)
	} else {
		for _, id := range ids {
			if e := tx.m.cache.peek(id); e != nil {
				entries = append(entries, e)
			}
		}
	}
	read := byte(0)
	for _, e := range entries {
		read |= byte(e.hash) | byte(len(e.row.Value)) // it takes two cache lines
	}
	for _, e := range entries {
		if v := e.row.Value; len(v) > 0 {
			read |= v[0]
		}
	}
	runtime.KeepAlive(read)
}

// preloadInfos reads what is known of rows that have left the cache.
func (tx *Txn) preloadInfos(calls []Call) {
	var room [callBatch]fingerprint
	prints := room[:0]
	for i := range calls {
		if space, key, ok := tx.likelyKey(&calls[i]); ok {
			prints = append(prints, tx.m.infos.fingerprint(space, key))
		}
	}
	tx.m.infos.preload(prints)
}

func (tx *Txn) likelyKey(c *Call) (space uint32, key []byte, ok bool) {
	if len(c.Args) < 2 || c.DB < 0 || c.DB >= Databases {
		return 0, nil, false
	}
	return tx.ks.dbs[c.DB].space, c.Args[1], true
}
