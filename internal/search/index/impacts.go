package index

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"redoubt/internal/datatype/btree"
)

// Scoring every posting of a common term is expensive, so the impacts tree stores score bounds that let top-k queries
// skip whole blocks. The entry "term | number" covers the term's postings after the previous block, up to that
// document. Postings after the last block form the tail.
//
// New documents only extend tails. A write occasionally checks a tail and turns it into a block if it is long enough.
// Updating a document widens its blocks' bounds when necessary but never tightens them. Instead, each update pays for
// part of a continuous pass that recomputes, splits and merges blocks.
const (
	blockPostings = 128
	looksPerBlock = 4   // average number of tail checks while the tail grows by one block
	postingBytes  = 256 // a long posting counts once more for each so many bytes
)

// anyTerm is a pseudo-term that occurs once in every document. It is not a prefix of any encoded word.
const anyTerm = "\x00\x01"

// An impact holds the inputs to a posting's score. frequency is in units of 1/frequencySteps, rounded up.
type impact struct{ length, frequency uint64 }

// Below frequencyMax, one frequency step raises a score by more than its rounding error. At frequencyMax and above, the
// score is treated as unbounded.
const frequencySteps, frequencyMax = 16, 1 << 20

// impacts is the Pareto frontier of a set of postings: it omits any impact that another matches or beats in both
// frequency and length. It is ascending in both.
type impacts []impact

const impactsMax = 16

// add adds an impact, and reports whether that was necessary.
func (all *impacts) add(n impact) bool {
	s, from := *all, 0
	for ; from < len(s) && s[from].length <= n.length; from++ {
		if s[from].frequency >= n.frequency {
			return false
		}
	}
	if from > 0 && s[from-1].length == n.length {
		from--
	}
	to := from
	for to < len(s) && s[to].frequency <= n.frequency {
		to++
	}
	s = slices.Replace(s, from, to, n)
	if len(s) > impactsMax { // high frequencies differ least in their scores
		s[impactsMax-1].frequency = s[impactsMax].frequency
		s = s[:impactsMax]
	}
	*all = s
	return true
}

func (all *impacts) addEncoded(d decoder) {
	for len(d) > 0 {
		all.add(impact{length: d.number(), frequency: d.number()})
	}
}

func (all *impacts) encode() (b []byte) {
	for _, n := range *all {
		b = binary.AppendUvarint(binary.AppendUvarint(b, n.length), n.frequency)
	}
	return b
}

// frequencyOf returns impact.frequency for the value of an entry of postingsOf.
func (x *Index) frequencyOf(term, value []byte) uint64 {
	if string(term) == anyTerm {
		return frequencySteps
	}
	x.db.AddCost(int64(len(value)) / 32)
	sum := 0.0
	for at := (placeReader{rest: value}); at.next(); {
		sum += x.Fields[at.field].Weight
	}
	steps := float64(sum * frequencySteps)
	if steps != math.Floor(steps) {
		steps += 2
	}
	return uint64(min(steps, frequencyMax))
}

// postingsOf returns the tree with the postings of an encoded term, and their prefix.
func (x *Index) postingsOf(term []byte) (*btree.Tree, []byte) {
	if string(term) == anyTerm {
		return x.documents(), nil
	}
	return &x.trees[postingsTree], term
}

// runFrom returns a value's run, positioned at or after doc.
func runFrom(t *btree.Tree, value []byte, doc uint64) *run {
	r := &run{key: entryKey(value, doc)}
	t.Seek(&r.cursor, r.key)
	return r
}

func (x *Index) blockSize() uint64 { return uint64(max(x.db.Scaled(blockPostings), looksPerBlock)) }

