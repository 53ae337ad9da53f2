package partition

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/search/vector"
	"redoubt/test/memstore"
	"redoubt/test/tier"
)

func newStorage(t *testing.T, metric vector.Metric) Storage {
	store := memstore.New(t)
	trees := datatype.NewTrees(store)
	return Storage{
		Meter:  store,
		Rows:   &trees.Tree[0],
		Places: &trees.Tree[1],
		Prefix: []byte("f"),
		Coder:  &vector.Coder{Space: vector.Space{Type: vector.Float32, Dimensions: 4, Metric: metric}},
	}
}

// check compares the stored tree with the codes that it should have, and looks for entries that nothing refers to.
func check(t *testing.T, s Storage, want map[uint64]string) {
	t.Helper()
	tree := Open(s)
	got := map[uint64]string{}
	var chunks, places uint64
	var visit func(partition, level uint64)
	visit = func(partition, level uint64) {
		if size := s.size(partition); size > membersMax+8 || size < membersMin && partition != tree.root {
			t.Fatalf("a partition of level %d has %d members", level, size)
		}
		for range s.chunks(new(btree.Cursor), partition) {
			chunks++
		}
		s.scan(partition, func(member uint64, code []byte) {
			var c btree.Cursor
			if !s.Places.Seek(&c, s.key(member)) || binary.BigEndian.Uint64(c.Value()) != partition {
				t.Fatalf("member %x has no place, or a wrong one", member)
			}
			places++
			if level > 0 {
				visit(member, level-1)
			} else {
				got[member] = string(code)
			}
		})
	}
	visit(tree.root, tree.height)
	if !maps.Equal(got, want) || places != s.Places.Count || 1+chunks != s.Rows.Count {
		t.Fatalf("reached %d of %d vectors, %d of %d places, and %d of %d chunks",
			len(got), len(want), places, s.Places.Count, chunks, s.Rows.Count-1)
	}
}

// driftingVector is mostly near the vectors with similar numbers. Some are equal, zero, or not tame.
func driftingVector(r *rand.Rand, space vector.Space, number uint64) []float64 {
	v := make([]float64, space.Dimensions)
	if odd := []float64{0, 1, 1e30, math.NaN()}; r.IntN(10) == 0 {
		v[0] = odd[r.IntN(len(odd))]
		return space.Prepare(v)
	}
	for i := range v {
		v[i] = float64(r.IntN(2000) - 1000)
	}
	v[1] += float64(number / 4)
	return space.Prepare(v)
}

// TestGrowthAndDecay fills a tree to three levels and empties it. It also pins the stored bytes and the cost, which
// make arm compares on another CPU.
func TestGrowthAndDecay(t *testing.T) {
	tier.E2E(t)
	sum := sha256.New()
	for _, metric := range []vector.Metric{vector.L2, vector.Cosine, vector.IP} {
		r := rand.New(rand.NewPCG(1, 2))
		s := newStorage(t, metric)
		Open(s).SetProgress(0)
		want := map[uint64]string{}
		remove := func(number uint64) {
			Open(s).RemoveRange(number, number+1)
			delete(want, number)
		}
		for number := uint64(0); Open(s).height < 2 || number%2000 != 0; number++ {
			v := driftingVector(r, s.Coder.Space, number)
			code := s.Coder.AppendCode(nil, v)
			Open(s).Insert(number, code)
			want[number] = string(code)
			found := false
			Open(s).Walk(v, nil).Probe(func(n uint64, _ []byte) {
				found = found || n == number
			})
			if !found {
				t.Fatalf("%s: the first probe misses the new vector %d", metric, number)
			}
			if number%8 == 0 {
				remove(r.Uint64N(number + 1))
			}
		}
		check(t, s, want)
		s.Rows.EachPage(func(_ uint64, n btree.Node) { sum.Write(n) })
		for i, number := range slices.Sorted(maps.Keys(want)) {
			remove(number)
			if i%2000 == 0 {
				check(t, s, want)
			}
		}
		check(t, s, want)
		if height := Open(s).height; height != 0 {
			t.Errorf("%s: the empty tree has the height %d", metric, height)
		}
		fmt.Fprint(sum, s.Meter.Cost())
	}
	if got, want := fmt.Sprintf("%.8x", sum.Sum(nil)), "dc4cc6b63f453196"; got != want {
		t.Errorf("the digest is %s, want %s", got, want)
	}
}
