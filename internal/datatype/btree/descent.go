package btree

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"
	"runtime"
)

// These searches dominate the cost of many commands on large collections. Comparison results are unpredictable, so the
// code uses them arithmetically instead of branching on them. Most comparisons need only a short key prefix.

const cacheLine = 64

// Preload touches every cache line so that the CPU fetches a typical node in parallel. A binary search would otherwise
// stall on one cache miss after another.
func (n Node) Preload() {
	read := byte(0)
	for i := 0; i < min(len(n), PageBytes); i += cacheLine {
		read |= n[i]
	}
	runtime.KeepAlive(read)
}

// prefixOf returns the first 8 bytes of a key, padded with zeros. Keys with different prefixes sort in prefix order.
func prefixOf(key []byte) (prefix uint64) {
	if cap(key) >= 8 {
		return binary.BigEndian.Uint64(key[:8]) &^ (math.MaxUint64 >> (8 * uint(len(key))))
	}
	for i, b := range key {
		prefix |= uint64(b) << (56 - 8*i)
	}
	return prefix
}

// search returns the first entry of a leaf whose key is not less than key, and whether it has that key. In a
// branch it returns the child below which the key belongs.
func (n Node) search(key []byte) (i int, found bool) {
	n.Preload()
	if n.level() > 0 {
		return n.searchChild(key), false
	}
	body, want := n[n.body():], prefixOf(key)
	for left := n.len(); left > 0; left /= 2 {
		e := body[n.start(i+left/2):]
		from, to := keyBounds(e)
		prefix := prefixOf(e[from:to])
		_, less := bits.Sub64(prefix, want, 0)
		if prefix == want {
			order := bytes.Compare(e[from:to], key)
			if order == 0 {
				return i + left/2, true
			}
			less = uint64(order) >> 63
		}
		i += (left - left/2) & -int(less)
	}
	return i, false
}

func (n Node) searchChild(key []byte) (i int) {
	body, want := n[n.body():], prefixOf(key)
	for left := n.len() - 1; left > 0; left /= 2 {
		bound := body[n.end(i+left/2)+childHead : n.end(i+left/2+1)]
		prefix := prefixOf(bound)
		_, greater := bits.Sub64(want, prefix, 0)
		if prefix == want {
			greater = uint64(bytes.Compare(key, bound)) >> 63
		}
		i += (left - left/2) & (int(greater) - 1)
	}
	return i
}

// searchRank returns the child whose subtree contains the given rank, the entry's rank within that subtree, and the
// child's page and count. total is the number of entries below the branch. The search begins at the nearer end, since
// queues and streams change at their ends.
func (n Node) searchRank(rank, total uint64) (i int, below, page, count uint64) {
	body, last := n[n.body():], n.len()-1
	if rank > total/2 {
		for i = last; i > 0; i-- {
			page, count = childAt(body, n.end(i-1))
			total -= count
			if rank >= total {
				return i, rank - total, page, count
			}
		}
		last = 0
	}
	for start := 0; ; start, i = n.end(i), i+1 {
		page, count = childAt(body, start)
		if rank < count || i == last {
			return i, rank, page, count
		}
		rank -= count
	}
}

// childAt returns the page and the count of the child at an offset in the entries of a branch.
func childAt(body []byte, at int) (page, count uint64) {
	e := (*[childHead]byte)(body[at : at+childHead])
	return binary.BigEndian.Uint64(e[:8]), binary.BigEndian.Uint64(e[8:])
}
