package btree

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sort"
	"strings"
	"testing"
	"weak"

	"pgregory.net/rapid"
)

// failer is what *testing.T and *rapid.T have in common.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
}

// memory keeps pages in a map.
type memory struct {
	t     failer
	next  uint64
	nodes map[uint64]Node
	keeps bool // see Pages.KeepsLeaves
	short bool // see Pages.ShortensBounds
}

func newMemory(t failer) *memory { return &memory{t: t, next: 1, nodes: map[uint64]Node{}} }

func (m *memory) NewPage() uint64 {
	m.next++
	return m.next - 1
}

func (m *memory) Page(number uint64) Node {
	n := m.nodes[number]
	if n == nil {
		m.t.Fatalf("page %d does not exist", number)
	}
	return n
}

func (m *memory) SetPage(number uint64, n Node) {
	if n == nil {
		delete(m.nodes, number)
		return
	}
	if !n.Valid() {
		m.t.Fatalf("page %d is invalid: %q", number, n)
	}
	m.nodes[number] = n
}

func (m *memory) ShortensBounds() bool { return m.short }

func (m *memory) AddPage(number uint64, n Node) { m.SetPage(number, n) }

// AddCount changes half of the pages in place, as a transaction does with pages that only it has seen.
func (m *memory) AddCount(number uint64, n Node, i int, more uint64) {
	if number%2 == 0 {
		n.AddCount(i, more)
	} else {
		m.SetPage(number, n.WithMore(i, more))
	}
}

// Recycle returns a buffer that is not cleared.
func (m *memory) ReadAhead(Walk) {}

func (m *memory) Recycle(uint64) []byte { return []byte(strings.Repeat("?", PageBytes)) }

func (m *memory) KeepsNeighbours() bool { return m.keeps && m.short }

func (m *memory) KeepsLeaves() bool { return m.keeps }

func (m *memory) Step()          {}
func (m *memory) Fail(err error) { m.t.Fatalf("%v", err) }

type pair struct{ key, value string }

func comparePair(p pair, key string) int { return strings.Compare(p.key, key) }

// checkEntries compares a tree with what should be in it: forwards, backwards, by rank and by key.
func checkEntries(t failer, tr *Tree, want []pair) {
	t.Helper()
	var c Cursor
	i := 0
	for tr.SeekRank(&c, 0); c.Valid(); c.Forward() {
		if i >= len(want) || string(c.Key()) != want[i].key || string(c.Value()) != want[i].value ||
			c.Rank() != uint64(i) {
			t.Fatalf("entry %d of %d is %.30q at rank %d", i, len(want), c.Key(), c.Rank())
		}
		i++
	}
	if i != len(want) || tr.Count != uint64(i) {
		t.Fatalf("%d entries and a count of %d, want %d", i, tr.Count, len(want))
	}
	for tr.SeekRank(&c, uint64(i)); c.Back(); {
		i--
		if string(c.Key()) != want[i].key {
			t.Fatalf("backwards, entry %d is %.30q", i, c.Key())
		}
	}
	if i != 0 {
		t.Fatalf("backwards, %d entries are missing", i)
	}
	for _, i := range []int{0, len(want) / 3, len(want) - 1} {
		if i < 0 || i >= len(want) {
			continue
		}
		tr.SeekRank(&c, uint64(i))
		if !c.Valid() || string(c.Key()) != want[i].key {
			t.Fatalf("rank %d has the wrong entry", i)
		}
	}
	for _, p := range want {
		if p.key != "" && (!tr.Seek(&c, []byte(p.key)) || string(c.Value()) != p.value) {
			t.Fatalf("%.30q is not found", p.key)
		}
	}
}

// checkCounts compares the counts in the branches below a page with the entries in the leaves, and returns the
// number of pages and entries.
func checkCounts(t failer, tr *Tree, page uint64) (pages int, entries uint64) {
	t.Helper()
	if page == 0 {
		return 0, 0
	}
	n := tr.Page(page)
	if n.level() == 0 {
		return 1, uint64(n.len())
	}
	pages = 1
	for i := range n.len() {
		c := n.child(i)
		p, e := checkCounts(t, tr, c.page)
		if e != c.count {
			t.Fatalf("page %d has %d entries, its parent says %d", c.page, e, c.count)
		}
		pages, entries = pages+p, entries+e
	}
	return pages, entries
}

