package zsettype

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/test/memstore"
)

func open(store *memstore.Store, key string) *Value {
	return Open(store, []byte(key), store.Lookup([]byte(key)))
}

// show is an element as text, by which -0 and 0 differ.
func (m ScoredMember) show() string {
	return fmt.Sprintf("%.30q %v %d %x", m.Member, m.Score, len(m.Member), crc32.ChecksumIEEE(m.Member))
}

// zsetModel is what should be in a sorted set.
type zsetModel map[string]float64

func (w zsetModel) sorted() []ScoredMember {
	var all []ScoredMember
	for member, score := range w {
		all = append(all, ScoredMember{[]byte(member), score})
	}
	slices.SortFunc(all, ScoredMember.Compare)
	return all
}

// verifyZSet reads a sorted set by all ways there are.
func verifyZSet(t memstore.T, z *Value, model zsetModel) {
	t.Helper()
	want := model.sorted()
	if z.Len() != int64(len(want)) {
		t.Fatalf("%d members, want %d", z.Len(), len(want))
	}
	i := 0
	same := func(m ScoredMember) {
		t.Helper()
		if i < 0 || i >= len(want) || m.show() != want[i].show() {
			t.Fatalf("place %d of %d is %s", i, len(want), m.show())
		}
	}
	z.Ascend(0, func(m ScoredMember) bool {
		same(m)
		i++
		return true
	})
	if i != len(want) {
		t.Fatalf("Ascend has %d of %d", i, len(want))
	}
	z.Descend(z.Len()-1, func(m ScoredMember) bool {
		i--
		same(m)
		return true
	})
	if i != 0 {
		t.Fatalf("Descend leaves %d", i)
	}
	for i = 0; i < len(want); i += 1 + len(want)/50 {
		m := want[i]
		if rank, score, found := z.Rank(m.Member); !found || rank != int64(i) || score != m.Score {
			t.Fatalf("%s has rank %d, want %d", m.show(), rank, i)
		}
		z.Ascend(int64(i), func(m ScoredMember) bool {
			same(m)
			return false
		})
		z.Descend(int64(i), func(m ScoredMember) bool {
			same(m)
			return false
		})
		verifySearch(t, z, want, m)
	}
	if _, _, found := z.Rank([]byte("none")); found {
		t.Fatalf("Rank finds what is not there")
	}
	verifyZSetScan(t, z, model)
	verifyHashWalk(t, z, want)
}

// verifySearch looks for what is beside an element.
func verifySearch(t memstore.T, z *Value, want []ScoredMember, m ScoredMember) {
	t.Helper()
	shorter := ScoredMember{m.Member[:len(m.Member)*9/10], m.Score}
	counts := []int64{
		z.CountBelow(m.Score, false), z.CountBelow(m.Score, true), z.CountBefore(m) + 1, z.CountBefore(shorter),
	}
	for i, is := range []func(o ScoredMember) bool{
		func(o ScoredMember) bool { return o.Score >= m.Score },
		func(o ScoredMember) bool { return o.Score > m.Score },
		func(o ScoredMember) bool { return o.Compare(m) > 0 },
		func(o ScoredMember) bool { return o.Compare(shorter) >= 0 },
	} {
		place := slices.IndexFunc(want, is)
		if place < 0 {
			place = len(want)
		}
		if got := z.First(0, is); got != int64(place) || counts[i] != got {
			t.Fatalf("search %d by %s: First is %d, the count %d, want %d", i, m.show(), got, counts[i], place)
		}
		not := func(o ScoredMember) bool { return !is(o) }
		if got := z.Last(z.Len(), not); got != int64(place-1) {
			t.Fatalf("Last by %s is %d, want %d", m.show(), got, place-1)
		}
	}
}

func verifyZSetScan(t memstore.T, z *Value, want zsetModel) {
	t.Helper()
	scanned := 0
	for cursor := uint64(0); ; {
		left := 7
		cursor = z.Scan(cursor, func(m ScoredMember) bool {
			scanned++
			left--
			if score, is := want[string(m.Member)]; !is || score != m.Score {
				t.Fatalf("Scan has %s", m.show())
			}
			return left > 0
		})
		if cursor == 0 {
			break
		}
	}
	if scanned != len(want) {
		t.Fatalf("Scan has %d of %d members", scanned, len(want))
	}
}

