package index

import (
	"bytes"
	"cmp"
	"slices"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/text"
)

// A pattern can match thousands of rare words, and a cursor for each would take far more memory than their postings.
// Once there are too many words to use score bounds, short posting lists are copied instead.
const copiedBytesMax, copyBytes = 2 * cursorBytes, 80

// A copiedPosting is an in-memory copy of a posting. count is the number of documents that contain its term.
type copiedPosting struct {
	doc, count uint64
	value      []byte
}

// complete reads the words that match a pattern in one pass. It calls open with those that need a cursor, and returns
// the postings of the others in the order of their documents.
func (s *Search) complete(p text.Pattern, open func(term []byte)) (copied []copiedPosting) {
	var c btree.Cursor
	start := wordStart(p.Start())
	s.index.trees[postingsTree].Seek(&c, slices.MaxFunc([][]byte{start, after([]byte(stemMark))}, bytes.Compare))
	for hasPrefix(&c, start) {
		term, _ := splitEntry(c.Key())
		word := decodeWord(term)
		s.db.AddCost(3 + p.Work(word)/16)
		if p.Match(word) {
			if len(s.postings) >= boundedTermsMax && s.copyPostings(&copied, &c, term) {
				continue
			}
			open(term)
		}
		c.Advance(after(term))
	}
	s.db.AddCost(3 * int64(len(copied)))
	slices.SortFunc(copied, func(a, b copiedPosting) int {
		if a.doc != b.doc {
			return cmp.Compare(a.doc, b.doc)
		}
		return cmp.Or(cmp.Compare(a.count, b.count), bytes.Compare(a.value, b.value))
	})
	return copied
}

// copyPostings takes the postings of a term from a cursor, and reports whether they were few enough to keep.
func (s *Search) copyPostings(dst *[]copiedPosting, c *btree.Cursor, term []byte) bool {
	all, size := *dst, 0
	for ; hasPrefix(c, term); c.Forward() {
		key, value := c.Entry()
		size += copyBytes + len(value)
		if size > copiedBytesMax {
			*dst = all[:len(*dst)]
			return false
		}
		_, doc := splitEntry(key)
		all = append(all, copiedPosting{doc: doc, value: bytes.Clone(value)})
	}
	s.memory.Add(int64(size))
	for i := len(*dst); i < len(all); i++ {
		all[i].count = uint64(len(all) - len(*dst))
	}
	*dst = all
	return true
}

// nextCopied is next for postings without a run.
func (p *postings) nextCopied(from uint64) uint64 {
	for ; len(p.copied) > 0; p.copied = p.copied[1:] {
		if c := &p.copied[0]; c.doc >= from && (p.isExact() || p.occurs(c.doc, c.value)) {
			return c.doc
		}
	}
	return end
}

// copiedAt returns the copied postings of the current document.
func (p *postings) copiedAt() []copiedPosting {
	n := 0
	for n < len(p.copied) && p.copied[n].doc == p.at {
		n++
	}
	return p.copied[:n]
}
