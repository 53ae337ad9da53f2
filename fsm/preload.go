package fsm

import (
	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/payload"
)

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