// checkPages fails unless the trees use all pages that are stored, and have as many entries as they say.
func checkPages(t failer, m *memory, trees ...*Tree) {
	t.Helper()
	sum := 0
	for _, tr := range trees {
		pages, entries := checkCounts(t, tr, tr.Top)
		sum += pages
		if entries != tr.Count {
			t.Fatalf("%d entries in the pages, the tree says %d", entries, tr.Count)
		}
	}
	if len(m.nodes) != sum {
		t.Fatalf("%d pages are stored, %d belong to the trees", len(m.nodes), sum)
	}
}

// TestChanges changes two trees that share their pages, and two sorted slices.
func TestChanges(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := newMemory(rt)
		m.short = rapid.Bool().Draw(rt, "short")
		m.keeps = rapid.Bool().Draw(rt, "keeps")
		trees := []*Tree{{Pages: m}, {Pages: m}}
		var wants [2][]pair
		width := rapid.SampledFrom([]int{1, 30, 700, 5000}).Draw(rt, "width")
		key := rapid.Custom(func(rt *rapid.T) string {
			return fmt.Sprintf("%05d", rapid.IntRange(0, 3000).Draw(rt, "n"))
		})
		for range rapid.IntRange(1, 12).Draw(rt, "rounds") {
			at := rapid.IntRange(0, 1).Draw(rt, "tree")
			wants[at] = change(rt, trees[at], wants[at], key, width)
			for i := range wants {
				checkEntries(rt, trees[i], wants[i])
			}
			checkPages(rt, m, trees...)
		}
		for _, tr := range trees {
			tr.RemoveRange(0, tr.Count, nil)
		}
		checkPages(rt, m)
	})
}

// change removes a range of entries, or sets, moves or removes single ones.
func change(rt *rapid.T, tr *Tree, want []pair, key *rapid.Generator[string], width int) []pair {
	if rapid.IntRange(0, 3).Draw(rt, "range") == 0 {
		from := rapid.IntRange(0, len(want)).Draw(rt, "from")
		to := rapid.IntRange(from, len(want)).Draw(rt, "to")
		var gone []pair
		note := func(key, value []byte) { gone = append(gone, pair{string(key), string(value)}) }
		if effort := rapid.SampledFrom([]int64{-1, 0, 1, 3 * PageBytes}).Draw(rt, "effort"); effort < 0 {
			tr.RemoveRange(uint64(from), uint64(to), note)
		} else {
			g, middle := Garbage{Pages: tr.Pages}, rapid.IntRange(from, to).Draw(rt, "middle")
			g.Add(tr.Trim(uint64(middle), uint64(to), Effort{Left: effort}, note))
			g.Add(tr.Trim(uint64(from), uint64(middle), Effort{Left: effort}, note))
			for g.Top != 0 {
				g.Free(&Effort{Left: effort}, note)
			}
			slices.SortFunc(gone, func(a, b pair) int { return comparePair(a, b.key) })
		}
		if !slices.Equal(gone, want[from:to]) {
			rt.Fatalf("RemoveRange removed %d entries, want %d", len(gone), to-from)
		}
		return slices.Delete(want, from, to)
	}
	switch rapid.IntRange(0, 7).Draw(rt, "some") {
	case 0, 1:
		return removeKeys(rt, tr, want)
	case 2:
		return removeRanks(rt, tr, want)
	case 3:
		walk(rt, tr, want, key)
	}
	steps, remove := rapid.IntRange(1, 200).Draw(rt, "steps"), rapid.Bool().Draw(rt, "remove")
	for range steps {
		k, v := key.Draw(rt, "key"), strings.Repeat("v", rapid.IntRange(0, width).Draw(rt, "size"))
		i, found := slices.BinarySearchFunc(want, k, comparePair)
		var c Cursor
		if got := tr.Seek(&c, []byte(k)); got != found {
			rt.Fatalf("Seek %s: %v, want %v", k, got, found)
		}
		switch {
		case found && remove:
			c.Remove()
			want = slices.Delete(want, i, i+1)
		case found && rapid.Bool().Draw(rt, "move"):
			to := key.Draw(rt, "to")
			at, taken := slices.BinarySearchFunc(want, to, comparePair)
			if taken {
				continue
			}
			c.Move([]byte(to), []byte(v))
			want = slices.Insert(want, at, pair{to, v})
			if at <= i {
				i++
			}
			want = slices.Delete(want, i, i+1)
		case found:
			c.Set([]byte(v))
			want[i].value = v
		case !remove:
			c.Insert([]byte(k), []byte(v))
			want = slices.Insert(want, i, pair{k, v})
		case len(want) > 0: // the entry after the missing key
			i %= len(want)
			tr.SeekRank(&c, uint64(i))
			c.Remove()
			want = slices.Delete(want, i, i+1)
		}
	}
	return want
}