// updateImpacts maintains score bounds after a text update that changed the given number of postings.
func (x *Index) updateImpacts(u *revision, changes int) {
	const costMin, costPerChange = 2000, 16                                // what does not fit is left to later writes
	if blocks := &x.added[impactsTree]; x.trees[postingsTree].Count == 0 { // no change may come to finish the round
		const leftMax = 10_000
		blocks.RemoveRange(blocks.Count-min(blocks.Count, leftMax), blocks.Count, nil)
	}
	var postings []posting
	if u.text != nil {
		at, _ := u.text.find([]byte(anyTerm))
		postings = slices.Insert(u.text.postings, at, posting{term: []byte(anyTerm)})
	}
	if u.known && x.added[impactsTree].Count > 0 {
		x.owed += uint64(changes + 1)
		x.widen(u, postings)
		if u.text != nil && u.text.continues && u.after.length < u.before.length {
			settled, _, _ := x.settledTerms(u.doc)
			slices.SortFunc(settled, bytes.Compare)
			unchanged := make([]posting, len(settled))
			for i, term := range settled {
				unchanged[i].term = term
			}
			x.widen(u, unchanged)
		}
	}
	until := x.db.Cost() + costMin + costPerChange*int64(changes)
	size := x.blockSize()
	salt := xxhash.Sum64(appendDoc(nil, u.doc))
	for _, p := range postings {
		if (xxhash.Sum64(p.term)^salt)%(size/looksPerBlock) == 0 && x.db.Cost() < until {
			x.sealTail(p.term)
		}
	}
	for x.owed >= size && x.db.Cost() < until {
		x.owed -= min(x.renewBlock(), x.owed)
	}
}

// widen extends block bounds to cover postings, which must be sorted. A posting with a nil value is looked up in the
// tree.
func (x *Index) widen(u *revision, postings []posting) {
	var c, at btree.Cursor
	var all impacts
	for _, p := range postings {
		if key := entryKey(p.term, u.doc); c.Valid() {
			c.Advance(key)
		} else {
			x.added[impactsTree].Seek(&c, key)
		}
		if !hasPrefix(&c, p.term) {
			continue
		}
		if p.value == nil && string(p.term) != anyTerm && seek(&x.trees[postingsTree], &at, entryKey(p.term, u.doc)) {
			p.value = at.Value()
		}
		all = all[:0]
		all.addEncoded(c.Value())
		if all.add(impact{u.after.length, x.frequencyOf(p.term, p.value)}) {
			c.Set(all.encode())
			c = btree.Cursor{}
		}
	}
}

// blockStart returns the first number after the blocks of a term that precede a cursor.
func blockStart(c btree.Cursor, term []byte) uint64 {
	if !c.Back() || !hasPrefix(&c, term) {
		return 0
	}
	_, last := splitEntry(c.Key())
	return last + 1
}

// sealTail makes a block of the first postings in the tail of a term, if there are enough.
func (x *Index) sealTail(term []byte) {
	var c btree.Cursor
	x.added[impactsTree].Seek(&c, entryKey(term, end))
	tree, prefix := x.postingsOf(term)
	r := &run{key: entryKey(prefix, blockStart(c, term))}
	if (span{r.key, after(prefix)}).seek(tree, &r.cursor) >= x.blockSize() {
		all, last, _ := x.measure(term, r, end-1, x.blockSize())
		x.added[impactsTree].Put(entryKey(term, last), all.encode())
	}
}

// measure computes the impacts of r's postings, stopping after document to or on reaching sizeMax.
func (x *Index) measure(term []byte, r *run, to, sizeMax uint64) (all impacts, last, size uint64) {
	var lengths lengthReader
	for doc := r.current(); doc <= to && size < sizeMax; doc = r.next(doc + 1) {
		value := r.cursor.Value()
		all.add(impact{lengths.of(x, doc), x.frequencyOf(term, value)})
		size += 1 + uint64(len(value))/postingBytes
		last = doc
	}
	return all, last, size
}

// renewBlock recomputes the next block in the renewal pass, and returns the approximate number of postings processed.
func (x *Index) renewBlock() uint64 {
	var c btree.Cursor
	blocks := &x.added[impactsTree]
	if x.renewed >= blocks.Count {
		x.renewed = 0
	}
	blocks.SeekRank(&c, x.renewed)
	if !c.Valid() {
		return x.owed
	}
	term, to := splitEntry(bytes.Clone(c.Key()))
	tree, prefix := x.postingsOf(term)
	r := runFrom(tree, prefix, blockStart(c, term))
	all, last, size := x.measure(term, r, to, 2*x.blockSize())
	switch {
	case size < x.blockSize()/2: // the postings join the next block, or the tail
		c.Remove()
		blocks.SeekRank(&c, x.renewed)
		if hasPrefix(&c, term) {
			all.addEncoded(c.Value())
			c.Set(all.encode())
		}
		return size + 1
	case r.current() <= to:
		blocks.Put(entryKey(term, last), all.encode())
	case !bytes.Equal(all.encode(), c.Value()):
		c.Set(all.encode())
	}
	x.renewed++
	return size
}
