package changeset

import (
	"encoding/binary"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

// A collection's pages are removed by a range deletion, which does not enumerate them. Collection IDs are never reused,
// so pages left in memory are unreachable and do not affect correctness. They still need to be freed: a client that
// keeps replacing a collection, for example with ZUNIONSTORE, would otherwise fill the cache and the write buffer with
// dead pages.

const (
	// releaseGapMax is the number of consecutive misses after which probing for a collection's pages stops.
	releaseGapMax = 4
	// releaseProbesMax bounds the search to a few milliseconds, during which readers wait.
	releaseProbesMax = 1 << 13
)

// deadCollections is the set of the collections that a Set drops.
type deadCollections map[rangeDeletion]bool

func (s *Set) deadCollections() deadCollections {
	if len(s.dropped) == 0 {
		return nil
	}
	dead := deadCollections{}
	for _, d := range s.dropped[:min(len(s.dropped), releaseProbesMax)] {
		dead[d] = true
	}
	return dead
}

// has reports whether c is a page in one of the collections.
func (dead deadCollections) has(c *Change) bool {
	return dead != nil && c.Space&layout.PageBit != 0 &&
		dead[rangeDeletion{c.Space &^ layout.PageBit, binary.BigEndian.Uint64(c.Key)}]
}

// ReleaseDropped frees the pages that earlier sets have published for the collections that s drops. uncache removes a
// page from the cache, and reports whether it was there. Pages are numbered from 1, so they are found by probing. Those
// that the search misses are evicted over time.
func (s *Set) ReleaseDropped(buffer *Set, uncache func(cache.Name) bool) {
	var key []byte
	probes := 0
	for _, d := range s.dropped {
		if d.collection == 0 {
			continue
		}
		for number, last := uint64(1), uint64(0); number <= last+releaseGapMax && probes < releaseProbesMax; number++ {
			probes++
			key = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(key[:0], d.collection), number)
			page := cache.Name{Space: d.space | layout.PageBit, Hash: layout.PageHash(d.collection, number), Key: key}
			if uncache(page) {
				last = number
			}
			if c := buffer.Find(page.Space, page.Hash, key); c != nil {
				buffer.bytes -= int64(len(c.Row.Value))
				*c.Row = datatype.Row{}
				last = number
			}
		}
	}
}
