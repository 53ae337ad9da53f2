package btree

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"sort"
)

// PageBytes is the size at which a node is split. A node with a single entry may be larger. Every change
// copies a page, so pages are small. Half this size saves little more and makes trees deeper.
const PageBytes = 1 << 10

// Node is the content of a page:
//
//	level 1 | number of entries 4 | where each entry ends, 4 each | entries
//
// An entry of a leaf (level 0) is the length of its key, the key, and the value. An entry of a branch is a
// child: its page 8, the number of entries below it 8, and a bound. No key below the child is less than the
// bound, and all keys below the previous child are. The bound of the first child is never compared. Numbers
// are big-endian, lengths are varints.
//
// A stored node does not change, except for its counts: see Pages.AddCount. Every other change makes a new
// node.
type Node []byte

const (
	nodeHead  = 1 + 4
	childHead = 8 + 8
)

// Valid reports whether the ends of the entries and the lengths of the keys are consistent. The other methods
// rely on that.
func (n Node) Valid() bool {
	if len(n) < nodeHead {
		return false
	}
	count := int(binary.BigEndian.Uint32(n[1:]))
	if count < 1 || count > (len(n)-nodeHead)/4 {
		return false
	}
	at, body := 0, n[n.body():]
	for ends := n[nodeHead:n.body()]; len(ends) >= 4; ends = ends[4:] {
		end := int(binary.BigEndian.Uint32(ends))
		if end < at || end > len(body) || !validEntry(n.level(), body[at:end]) {
			return false
		}
		at = end
	}
	return at == len(body)
}

func validEntry(level int, e []byte) bool {
	if level > 0 {
		return len(e) >= childHead
	}
	size, w := binary.Uvarint(e)
	return w > 0 && size <= uint64(len(e)-w)
}

// IsBranch reports whether the node has children.
func (n Node) IsBranch() bool { return n.level() > 0 }

func (n Node) level() int    { return int(n[0]) }
func (n Node) len() int      { return int(binary.BigEndian.Uint32(n[1:nodeHead])) }
func (n Node) body() int     { return nodeHead + 4*n.len() }
func (n Node) end(i int) int { return int(binary.BigEndian.Uint32(n[nodeHead+4*i:])) }
func (n Node) start(i int) int {
	if i == 0 {
		return 0
	}
	return n.end(i - 1)
}

// size is the size of a node with the entries [i, j).
func (n Node) size(i, j int) int { return nodeHead + 4*(j-i) + n.end(j-1) - n.start(i) }

// entries returns the bytes of the entries [i, j).
func (n Node) entries(i, j int) []byte {
	if i == j {
		return nil
	}
	return n[n.body()+n.start(i) : n.body()+n.end(j-1)]
}

// from returns the bytes from entry i to the end of the node.
func (n Node) from(i int) []byte { return n[n.body()+n.start(i):] }

// key returns the key of an entry of a leaf.
func (n Node) key(i int) []byte {
	k, _ := n.split(i)
	return k
}

// value returns the value of an entry of a leaf.
func (n Node) value(i int) []byte {
	_, v := n.split(i)
	return v
}

func (n Node) split(i int) (key, value []byte) {
	e := n[n.body():][n.start(i):n.end(i)]
	start, end := keyBounds(e)
	return e[start:end], e[end:]
}

// keyBounds returns where the key begins and ends in an entry of a leaf.
func keyBounds(e []byte) (start, end int) {
	if e[0] < 0x80 { // the usual length of one byte
		return 1, 1 + int(e[0])
	}
	size, w := binary.Uvarint(e)
	return w, w + int(size)
}

func appendEntry(dst, key, value []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(key)))
	dst = append(dst, key...)
	return append(dst, value...)
}

// LengthBytes returns how many bytes the varint of a length takes.
func LengthBytes(n int) int { return (bits.Len64(uint64(n)|1) + 6) / 7 }

// child is an entry of a branch.
type child struct {
	page  uint64
	count uint64
	bound []byte
}

