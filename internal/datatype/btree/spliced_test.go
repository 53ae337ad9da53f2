package btree

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestSplicedLeaf compares leaves that are only described with those that are made.
func TestSplicedLeaf(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	text := func(most int) []byte { return bytes.Repeat([]byte{byte('a' + rnd.IntN(26))}, rnd.IntN(most)) }
	for range 500 {
		n := emptyNode(0)
		for range 1 + rnd.IntN(6) {
			n = n.spliceEntry(nil, n.len(), n.len(), text(300), text(600))
		}
		i := rnd.IntN(n.len() + 1)
		j := min(i+rnd.IntN(2), n.len())
		key, value := text(300), text(3*PageBytes)
		made, s := n.spliceEntry(nil, i, j, key, value), splicedLeaf(n, i, j, key, value)
		if s.len() != made.len() || s.level() != 0 {
			t.Fatalf("%d entries, not %d", s.len(), made.len())
		}
		for from := range made.len() {
			if !bytes.Equal(s.key(from), made.key(from)) || s.splitPoint(from, i) != made.splitPoint(from, i) {
				t.Fatalf("entry %d of %q with %q at %d instead of those to %d", from, n, key, i, j)
			}
			for to := from + 1; to <= made.len(); to++ {
				if !bytes.Equal(s.cut(from, to), made.cut(from, to)) {
					t.Fatalf("entries %d to %d of %q with %q at %d instead of those to %d", from, to, n, key, i, j)
				}
			}
		}
	}
}

// TestLongValues puts long and short values into a tree, and into one that makes each leaf before it splits it.
func TestLongValues(t *testing.T) {
	rnd := rand.New(rand.NewPCG(3, 4))
	long := make([]byte, longNode)
	var trees [2]*Tree
	var pages [2]*memory
	for i := range trees {
		pages[i] = newMemory(t)
		trees[i] = &Tree{Pages: pages[i]}
	}
	for range 300 {
		key, value := fmt.Appendf(nil, "%03d", rnd.IntN(100)), long[:rnd.IntN(500)]
		if rnd.IntN(8) == 0 {
			value = long
		}
		for i, tr := range trees {
			var c Cursor
			found := tr.Seek(&c, key)
			switch n, at := c.insertionPoint(); {
			case found && i == 0:
				c.Set(value)
			case found:
				c.replace(n.spliceEntry(nil, at, at+1, key, value), at)
			case i == 0:
				c.Insert(key, value)
			default:
				c.grow(n.spliceEntry(nil, at, at, key, value), at)
			}
		}
		if trees[0].Top != trees[1].Top || !maps.EqualFunc(pages[0].nodes, pages[1].nodes, slices.Equal) {
			t.Fatalf("the pages differ after %s with %d bytes", key, len(value))
		}
	}
}

// TestLongLeavesKeepTheirPages: an entry beside a long one does not write that again.
func TestLongLeavesKeepTheirPages(t *testing.T) {
	rnd := rand.New(rand.NewPCG(5, 6))
	pages := newMemory(t)
	pages.keeps = true
	tr, long := &Tree{Pages: pages}, make([]byte, longNode)
	var want []pair
	for i := range 200 {
		key, value := fmt.Sprintf("%04d", rnd.IntN(10_000)), long[:rnd.IntN(500)]
		if rnd.IntN(8) == 0 {
			value = long
		}
		var c Cursor
		if tr.Seek(&c, []byte(key)) {
			continue
		}
		before := maps.Clone(pages.nodes)
		c.Insert([]byte(key), value)
		written := 0
		for number, n := range pages.nodes {
			if old := before[number]; old == nil || &old[0] != &n[0] {
				written += len(n)
			}
		}
		if written >= 2*longNode {
			t.Fatalf("%d bytes were written for entry %d", written, i)
		}
		at, _ := slices.BinarySearchFunc(want, key, comparePair)
		want = slices.Insert(want, at, pair{key, string(value)})
	}
	checkEntries(t, tr, want)
	checkPages(t, pages, tr)
}

// TestCutLeavesRecycledBuffer: a short leaf that is stored again does not keep a whole buffer in memory.
func TestCutLeavesRecycledBuffer(t *testing.T) {
	old := emptyNode(0).spliceEntry(make([]byte, PageBytes), 0, 0, nil, []byte("short"))
	got := splicedLeaf(old, 1, 1, nil, make([]byte, PageBytes)).cut(0, 1)
	if !bytes.Equal(got, old) || cap(got) > 2*len(got) {
		t.Errorf("%q in %d bytes, want %q", got, cap(got), old)
	}
}
