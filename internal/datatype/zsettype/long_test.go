package zsettype

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/test/memstore"
)

func xs(n int) string { return strings.Repeat("x", n) }

// memberShapes make a member of a number: short and long ones, with common prefixes that end around the stem, and with
// equal hashes.
var memberShapes = []func(n int) string{
	func(n int) string { return fmt.Sprint("m", n) },
	func(n int) string { return fmt.Sprint("m", n, xs(40)) },
	func(n int) string { return fmt.Sprint("m", n, xs(70)) },
	func(n int) string { return fmt.Sprint("m", n, xs(900)) },
	job,
	func(n int) string { return fmt.Sprint(xs(inlineMax-2), n) },
	func(n int) string { return xs(inlineMax - 3 + n%8) },
	func(n int) string { return xs(n % 3) },
	func(n int) string { return withHash(fmt.Sprintf("%32d", n), uint64(n%3)) },
	func(n int) string { return withHash(fmt.Sprintf("%c%319d", 'a'+n%5, n), uint64(n%3)) },
}

// job returns a member of 2 KB that differs from the others only at its end.
func job(n int) string { return fmt.Sprint(xs(2000), n) }

// withHash appends eight bytes to a text whose length is a multiple of 32. The hash of the result depends only on
// class, because the last steps of XXH64 can be inverted.
func withHash(text string, class uint64) string {
	const p1, p2, p3, p4 = 0x9e3779b185ebca87, 0xc2b2ae3d27d4eb4f, 0x165667b19e3779f9, 0x85ebca77c2b2ae63
	divide := func(n, odd uint64) uint64 {
		inverse := odd
		for range 5 {
			inverse *= 2 - odd*inverse
		}
		return n * inverse
	}
	h := datatype.NameHash(binary.LittleEndian.AppendUint64([]byte(text), 0))
	h = divide(h^h>>32, p3)
	h = divide(h^h>>29^h>>58, p2)
	h = bits.RotateLeft64(divide(h^h>>33-p4, p1), -27)
	return string(binary.LittleEndian.AppendUint64([]byte(text),
		divide(bits.RotateLeft64(divide(h^class, p1), -31), p2)))
}

func TestWithHash(t *testing.T) {
	if datatype.NameHash([]byte(withHash(xs(32), 1))) != datatype.NameHash([]byte(withHash(xs(320), 1))) {
		t.Error("the hashes differ, so the model tests have no collisions")
	}
}

// countingStore counts the bytes of the pages that are read and written.
type countingStore struct {
	*memstore.Store
	read, written int
}

func (s *countingStore) Page(collection, number uint64) btree.Node {
	n := s.Store.Page(collection, number)
	s.read += len(n)
	return n
}

func (s *countingStore) SetPage(collection, number uint64, n btree.Node) uint64 {
	s.written += len(n)
	return s.Store.SetPage(collection, number, n)
}

// TestLongMembersAreStoredOnce also checks that neither neighbours nor new scores write a member again.
func TestLongMembersAreStoredOnce(t *testing.T) {
	const count, size = 200, 50_000
	store := &countingStore{Store: memstore.New(t, &Type)}
	z := Open(store, []byte("k"), nil)
	for i := range 3 * count {
		z.Set(fmt.Append(nil, xs(size), i%count), float64(i%7))
	}
	z.Save()
	if stored := z.trees.Bytes(); stored > count*size*1.05 || store.written > count*size*1.5 {
		t.Errorf("members of %d bytes take %d, and %d were written", count*size, stored, store.written)
	}
	store.read = 0
	z.CountBelow(3, true)
	if store.read >= size {
		t.Errorf("a search by score has read %d bytes", store.read)
	}
	store.Check()
}

// TestTrimOfLongMembersIsBounded checks that trims and sweeps count the texts, which their leaves do not show.
func TestTrimOfLongMembersIsBounded(t *testing.T) {
	const count, size = 100, 300_000
	store, key := &countingStore{Store: memstore.New(t, &Type)}, []byte("k")
	z := Open(store, key, nil)
	for i := range count {
		z.Set(fmt.Append(nil, xs(size), i), float64(i))
	}
	store.read = 0
	z.DeleteRange(5, count-5)
	z.Save()
	if store.read > 4*datatype.TrimEffort {
		t.Errorf("the trim has read %d bytes", store.read)
	}
	for row := store.Lookup(key); row.HasGarbage(); store.PutShared(key, *row) {
		before := row.PageBytes()
		row.Value = Type.Free(store, key, row, &btree.Effort{Left: 1})
		if before-row.PageBytes() >= 2*size {
			t.Fatalf("the least sweep has deleted %d bytes", before-row.PageBytes())
		}
	}
	store.Check()
}

// TestLongMembersOfReleases mixes members that a release has stored in the trees with texts, and adds trimmed members
// of both kinds again.
func TestLongMembersOfReleases(t *testing.T) {
	store, want := memstore.New(t, &Type), zsetModel{}
	set := func(from, to, step, scores int) {
		z := open(store, "k")
		for i := from; i < to; i += step {
			z.Set([]byte(job(i)), float64(i%scores))
			want[job(i)] = float64(i % scores)
		}
		z.Save()
		verifyZSet(t, open(store, "k"), want)
	}
	store.ClusterVersion, store.Halvings = gate.LongMembers-1, 8
	set(0, 400, 2, 3)
	if open(store, "k").hasTexts() {
		t.Fatal("the version before has texts")
	}
	store.ClusterVersion = gate.Next
	set(0, 400, 1, 2)
	for range 2 {
		z := open(store, "k")
		for _, m := range want.sorted()[50:300] {
			delete(want, string(m.Member))
		}
		z.DeleteRange(50, 300)
		z.Save()
		if !z.trees.HasGarbage() || !z.hasTexts() {
			t.Fatal("there is no garbage, or no text")
		}
		store.Sweep()
		set(0, 400, 3, 2)
		store.Copy([]byte("k"), []byte("copy"))
		verifyZSet(t, open(store, "copy"), want)
		set(0, 400, 1, 2)
	}
	store.Check()
	z := open(store, "k")
	verifyZSet(t, z, want)
	if z.byMember().Count != uint64(len(want)) {
		t.Errorf("the tree of members has %d entries, want %d", z.byMember().Count, len(want))
	}
}

// TestEqualHashes mixes short and long members of one hash, which the keys in the member tree do not order.
func TestEqualHashes(t *testing.T) {
	store, want := memstore.New(t, &Type), zsetModel{}
	z := open(store, "k")
	for i := range 200 {
		member := withHash(fmt.Sprintf("%-*d", 32+i%2*320, i*37%200), 1)
		z.Set([]byte(member), float64(i%3))
		want[member] = float64(i % 3)
	}
	z.Save()
	verifyZSet(t, z, want)
	Replace(store, []byte("built"), Collect(store, slices.Values(want.sorted())))
	for _, m := range want.sorted()[20:120] {
		delete(want, string(m.Member))
	}
	for _, key := range []string{"k", "built"} {
		z := open(store, key)
		z.DeleteRange(20, 120)
		z.Save()
		verifyZSet(t, z, want)
	}
	store.Check()
}