func (n Node) child(i int) child {
	e := n.entries(i, i+1)
	return child{binary.BigEndian.Uint64(e), binary.BigEndian.Uint64(e[8:]), e[childHead:]}
}

// childPage returns the page of child i.
func (n Node) childPage(i int) uint64 { return binary.BigEndian.Uint64(n.from(i)) }

// childBound returns the bound of child i.
func (n Node) childBound(i int) []byte { return n[n.body():][n.start(i)+childHead : n.end(i)] }

// spliceChildren is splice for a branch.
func (n Node) spliceChildren(i, j int, children []child) Node {
	size := 0
	for k := range children {
		size += childHead + len(children[k].bound)
	}
	out, at := n.gap(nil, i, j, len(children), size)
	for k := range children {
		c := &children[k]
		binary.BigEndian.PutUint64(out[at:], c.page)
		binary.BigEndian.PutUint64(out[at+8:], c.count)
		at += childHead + copy(out[at+childHead:], c.bound)
		out.setEnd(i+k, at)
	}
	return out
}

// minEntries is the minimum number of entries in each part of a split node, regardless of key length. Allowing
// single-child branches would let the tree grow without bound.
func (n Node) minEntries() int {
	if n.level() == 0 {
		return 1
	}
	return 2
}

// tooLarge reports whether a node has to be split.
func (n Node) tooLarge() bool { return len(n) > PageBytes && n.len() >= 2*n.minEntries() }

// isSmall reports whether a node should be merged with a neighbour.
func (n Node) isSmall() bool { return len(n) < PageBytes/4 }

// count returns the number of entries in a leaf, or below a branch.
func (n Node) count() uint64 {
	if n.level() == 0 {
		return uint64(n.len())
	}
	return n.countBefore(n.len())
}

// countBefore returns the number of entries below the children before i.
func (n Node) countBefore(i int) (sum uint64) {
	b := n[n.body():]
	for k := range i {
		sum += binary.BigEndian.Uint64(b[n.start(k)+8:])
	}
	return sum
}

// bound returns a key that is not greater than any key in or below the node.
func (n Node) bound() []byte {
	if n.level() == 0 {
		return n.key(0)
	}
	return n.childBound(0)
}

// WithMore returns a copy of a branch after AddCount.
func (n Node) WithMore(i int, more uint64) Node {
	out := Node(bytes.Clone(n))
	out.AddCount(i, more)
	return out
}

// Count returns the number of entries below child i.
func (n Node) Count(i int) uint64 { return binary.BigEndian.Uint64(n.from(i)[8:]) }

// AddCount adds to the number of entries below child i, in place and modulo 2^64.
func (n Node) AddCount(i int, more uint64) {
	count := n.from(i)[8:childHead]
	binary.BigEndian.PutUint64(count, binary.BigEndian.Uint64(count)+more)
}

// splice returns the node with the given entries in place of the entries [i, j).
func (n Node) splice(i, j int, entries ...[]byte) Node {
	size := 0
	for _, e := range entries {
		size += len(e)
	}
	out, at := n.gap(nil, i, j, len(entries), size)
	for _, e := range entries {
		at += copy(out[at:], e)
		out.setEnd(i, at)
		i++
	}
	return out
}

// spliceEntry is like splice for a single leaf entry, and avoids an extra copy because the entry may be large. For
// buffer, see gap.
func (n Node) spliceEntry(buffer []byte, i, j int, key, value []byte) Node {
	size := entrySize(key, value)
	out, at := n.gap(buffer, i, j, 1, size)
	appendEntry(out[at:at], key, value)
	out.setEnd(i, at+size)
	return out
}

// without returns the node without entry i. For buffer see gap.
func (n Node) without(buffer []byte, i int) Node {
	out, _ := n.gap(buffer, i, i+1, 0, 0)
	return out
}

func entrySize(key, value []byte) int { return LengthBytes(len(key)) + len(key) + len(value) }