// removeKeys removes some of the entries at once, and asks for keys that do not exist.
func removeKeys(rt *rapid.T, tr *Tree, want []pair) (kept []pair) {
	every := rapid.IntRange(1, 9).Draw(rt, "every")
	var keys []string
	for i, p := range want {
		if i%every == 0 {
			keys = append(keys, p.key, p.key+"0")
		} else {
			kept = append(kept, p)
		}
	}
	keys = append(keys, "~")
	if n := tr.RemoveKeys(len(keys), func(i int) []byte { return []byte(keys[i]) }); n != len(want)-len(kept) {
		rt.Fatalf("RemoveKeys removed %d entries, want %d", n, len(want)-len(kept))
	}
	return kept
}

// removeRanks removes some of the entries at once.
func removeRanks(rt *rapid.T, tr *Tree, want []pair) (kept []pair) {
	every := rapid.IntRange(1, 9).Draw(rt, "every")
	var ranks []int64
	var gone, got []pair
	for i, p := range want {
		if i%every == 0 {
			ranks = append(ranks, int64(i))
			gone = append(gone, p)
		} else {
			kept = append(kept, p)
		}
	}
	tr.RemoveRanks(ranks, func(key, value []byte) { got = append(got, pair{string(key), string(value)}) })
	if !slices.Equal(got, gone) {
		rt.Fatalf("RemoveRanks removed %d entries, want %d", len(got), len(gone))
	}
	return kept
}

// walk moves a cursor forward by keys, and by numbers of entries.
func walk(rt *rapid.T, tr *Tree, want []pair, key *rapid.Generator[string]) {
	var c Cursor
	tr.SeekRank(&c, 0)
	for _, k := range slices.Sorted(slices.Values(rapid.SliceOfN(key, 1, 50).Draw(rt, "keys"))) {
		at, found := slices.BinarySearchFunc(want, k, comparePair)
		if got := c.Advance([]byte(k)); got != found || c.Valid() != (at < len(want)) ||
			c.Valid() && string(c.Key()) != want[at].key {
			rt.Fatalf("Advance to %s of %d entries: %v, want %v at %d", k, len(want), got, found, at)
		}
		if n := rapid.IntRange(0, 3).Draw(rt, "skip"); at+n < len(want) && c.Skip(uint64(n)) &&
			string(c.Key()) != want[at+n].key {
			rt.Fatalf("%d entries after %s there is %s", n, k, c.Key())
		}
	}
}

// TestBuild builds trees, with and without keys, checks that their pages are full, and changes them.
func TestBuild(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		m := newMemory(rt)
		tr := &Tree{Pages: m}
		keyed := rapid.Bool().Draw(rt, "keyed")
		sizes := rapid.SampledFrom([]int{0, 3, 200, 1000, PageBytes - 20, PageBytes, 3 * PageBytes})
		keySizes := rapid.SampledFrom([]int{0, 0, 0, 10, 300, 2 * PageBytes})
		var want []pair
		for i := range rapid.SampledFrom([]int{0, 1, 2, 3, 50, 500, 3000}).Draw(rt, "n") {
			p := pair{value: strings.Repeat("v", sizes.Draw(rt, "size"))}
			if keyed {
				p.key = fmt.Sprintf("%s%06d", strings.Repeat("k", keySizes.Draw(rt, "key")), i)
			}
			want = append(want, p)
		}
		slices.SortStableFunc(want, func(a, b pair) int { return strings.Compare(a.key, b.key) })
		b := tr.Build()
		for _, p := range want {
			b.Add([]byte(p.key), []byte(p.value))
		}
		b.End()
		checkEntries(rt, tr, want)
		checkPages(rt, m, tr)
		checkFull(rt, tr)
		for range rapid.IntRange(0, 5).Draw(rt, "rounds") {
			want = changeBuilt(rt, tr, want, keyed)
			checkEntries(rt, tr, want)
			checkPages(rt, m, tr)
		}
	})
}

