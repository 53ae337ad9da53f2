package btree

import (
	"bytes"
	"encoding/binary"
)

// longNode is the size in bytes from which a leaf is split without building it first. An element may have 64 MB, and
// every copy takes that much memory on all nodes of a cluster.
const longNode = 1 << 20

// spliced is a leaf with one entry in place of the entries [i, j) of another leaf, as Node.spliceEntry would return it.
// It shares the memory of that leaf.
type spliced struct {
	Node      // only the header and the end offsets of the entries
	old       Node
	at, after int  // the indexes of the new entry and of the first old entry after it
	added     Node // a leaf with only the new entry
}

func splicedLeaf(n Node, i, j int, key, value []byte) spliced {
	size := entrySize(key, value)
	count := n.len() - (j - i) + 1
	head := append(make(Node, 0, nodeHead+4*count), n[0])
	head = binary.BigEndian.AppendUint32(head, uint32(count))
	head = append(head, n[nodeHead:nodeHead+4*i]...)
	head = binary.BigEndian.AppendUint32(head, uint32(n.start(i)+size))
	head = appendEnds(head, n[nodeHead+4*j:n.body()], n.start(i)+size-n.start(j))
	return spliced{Node: head, old: n, at: i, after: j, added: emptyNode(0).spliceEntry(nil, 0, 0, key, value)}
}

func (s spliced) key(i int) []byte {
	switch {
	case i < s.at:
		return s.old.key(i)
	case i == s.at:
		return s.added.key(0)
	}
	return s.old.key(i - s.at - 1 + s.after)
}

// splitLong is split for a spliced leaf. If the split only separates the new entry from all old entries, the old
// entries keep their page unchanged.
func (t *Tree) splitLong(page uint64, s spliced) []child {
	last := s.len() - 1
	if !t.KeepsLeaves() || s.after != s.at || (s.at != 0 || s.splitPoint(0, 0) != 1 || s.splitPoint(1, 0) != s.len()) &&
		(s.at != last || s.splitPoint(0, last) != last) {
		return t.split(page, s, s.at)
	}
	n := child{page: t.NewPage(), count: 1, bound: s.added.bound()}
	t.SetPage(n.page, s.added)
	if s.at == 0 {
		return []child{n, {page, s.old.count(), separator(n.bound, s.old.bound())}}
	}
	n.bound = separator(s.old.key(last-1), n.bound)
	return []child{{page, s.old.count(), s.old.bound()}, n}
}

// cut returns a node with the entries [i, j). If these are exactly the entries of old or of added, cut returns that
// leaf.
func (s spliced) cut(i, j int) Node {
	behind := s.after - s.at - 1 // converts an index after the new entry to an index in the old leaf
	from, to := min(i, s.at), min(j, s.at)
	if i > s.at {
		from, to = i+behind, j+behind
	}
	hasNew := i <= s.at && s.at < j
	if !hasNew && to-from == s.old.len() {
		return s.old.fitted()
	}
	if hasNew && j-i == 1 {
		return s.added
	}
	out := make(Node, 0, s.size(i, j))
	out = append(out, s.Node[0])
	out = binary.BigEndian.AppendUint32(out, uint32(j-i))
	out = appendEnds(out, s.Node[nodeHead+4*i:nodeHead+4*j], -s.start(i))
	out = append(out, s.old.entries(from, to)...)
	if hasNew {
		out = append(out, s.added.from(0)...)
		out = append(out, s.old.entries(s.after, j+behind)...)
	}
	return out
}

// fitted returns the node, or a copy if it leaves much of its memory unused, as a leaf in a buffer of Pages.Recycle
// may. Caches count only the length of a page.
func (n Node) fitted() Node {
	if len(n) <= cap(n)-cap(n)/8 {
		return bytes.Clone(n)
	}
	return n
}