// gap returns a copy of the node with space for a number of entries in place of the entries [i, j), and the offset of
// that space. The caller writes the entries and their ends. The copy is made in buffer if that has the capacity.
func (n Node) gap(buffer []byte, i, j, entries, size int) (_ Node, at int) {
	body := n.body()
	from, to := n.start(i), n.start(j)
	more, shift := entries-(j-i), size-(to-from)
	total := len(n) + 4*more + shift
	at = body + 4*more + from
	var out Node
	if total <= cap(buffer) {
		out = buffer[:total]
		copy(out, n[:nodeHead+4*i])
	} else {
		out = make(Node, total)
		copy(out, n) // lets the compiler skip zeroing out, which would take as long as the copy
		if more == 0 && shift == 0 && entries == 1 {
			return out, at
		}
	}
	binary.BigEndian.PutUint32(out[1:], uint32(n.len()+more))
	appendEnds(out[:nodeHead+4*(i+entries)], n[nodeHead+4*j:body], shift)
	copy(out[at-from:], n[body:body+from])
	copy(out[at+size:], n[body+to:])
	return out, at
}

// setEnd sets the offset in the node at which entry i ends.
func (n Node) setEnd(i, at int) { binary.BigEndian.PutUint32(n[nodeHead+4*i:], uint32(at-n.body())) }

// appendEnds appends ends of entries, each moved by shift. out must have the capacity.
func appendEnds(out Node, ends []byte, shift int) Node {
	to := out[len(out):][:len(ends)]
	both := uint64(shift)<<32 + uint64(shift) // no end becomes negative, so neither half borrows from the other
	i := 0
	for ; i+8 <= len(ends); i += 8 {
		binary.BigEndian.PutUint64(to[i:i+8], binary.BigEndian.Uint64(ends[i:i+8])+both)
	}
	if i < len(ends) {
		binary.BigEndian.PutUint32(to[i:], binary.BigEndian.Uint32(ends[i:])+uint32(shift))
	}
	return out[:len(out)+len(ends)]
}

// emptyNode returns a node without entries, which is never stored.
func emptyNode(level int) Node { return Node{byte(level), 0, 0, 0, 0} }

// cut returns a node with the entries [i, j).
func (n Node) cut(i, j int) Node {
	out := make(Node, 0, n.size(i, j))
	out = append(out, n[0])
	out = binary.BigEndian.AppendUint32(out, uint32(j-i))
	out = appendEnds(out, n[nodeHead+4*i:nodeHead+4*j], -n.start(i))
	return append(out, n.entries(i, j)...)
}

func (n Node) list(i, j int) [][]byte {
	out := make([][]byte, 0, j-i)
	for ; i < j; i++ {
		out = append(out, n.entries(i, i+1))
	}
	return out
}

// splitPoint returns the end of the part that starts at entry from when splitting an oversized node. grown is the entry
// that caused the overflow. If it is at either end, the parts away from it are filled completely, since further
// insertions are likely at the same end.
func (n Node) splitPoint(from, grown int) int {
	minimum := n.minEntries()
	last := n.len() - 1
	var to int
	switch {
	case n.size(from, n.len()) <= PageBytes || n.len()-from < 2*minimum:
		return n.len()
	case grown == last || n.size(from, n.len()) > 2*PageBytes:
		to = from + sort.Search(last-from, func(i int) bool { return n.size(from, from+i+1) > PageBytes })
	case grown != from:
		middle := (n.start(from) + n.end(last)) / 2
		to = from + 1 + sort.Search(last-from-1, func(i int) bool { return n.end(from+1+i) > middle })
	}
	return min(max(to, from+minimum), n.len()-minimum)
}

// TextNode returns a page for a text that is stored outside the trees: a leaf with one entry and no key.
func TextNode(text []byte) Node { return emptyNode(0).spliceEntry(nil, 0, 0, nil, text) }

// Text returns the text of a TextNode.
func (n Node) Text() []byte { return n.value(0) }