// checkFull fails if the first entry of a page would fit into the page before. The last page of a level may be
// small.
func checkFull(t failer, tr *Tree) {
	t.Helper()
	levels := map[int][]Node{}
	tr.EachPage(func(_ uint64, n Node) { levels[n.level()] = append(levels[n.level()], n) })
	for level, nodes := range levels {
		for i := 0; i+2 < len(nodes); i++ {
			if next := nodes[i+1]; len(nodes[i])+4+len(next.entries(0, 1)) <= PageBytes {
				t.Fatalf("page %d of level %d has %d bytes only", i, level, len(nodes[i]))
			}
			if level > 0 && nodes[i+1].len() < 2 {
				t.Fatalf("page %d of level %d has one child", i+1, level)
			}
		}
	}
}

// changeBuilt inserts and removes entries anywhere.
func changeBuilt(rt *rapid.T, tr *Tree, want []pair, keyed bool) []pair {
	want = slices.Clone(want)
	for range rapid.IntRange(1, 100).Draw(rt, "changes") {
		var c Cursor
		i := rapid.IntRange(0, len(want)).Draw(rt, "place")
		if rapid.Bool().Draw(rt, "insert") {
			p := pair{value: strings.Repeat("w", rapid.IntRange(0, 500).Draw(rt, "size"))}
			if keyed {
				p.key = fmt.Sprintf("%06d.%d", rapid.IntRange(0, 3000).Draw(rt, "after"), len(want))
				i = sort.Search(len(want), func(i int) bool { return want[i].key >= p.key })
				if i < len(want) && want[i].key == p.key {
					continue
				}
				tr.Seek(&c, []byte(p.key))
			} else {
				tr.SeekRank(&c, uint64(i))
			}
			c.Insert([]byte(p.key), []byte(p.value))
			want = slices.Insert(want, i, p)
		} else if i < len(want) {
			tr.SeekRank(&c, uint64(i))
			c.Remove()
			want = slices.Delete(want, i, i+1)
		}
	}
	return want
}

// dropped forgets all pages.
type dropped struct {
	*memory
	leaves []weak.Pointer[byte]
}

func (d *dropped) AddPage(_ uint64, n Node) { d.leaves = append(d.leaves, weak.Make(&n[0])) }

// TestBuildKeepsNoLeaves: a tree that is built may be larger than the memory.
func TestBuildKeepsNoLeaves(t *testing.T) {
	pages := &dropped{memory: newMemory(t)}
	b := (&Tree{Pages: pages}).Build()
	for i := range 10_000 {
		b.Add(fmt.Appendf(nil, "%0100d", i), nil)
	}
	runtime.GC()
	kept := 0
	for _, leaf := range pages.leaves {
		if leaf.Value() != nil {
			kept++
		}
	}
	if kept > 2 {
		t.Errorf("%d of %d leaves are still in memory", kept, len(pages.leaves))
	}
	b.End()
}

// TestGrowth grows trees at the end, at the beginning and in the middle, and checks that the pages are well
// filled.
func TestGrowth(t *testing.T) {
	const n = 20_000
	for name, place := range map[string]func(i int) uint64{
		"end": func(i int) uint64 { return uint64(i) }, "beginning": func(int) uint64 { return 0 },
		"middle": func(i int) uint64 { return uint64(i / 2) },
	} {
		t.Run(name, func(t *testing.T) {
			tr := &Tree{Pages: newMemory(t)}
			var c Cursor
			for i := range n {
				tr.SeekRank(&c, place(i))
				c.Insert(nil, fmt.Appendf(nil, "element %d", i))
			}
			pages, entries := checkCounts(t, tr, tr.Top)
			if entries != n {
				t.Errorf("%d entries", entries)
			}
			if least := n * 18 / PageBytes; pages > 5*least/2 {
				t.Errorf("%d pages, where %d would do", pages, least)
			}
			tr.SeekRank(&c, place(n-1))
			if want := fmt.Appendf(nil, "element %d", n-1); !bytes.Equal(c.Value(), want) {
				t.Errorf("the last element is %q", c.Value())
			}
		})
	}
}