func verifyHashWalk(t memstore.T, z *Value, want []ScoredMember) {
	t.Helper()
	slices.SortFunc(want, func(a, b ScoredMember) int {
		return cmp.Or(cmp.Compare(datatype.NameHash(a.Member), datatype.NameHash(b.Member)),
			bytes.Compare(a.Member, b.Member))
	})
	for w := z.HashWalk(); !w.done; w.next() {
		if len(want) == 0 || !bytes.Equal(w.member.Member, want[0].Member) || w.member.Score != want[0].Score {
			t.Fatalf("the walk has %s, with %d members left", w.member.show(), len(want))
		}
		want = want[1:]
	}
	if len(want) > 0 {
		t.Fatalf("the walk leaves %d members", len(want))
	}
}

// zsetCase is a random test of sorted sets and their models.
type zsetCase struct {
	*rapid.T
	want    map[string]zsetModel
	members *rapid.Generator[string]
	scores  *rapid.Generator[float64]
}

// TestZSet does random things to sorted sets that are small, become large, are renamed, copied, overwritten and
// emptied, and to maps.
func TestZSet(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		store := memstore.Draw(rt, &Type)
		shapes := rapid.SliceOfN(rapid.SampledFrom(memberShapes), 1, 4).Draw(rt, "shapes")
		number := rapid.IntRange(1, rapid.SampledFrom([]int{5, 100, 140, 2000}).Draw(rt, "members"))
		c := &zsetCase{T: rt, want: map[string]zsetModel{},
			members: rapid.Map(number, func(n int) string { return shapes[n%len(shapes)](n) }),
			scores: rapid.OneOf(rapid.SampledFrom([]float64{0, math.Copysign(0, -1), 1, -1, math.Inf(1), math.Inf(-1),
				math.MaxFloat64, -math.MaxFloat64, 5e-324, -5e-324}), rapid.Float64Range(-10, 10))}
		if rapid.Bool().Draw(rt, "equal scores") {
			c.scores = rapid.SampledFrom([]float64{0, math.Copysign(0, -1), 1})
		}
		keys := rapid.SampledFrom([]string{"a", "b", "c"})
		for range rapid.IntRange(1, 15).Draw(rt, "entries") {
			c.step(store, keys.Draw(rt, "key"), keys.Draw(rt, "to"))
		}
		verifyZSet(rt, open(store, "a"), c.want["a"]) // with its garbage
		store.Check()
		for _, key := range []string{"a", "b", "c"} {
			verifyZSet(rt, open(store, key), c.want[key])
			store.Delete([]byte(key))
		}
		store.Check()
	})
}

func (c *zsetCase) step(store *memstore.Store, key, to string) {
	store.Vary(c.T)
	if rapid.IntRange(0, 9).Draw(c.T, "upgrade") == 9 {
		store.ClusterVersion = gate.Next
	}
	switch op := rapid.IntRange(0, 14).Draw(c.T, "op"); {
	case memstore.ChangeKey(store, op, c.want, key, to, maps.Clone):
	case op == 3:
		c.store(store, key, to)
	case op == 4:
		store.SetExpire([]byte(key), 1<<40)
	default:
		c.change(store, key, op)
	}
	if len(c.want[key]) == 0 {
		delete(c.want, key)
		if store.Lookup([]byte(key)) != nil {
			c.Fatalf("an empty sorted set is still there")
		}
	}
}

// store puts the upper half of a set in place of another one.
func (c *zsetCase) store(store *memstore.Store, key, from string) {
	all := c.want[from].sorted()
	half := all[len(all)/2:]
	source := slices.Clone(half)
	if rapid.Bool().Draw(c.T, "shuffled") {
		source = rapid.Permutation(source).Draw(c.T, "source")
	}
	Replace(store, []byte(key),
		collectMembers(slices.Values(source), rapid.SampledFrom([]int{1, 10_000, 1 << 30}).Draw(c.T, "most"), 1000))
	c.want[key] = zsetModel{}
	large := open(store, key).Large()
	for _, m := range half {
		c.set(key, m.Member, m.Score, large)
	}
}

// set is what happens to the model. A small set has no -0.
func (c *zsetCase) set(key string, member []byte, score float64, large bool) {
	if old, had := c.want[key][string(member)]; had && old == score {
		return
	}
	if score == 0 && !large {
		score = 0
	}
	c.want[key][string(member)] = score
}

// change gives members of a set scores, or deletes most of them.
func (c *zsetCase) change(store *memstore.Store, key string, op int) {
	z := open(store, key)
	if c.want[key] == nil {
		c.want[key] = zsetModel{}
	}
	for range rapid.IntRange(1, 300).Draw(c.T, "steps") {
		member := []byte(c.members.Draw(c.T, "member"))
		old, had := c.want[key][string(member)]
		switch {
		case op < 7:
			if z.Delete(member) != had {
				c.Fatalf("Delete %.20q: not %v", member, had)
			}
			delete(c.want[key], string(member))
		case op == 7:
			c.deleteRange(z, key)
		default:
			score := c.scores.Draw(c.T, "score")
			z.Update(member, func(is float64, found bool) (float64, bool) {
				if found != had || is != old {
					c.Fatalf("Update of %.20q: %v %v, want %v %v", member, is, found, old, had)
				}
				return score, true
			})
			c.set(key, member, score, z.Large())
			if got, ok := z.Score(member); !ok || got != score {
				c.Fatalf("Score %.20q after Set: %v", member, got)
			}
		}
	}
	z.Save()
}

