package suggesttype

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"unicode/utf8"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/text"
	"redoubt/internal/search/top"
)

// The constants of Redis's scores.
const (
	exactWeight = math.MaxInt32      // of a suggestion that equals the prefix
	typoFactor  = 0.1353352832366127 // e to the power of -2
)

// scannedMax is the match count up to which scanning all matches is cheaper than reading each ranking group's best
// entries.
const scannedMax = 256

// Completion is a suggestion with its score for a prefix.
type Completion struct {
	Suggestion
	Score float32
}

type candidate struct {
	rank  rank
	score float32
}

func compareCandidates(a, b candidate) int {
	return cmp.Or(cmp.Compare(b.score, a.score), bytes.Compare(a.rank[groupBytes:], b.rank[groupBytes:]))
}

// completer collects the best suggestions for a prefix.
type completer struct {
	*Dictionary
	prefix []byte // folded
	typed  int    // the bytes of the prefix before folding
	exact  []byte // the name that has the exactWeight
	best   *top.First[candidate]
	kept   map[uint64]bool // the numbers in best, since a suggestion may be found in several ways
	memory datatype.Counter
}

// Complete returns up to n suggestions that begin with a prefix, ignoring case, the best first. With fuzzy, one
// character of the prefix may be wrong, missing or superfluous. The prefix comes from TextOf.
func (d *Dictionary) Complete(prefix string, fuzzy bool, n int64) (found []Completion) {
	c := &completer{
		Dictionary: d,
		prefix:     fold(prefix),
		typed:      len(prefix),
		exact:      nameOf(text.Lower(prefix)),
		best:       top.NewFirst(n, compareCandidates),
		kept:       map[uint64]bool{},
		memory:     d.store.Gather(),
	}
	var at btree.Cursor
	if d.names.Seek(&at, c.exact) { // the ranking does not know of its exactWeight
		c.offer(at.Key(), rank(at.Value()))
	}
	c.collect(c.prefix)
	if fuzzy {
		c.collectTypos()
	}
	for _, best := range c.best.Sorted() {
		if d.ranking.Seek(&at, best.rank[:]) {
			c.memory.Add(int64(len(at.Value())))
			found = append(found, Completion{Suggestion: suggestionAt(&at), Score: best.score})
		}
	}
	return found
}

// rate scores a suggestion by its name, or by the beginning of its name. It rounds at the same steps as Redis.
func (c *completer) rate(name []byte, r rank) candidate {
	score := r.weight()
	if !bytes.HasPrefix(name, c.prefix) {
		score = float32(float64(score) * typoFactor)
	} else if bytes.Equal(name, c.exact) {
		score = exactWeight
	}
	missing := math.Abs(float64(r.length() - c.typed))
	return candidate{r, float32(float64(score) / math.Sqrt(1+missing))}
}

func (c *completer) canWin(x candidate) bool {
	c.store.AddCost(1)
	last, full := c.best.Last()
	return !full || compareCandidates(x, last) < 0
}

func (c *completer) offer(name []byte, r rank) {
	const keptCost, keptBytes = 10, 400
	x := c.rate(name, r)
	if !c.canWin(x) || c.kept[r.number()] {
		return
	}
	c.store.AddCost(keptCost)
	c.kept[r.number()] = true
	if dropped, full := c.best.Offer(x); full {
		delete(c.kept, dropped.rank.number())
	} else {
		c.memory.Add(keptBytes)
	}
}

// seekBehind moves the cursor past all keys with the given prefix.
func seekBehind(t *btree.Tree, at *btree.Cursor, prefix []byte) {
	for i, b := range slices.Backward(prefix) {
		if b < math.MaxUint8 {
			t.Seek(at, append(prefix[:i:i], b+1))
			return
		}
	}
	t.SeekRank(at, t.Count)
}

func isWithin(at *btree.Cursor, prefix []byte) bool {
	return at.Valid() && bytes.HasPrefix(at.Key(), prefix)
}

// collect offers the best suggestions whose names begin with start.
func (c *completer) collect(start []byte) {
	var at, end btree.Cursor
	c.names.Seek(&at, start)
	if !isWithin(&at, start) {
		return
	}
	seekBehind(c.names, &end, start)
	if matches := end.Rank() - at.Rank(); matches > scannedMax && c.collectRanked(start, matches) {
		return
	}
	for ; isWithin(&at, start); at.Forward() {
		c.offer(at.Key(), rank(at.Value()))
	}
}

// collectRanked is an alternative to collect for prefixes with many matches. It reads each ranking group until no
// remaining entry can make the result. It gives up after the given number of steps, since non-matching entries may
// outrank every match.
func (c *completer) collectRanked(start []byte, steps uint64) (done bool) {
	var at btree.Cursor
	initial := start[:min(len(start), 1)]
	for c.ranking.Seek(&at, initial); isWithin(&at, initial); steps-- {
		if steps == 0 {
			return false
		}
		r := rank(at.Key())
		if r.length() < utf8.RuneCount(start) && utf8.Valid(start) || !c.canWin(c.rate(start, r)) {
			seekBehind(c.ranking, &at, r[:groupBytes])
			continue
		}
		if name, _ := datatype.PackedBytesAt(at.Value()); bytes.HasPrefix(name, start) {
			c.offer(name, r)
		}
		at.Forward()
	}
	return true
}

// collectTypos calls collect for each prefix at edit distance 1. It tries only characters that actually occur at the
// edited position in some name.
func (c *completer) collectTypos() {
	for i := range string(c.prefix) {
		_, size := utf8.DecodeRune(c.prefix[i:])
		head, tail := c.prefix[:i], c.prefix[i+size:]
		c.collect(slices.Concat(head, tail))
		if len(tail) == 0 { // that has covered all edits of the last character
			return
		}
		var at btree.Cursor
		for c.names.Seek(&at, slices.Concat(head, []byte{1})); isWithin(&at, head); {
			_, size := utf8.DecodeRune(at.Key()[i:])
			other := at.Key()[:i+size]
			if !bytes.HasPrefix(c.prefix, other) {
				c.collect(slices.Concat(other, tail))
				c.collect(slices.Concat(other, c.prefix[i:]))
			}
			seekBehind(c.names, &at, other)
		}
	}
}
