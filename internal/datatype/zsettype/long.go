package zsettype

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"sort"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
)

// Members normally appear in the keys of both trees, which would double the size of a long member. A long member is
// instead stored once in its own page, called its text. Its tree entries hold only a prefix of the member as the key,
// and the score and page number as the value.
//
// Entries remain ordered by the full member, so a tree is sorted by key only up to the stem: the hash or score plus a
// fixed-length member prefix. Entries that share a stem are searched by rank. A long member's key is one byte longer
// than the stem, so seeking to the bare stem lands before all such entries regardless of their order.

const (
	// inlineMax is the length up to which a member is stored in the trees.
	inlineMax = 256
	// referenceBytes is the size of a reference. The values of other entries are shorter.
	referenceBytes = scoreBytes + 8
	// textBit is set in the page numbers of texts. It keeps them apart from the pages of the trees, which change much
	// more often, so that the engine has to rewrite fewer texts.
	textBit = 1 << 63
)

// stemBytes is how many bytes of a member belong to its stem, for each of elementOrders. Equal hashes are rare. Equal
// scores are not, and must not slow down the search for short members.
var stemBytes = [2]int{orderOfHashes: 0, orderOfScores: inlineMax}

// withTexts is stored in Trees.Extra once a set's trees have held a reference to a text.
var withTexts = []byte{1}

func (z *Value) hasTexts() bool { return len(z.trees.Extra) > 0 }

// isLong reports whether a new member gets a text.
func isLong(store datatype.Store, member []byte) bool {
	return len(member) > inlineMax && store.Version() >= gate.LongMembers
}

// newText returns the page number for a new text.
func (z *Value) newText() uint64 {
	z.trees.Extra = withTexts
	return z.byScore().NewPage() | textBit
}

// textOf returns the page that the value of an entry refers to, or 0 if the member is in the key.
func textOf(value []byte) uint64 {
	if len(value) != referenceBytes {
		return 0
	}
	return binary.BigEndian.Uint64(value[scoreBytes:])
}

// memberOf returns the member of an entry of either tree. rest is the key without its hash or score.
func (z *Value) memberOf(rest, value []byte) []byte {
	if text := textOf(value); text != 0 {
		if n := z.byScore().Page(text); n != nil {
			return n.Text()
		}
	}
	return rest
}

// deleteText deletes a text, unless the number is 0.
func (z *Value) deleteText(text uint64) {
	if text != 0 {
		z.byScore().SetPage(text, nil)
	}
}

// eachText implements datatype.Type.OtherPages.
func eachText(trees *datatype.Trees, fn func(page uint64, n btree.Node)) {
	if len(trees.Extra) == 0 {
		return
	}
	var c btree.Cursor
	scores := &trees.Tree[orderOfScores]
	for scores.SeekRank(&c, 0); c.Valid(); c.Forward() {
		if text := textOf(c.Value()); text != 0 {
			if n := scores.Page(text); n != nil {
				fn(text, n)
			}
		}
	}
}

// isSorted reports whether member can be found by plain key comparison in the tree for elementOrders[by].
func (z *Value) isSorted(by int, member []byte) bool {
	return !z.hasTexts() || len(member) <= stemBytes[by]
}

// seek moves c to m's position in the tree for elementOrders[by], and reports whether m is there.
func (z *Value) seek(c *btree.Cursor, by int, m ScoredMember) bool {
	tree := &z.trees.Tree[by]
	var buffer [orderBytes + inlineMax]byte
	key := binary.BigEndian.AppendUint64(buffer[:0], elementOrders[by](m))
	if z.isSorted(by, m.Member) {
		return tree.Seek(c, append(key, m.Member...))
	}
	stem := append(key, m.Member[:stemBytes[by]]...)
	tree.Seek(c, stem)
	if !c.Valid() || !bytes.HasPrefix(c.Key(), stem) {
		return false
	}
	if order := z.compareAt(c, m.Member); order >= 0 {
		return order == 0
	}
	from := c.Rank() + 1
	tree.SeekFirst(c, func(key []byte) bool { return bytes.Compare(key[:min(len(key), len(stem))], stem) > 0 })
	for to := c.Rank(); from < to; {
		middle := from + (to-from)/2
		tree.SeekRank(c, middle)
		switch order := z.compareAt(c, m.Member); {
		case order < 0:
			from = middle + 1
		case order > 0:
			to = middle
		default:
			return true
		}
	}
	tree.SeekRank(c, from)
	return false
}

// compareAt compares the member at a cursor with another one.
func (z *Value) compareAt(c *btree.Cursor, member []byte) int {
	if !c.Valid() { // a page is damaged
		return 1
	}
	key, value := c.Entry()
	return bytes.Compare(z.memberOf(key[orderBytes:], value), member)
}

// firstByStems implements First for a set with texts. A key search finds the first matching stem. Any members that
// match although their stem does not come immediately before it.
func (z *Value) firstByStems(is func(m ScoredMember) bool) int64 {
	const size = orderBytes + inlineMax
	var c btree.Cursor
	z.byScore().SeekFirst(&c, func(key []byte) bool { return is(scoredKey(key[:min(len(key), size)])) })
	end := c.Rank()
	if !c.Back() || len(c.Key()) <= size || !is(z.scored(c.Entry())) {
		return int64(end)
	}
	z.byScore().Seek(&c, c.Key()[:size])
	from := c.Rank()
	return int64(from) + int64(sort.Search(int(end-1-from), func(i int) bool {
		z.byScore().SeekRank(&c, from+uint64(i))
		return !c.Valid() || is(z.scored(c.Entry()))
	}))
}

// builtTexts carries the page numbers of long members from the score tree to the member tree while a set is being
// built. They cannot be read back from the tree, because a draft does not retain its pages.
type builtTexts []builtText

type builtText struct {
	hash, score, page uint64
	taken             int // how many texts with this hash and score were taken; only counted in the first of them
}

func builtTextOf(m ScoredMember, page uint64) builtText {
	return builtText{hash: datatype.NameHash(m.Member), score: datatype.ScoreOrder(m.Score), page: page}
}

func (t builtText) compare(o builtText) int {
	return cmp.Or(cmp.Compare(t.hash, o.hash), cmp.Compare(t.score, o.score), cmp.Compare(t.page, o.page))
}

// take returns the page number of m's text. l must be sorted. Members with equal hashes and scores appear in page order
// in both trees.
func (l builtTexts) take(m ScoredMember) uint64 {
	first, _ := slices.BinarySearchFunc(l, builtTextOf(m, 0), builtText.compare)
	l[first].taken++
	return l[first+l[first].taken-1].page
}
