package index

import (
	"math/bits"
	"slices"
)

// A docSet is a sparse document bitmap that omits zero words. As a clause, it can be queried in any order.
type docSet struct {
	unscored
	places []uint64 // of the words in the whole bitmap, in ascending order
	words  []uint64
}

const docsPerWord = 64

// settle finds all hits, and makes their set the root of the search. The search must have no scorer.
func (s *Search) settle() {
	set := &docSet{}
	size := uint64(0)
	for h := range s.Hits() {
		if n := len(set.places); n == 0 || set.places[n-1] != h.Doc/docsPerWord {
			s.memory.Add(4 * docBytes)
			set.places = append(set.places, h.Doc/docsPerWord)
			set.words = append(set.words, 0)
		}
		set.words[len(set.words)-1] |= 1 << (h.Doc % docsPerWord)
		size++
	}
	s.root = &matcher{clause: set, size: size, exact: true}
	s.settled = set
}

func (d *docSet) has(doc uint64) bool {
	i, found := slices.BinarySearch(d.places, doc/docsPerWord)
	return found && d.words[i]>>(doc%docsPerWord)&1 != 0
}

func (d *docSet) next(from uint64) uint64 {
	i, found := slices.BinarySearch(d.places, from/docsPerWord)
	if found {
		if rest := d.words[i] >> (from % docsPerWord); rest != 0 {
			return from + uint64(bits.TrailingZeros64(rest))
		}
		i++
	}
	if i == len(d.places) {
		return end
	}
	return d.places[i]*docsPerWord + uint64(bits.TrailingZeros64(d.words[i]))
}