func (c *zsetCase) deleteRange(z *Value, key string) {
	n := int(z.Len())
	from := rapid.IntRange(0, n).Draw(c.T, "from")
	to := min(n, from+rapid.IntRange(0, rapid.SampledFrom([]int{20, 20, 200}).Draw(c.T, "longest")).Draw(c.T, "size"))
	for _, m := range c.want[key].sorted()[from:to] {
		delete(c.want[key], string(m.Member))
	}
	z.DeleteRange(int64(from), int64(to))
}

// TestZSetOrder: the keys of the score tree are in the order of the scores, and give them back.
func TestZSetOrder(t *testing.T) {
	scores := []float64{math.Inf(-1), -math.MaxFloat64, -1, -5e-324, 0, 5e-324, 1, math.MaxFloat64, math.Inf(1)}
	treeScore := func(m ScoredMember) []byte { return appendKey(nil, orderOfScores, m, 0) }
	for i, score := range scores {
		key := treeScore(ScoredMember{[]byte("m"), score})
		if back := scoredKey(key); back.Score != score || string(back.Member) != "m" {
			t.Errorf("%v comes back as %s", score, back.show())
		}
		if i > 0 && bytes.Compare(treeScore(ScoredMember{[]byte("z"), scores[i-1]}), key) >= 0 {
			t.Errorf("%v is not above %v", score, scores[i-1])
		}
	}
	if a, b := treeScore(ScoredMember{nil, math.Copysign(0, -1)}), treeScore(ScoredMember{}); !bytes.Equal(a, b) {
		t.Errorf("the zeros have different keys")
	}
}

// TestZSetEncoding: when Redis would make a skiplist.
func TestZSetEncoding(t *testing.T) {
	store := memstore.New(t, &Type)
	z := open(store, "k")
	for i := range int(datatype.DefaultPacking.ZSetEntries) {
		z.Set(fmt.Append(nil, i), float64(i))
	}
	z.Expect(int(datatype.DefaultPacking.ZSetEntries))
	if z.Large() {
		t.Errorf("%d members are large", z.Len())
	}
	z.Set([]byte("one more"), math.Copysign(0, -1))
	z.Save()
	z = open(store, "k")
	if score, _ := z.Score([]byte("one more")); !z.Large() || !math.Signbit(score) {
		t.Errorf("large %v, score %v", z.Large(), score)
	}
	z.DeleteRange(1, z.Len())
	z.Save()
	z = open(store, "k")
	if !z.Large() || z.Len() != 1 {
		t.Errorf("large %v, %d members", z.Large(), z.Len())
	}
	z = open(store, "expected")
	z.Expect(int(datatype.DefaultPacking.ZSetEntries) + 1)
	z.Set([]byte("m"), 1)
	z.Save()
	if !open(store, "expected").Large() {
		t.Errorf("a set that was expected to be large is not")
	}
	store.Check()
}

// TestTrimLeavesGarbage trims a large set, whose trimmed members must not be found before, during or after the sweeps.
func TestTrimLeavesGarbage(t *testing.T) {
	store := memstore.New(t, &Type)
	store.Halvings = 8
	z, want := open(store, "k"), zsetModel{}
	for i := range 6000 {
		z.Set(fmt.Append(nil, "member ", i), float64(i))
		if i >= 1500 {
			want[fmt.Sprint("member ", i)] = float64(i)
		}
	}
	z.DeleteRange(0, 1500)
	z.Set([]byte("member 700"), 700) // it is in the garbage, too
	want["member 700"] = 700
	z.Save()
	if !store.Lookup([]byte("k")).HasGarbage() {
		t.Fatal("the trim has left no garbage")
	}
	store.Copy([]byte("k"), []byte("copy"))
	verifyZSet(t, open(store, "k"), want)
	store.Sweep()
	verifyZSet(t, open(store, "k"), want)
	store.Check()
	for _, key := range []string{"k", "copy"} {
		verifyZSet(t, open(store, key), want)
		if n := open(store, key).byMember().Count; n != uint64(len(want)) {
			t.Errorf("the tree of members of %s has %d entries, want %d", key, n, len(want))
		}
	}
}