// TestLongKeys uses keys of which no two fit into a page, and which differ at their ends only. Branches must still
// have more than one child, or the tree would have too many levels.
func TestLongKeys(t *testing.T) {
	const entries = 500
	m := newMemory(t)
	tr := &Tree{Pages: m}
	order := rand.New(rand.NewPCG(1, 2)).Perm(entries)
	key := func(i int) string { return strings.Repeat("x", 3000) + fmt.Sprint(i) }
	var want []pair
	var c Cursor
	for _, i := range order {
		if tr.Seek(&c, []byte(key(i))) {
			t.Fatalf("%d exists already", i)
		}
		c.Insert([]byte(key(i)), nil)
		want = append(want, pair{key(i), ""})
	}
	slices.SortFunc(want, func(a, b pair) int { return strings.Compare(a.key, b.key) })
	checkEntries(t, tr, want)
	tr.SeekRank(&c, 0)
	if c.depth > 8 {
		t.Errorf("%d levels", c.depth)
	}
	for _, i := range order {
		if !tr.Seek(&c, []byte(key(i))) {
			t.Fatalf("%d is missing", i)
		}
		c.Remove()
	}
	checkEntries(t, tr, nil)
	checkPages(t, m, tr)
}

// TestSeparator has the key before a split, the key after it, and the bound between them.
func TestSeparator(t *testing.T) {
	for _, c := range [][3]string{
		{"a", "b", "b"}, {"abc", "abd", "abd"}, {"abc", "b", "b"}, {"ab", "abcd", "abc"}, {"a", "axyz", "ax"},
	} {
		if got := separator([]byte(c[0]), []byte(c[1])); string(got) != c[2] {
			t.Errorf("between %s and %s is %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

// counting counts the pages that are read.
type counting struct {
	*memory
	read int
}

func (c *counting) Page(number uint64) Node {
	c.read++
	return c.memory.Page(number)
}

// TestTrimReadsFewPages cuts ranges out of a tree of thousands of pages.
func TestTrimReadsFewPages(t *testing.T) {
	const entries = 200_000
	for _, r := range [][2]uint64{{0, entries - 10}, {10, entries}, {12_345, 187_654}, {0, entries}} {
		pages := &counting{memory: newMemory(t)}
		tr, g := &Tree{Pages: pages}, Garbage{Pages: pages}
		b := tr.Build()
		for i := range entries {
			b.Add(fmt.Appendf(nil, "%06d", i), []byte("value"))
		}
		b.End()
		removed := uint64(0)
		count := func(_, _ []byte) { removed++ }
		g.Add(tr.Trim(r[0], r[1], Effort{}, count))
		if pages.read > 60 {
			t.Errorf("Trim of %v has read %d pages", r, pages.read)
		}
		for g.Top != 0 {
			before := pages.read
			g.Free(&Effort{Left: 20 * PageBytes}, count)
			if pages.read-before > 40 {
				t.Fatalf("Free has read %d pages", pages.read-before)
			}
		}
		if removed != r[1]-r[0] {
			t.Errorf("%d entries of %v were removed", removed, r)
		}
		checkPages(t, pages.memory, tr)
	}
}

// TestLongKeysStayOutOfBranches inserts long keys that differ early, in three orders.
func TestLongKeysStayOutOfBranches(t *testing.T) {
	const keys = 2000
	for name, order := range map[string]func(i int) int{
		"ascending": func(i int) int { return i }, "descending": func(i int) int { return keys - i },
		"mixed": func(i int) int { return i * 7919 % keys },
	} {
		m := newMemory(t)
		m.short = true
		tr := &Tree{Pages: m}
		for i := range keys {
			var c Cursor
			key := fmt.Appendf(nil, "%05d%3000s", order(i), "")
			tr.Seek(&c, key)
			c.Insert(key, nil)
		}
		branches := 0
		tr.EachPage(func(_ uint64, n Node) {
			if n.IsBranch() {
				branches += len(n)
			}
		})
		if levels := tr.Page(tr.Top).level(); branches > 40*keys || levels > 3 {
			t.Errorf("%s: %d levels of branches have %d bytes", name, levels, branches)
		}
		checkPages(t, m, tr)
	}
}
