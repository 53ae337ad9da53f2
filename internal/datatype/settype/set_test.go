package settype

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"redoubt/internal/datatype"
	"redoubt/test/memstore"
	"redoubt/test/tier"
)

// setModel is a set of Redis: its members, in order unless they are in a hash table, and its encoding.
type setModel struct {
	members []string
	form    string // "": the set does not exist
}

func isInt(member string) bool {
	n, err := strconv.ParseInt(member, 10, 64)
	return err == nil && strconv.FormatInt(n, 10) == member
}

func (m *setModel) add(member string, p *datatype.Packing) bool {
	if slices.Contains(m.members, member) {
		return false
	}
	before, longest := int64(len(m.members)), int64(len(member))
	m.members = append(m.members, member)
	if m.form == "" {
		m.form = "intset"
	}
	if m.form == "intset" && before > 0 && !isInt(member) {
		longest = max(longest, int64(len(m.members[0])), int64(len(m.members[before-1])))
	}
	switch {
	case m.form == "intset" && isInt(member):
		at, _ := slices.BinarySearchFunc(m.members[:before], member, func(a, b string) int {
			x, _ := strconv.ParseInt(a, 10, 64)
			y, _ := strconv.ParseInt(b, 10, 64)
			return cmp.Compare(x, y)
		})
		m.members = slices.Insert(m.members[:before], at, member)
		if before >= p.IntsetEntries {
			m.form = "hashtable"
		}
	case m.form != "hashtable" && before < p.SetEntries && longest <= p.SetValue:
		m.form = "listpack"
	default:
		m.form = "hashtable"
	}
	return true
}

func (m *setModel) remove(member string) bool {
	i := slices.Index(m.members, member)
	if i >= 0 {
		m.members = slices.Delete(m.members, i, i+1)
	}
	if len(m.members) == 0 {
		m.form = ""
	}
	return i >= 0
}

func open(store *memstore.Store, key string) *Value {
	return Open(store, []byte(key), store.Lookup([]byte(key)))
}

// checkSet reads a set in all ways and compares it with the model.
func checkSet(t memstore.T, s *Value, m *setModel) {
	t.Helper()
	var got []string
	s.All(func(member []byte) bool {
		got = append(got, string(member))
		return true
	})
	for i, member := range got {
		if string(s.At(int64(i))) != member || !s.Has([]byte(member)) {
			t.Fatalf("At(%d) is %.30q, All has %.30q", i, s.At(int64(i)), member)
		}
	}
	var scanned []string
	for cursor, pages := uint64(0), 0; pages == 0 || cursor != 0; pages++ {
		left := 7
		cursor = s.Scan(cursor, func(member []byte) bool {
			scanned = append(scanned, string(member))
			left--
			return left > 0
		})
	}
	if !slices.Equal(scanned, got) || s.Len() != int64(len(got)) {
		t.Fatalf("%d members, Scan has %d, Len says %d", len(got), len(scanned), s.Len())
	}
	s.From(s.Len()/2, func(member []byte) bool {
		if string(member) != got[s.Len()/2] {
			t.Fatalf("From the middle begins with %.30q", member)
		}
		return false
	})
	want := slices.Clone(m.members)
	if s.Large() || s.dict.Trees != nil && !s.Intset() {
		slices.Sort(got)
		slices.Sort(want)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("members %.200q, want %.200q", got, want)
	}
	form := map[bool]string{false: "listpack", true: "hashtable"}[s.Large()]
	if s.Intset() {
		form = "intset"
	}
	if m.form != "" && form != m.form {
		t.Fatalf("%d members are in a %s, want %s", len(got), form, m.form)
	}
}

// TestSet changes sets of all encodings and models in the same way.
func TestSet(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		store := memstore.Draw(rt, &Type)
		names := []string{"a", "b", "c"}
		want := map[string]*setModel{"a": {}, "b": {}, "c": {}}
		for range rapid.IntRange(1, 12).Draw(rt, "entries") {
			key, to := rapid.SampledFrom(names).Draw(rt, "key"), rapid.SampledFrom(names).Draw(rt, "to")
			store.Vary(rt)
			switch op := rapid.IntRange(0, 9).Draw(rt, "op"); {
			case op == 0:
				store.Delete([]byte(key))
				want[key] = &setModel{}
			case op == 1 && key != to && store.Rename([]byte(key), []byte(to)):
				want[to], want[key] = want[key], &setModel{}
			case op == 2 && key != to && want[key].form != "":
				store.Copy([]byte(key), []byte(to))
				want[to] = &setModel{slices.Clone(want[key].members), want[key].form}
			case op == 3:
				retainMembers(rt, store, key, want[key])
			default:
				changeMembers(rt, store, key, want[key], op < 6)
			}
		}
		store.Check()
		for _, key := range names {
			checkSet(rt, open(store, key), want[key])
			store.Delete([]byte(key))
		}
		store.Check()
	})
}

// changeMembers adds members to a set, or deletes most of them.
func changeMembers(rt *rapid.T, store *memstore.Store, key string, want *setModel, remove bool) {
	s := open(store, key)
	kind := rapid.SampledFrom([]string{"", "", "member ", strings.Repeat("long ", 14), strings.Repeat("x", 3000)}).Draw(
		rt, "kind")
	from := rapid.IntRange(-600, 600).Draw(rt, "from")
	step := rapid.SampledFrom([]int{1, -1, 7}).Draw(rt, "step")
	steps := rapid.IntRange(1, rapid.SampledFrom([]int{5, 130, 700}).Draw(rt, "most")).Draw(rt, "steps")
	for i := range steps {
		member := fmt.Sprint(kind, from+i*step)
		if remove {
			if got := s.Delete([]byte(member)); got != want.remove(member) {
				rt.Fatalf("Remove %.20s: %v", member, got)
			}
		} else if got := s.Add([]byte(member)); got != want.add(member, store.Packing()) {
			rt.Fatalf("Add %.20s: %v", member, got)
		}
		if s.Has([]byte(member)) == remove {
			rt.Fatalf("Has %.20s: %v", member, remove)
		}
		if len(want.members) == 0 { // the next member would begin a new set
			break
		}
	}
	s.Save()
	checkSet(rt, open(store, key), want)
	if (store.Lookup([]byte(key)) == nil) != (len(want.members) == 0) {
		rt.Fatalf("of a set with %d members there is a row or none", len(want.members))
	}
}

// retainMembers keeps a few members of a set.
func retainMembers(rt *rapid.T, store *memstore.Store, key string, want *setModel) {
	s := open(store, key)
	if s.Len() == 0 {
		return
	}
	store.SetExpire([]byte(key), 1<<40)
	s = open(store, key)
	ranks := rapid.SliceOfNDistinct(rapid.Int64Range(0, s.Len()-1), 1, 200, rapid.ID).Draw(rt, "ranks")
	slices.Sort(ranks)
	kept := &setModel{}
	if want.form != "intset" {
		kept.form = "listpack"
	}
	for _, rank := range ranks {
		kept.add(string(s.At(rank)), store.Packing())
	}
	removed := 0
	s.Retain(ranks, true, func(member []byte) {
		if slices.Contains(kept.members, string(member)) {
			rt.Fatalf("%.20s is removed, too", member)
		}
		removed++
	})
	s.Save()
	if removed+len(ranks) != len(want.members) {
		rt.Fatalf("%d are removed, %d stay of %d", removed, len(ranks), len(want.members))
	}
	*want = *kept
	if row := store.Lookup([]byte(key)); row.ExpireAt != 1<<40 {
		rt.Fatalf("the expiry time became %d", row.ExpireAt)
	}
}

// TestSetExpect checks that the number of arguments decides about a hash table, as in Redis, whatever the
// arguments are.
func TestSetExpect(t *testing.T) {
	for _, c := range []struct {
		has, first string
		count      int
		want       string
	}{
		{"", "1", 512, "intset"}, {"", "1", 513, "hashtable"}, {"", "x", 128, "listpack"}, {"", "x", 129, "hashtable"},
		{"1", "x", 512, "listpack"}, {"1", "x", 513, "hashtable"}, {"x", "1", 128, "listpack"},
		{"x", "1", 129, "hashtable"},
	} {
		store := memstore.New(t, &Type)
		s := open(store, "k")
		if c.has != "" {
			s.Add([]byte(c.has))
		}
		s.Expect([]byte(c.first), c.count)
		s.Add([]byte(c.first))
		s.Save()
		form := setModel{form: c.want}
		for _, m := range []string{c.has, c.first} {
			if m != "" {
				form.members = append(form.members, m)
			}
		}
		checkSet(t, open(store, "k"), &form)
	}
}

// TestLargeIntset has an intset that is too large for its row. It keeps its order, and can get any other
// encoding.
func TestLargeIntset(t *testing.T) {
	tier.E2E(t)
	if testing.Short() {
		t.Skip("builds large sets one member at a time")
	}
	const most = 11_000
	for _, next := range []string{"one more", "x", "remove"} {
		store := memstore.New(t, &Type)
		want := setModel{form: "intset"}
		store.Thresholds = datatype.Packing{IntsetEntries: most, SetEntries: most + 1, SetValue: 64}
		s := open(store, "k")
		for i := range most {
			n := -most/2 + i*7919%most // most and 7919 have no common divisor
			if member := strconv.AppendInt(nil, int64(n), 10); !s.Add(member) || s.Add(member) {
				t.Fatalf("%d is not new, or new twice", n)
			}
			want.members = append(want.members, strconv.Itoa(-most/2+i))
		}
		s.Save()
		s = open(store, "k")
		checkSet(t, s, &want)
		switch next {
		case "one more":
			s.Add([]byte(strconv.Itoa(most)))
			want.form, want.members = "hashtable", append(want.members, strconv.Itoa(most))
		case "x":
			s.Add([]byte("x"))
			want.form, want.members = "listpack", append(want.members, "x")
		default:
			if s.Delete([]byte("x")) || !s.Delete([]byte(want.members[3])) {
				t.Error("the wrong members are removed")
			}
			want.members = slices.Delete(want.members, 3, 4)
		}
		s.Save()
		store.Check()
		checkSet(t, open(store, "k"), &want)
		store.Delete([]byte("k"))
		store.Check()
	}
}

// TestFilledTwice checks that the pages of the first filling are deleted, as SINTERSTORE needs it.
func TestFilledTwice(t *testing.T) {
	store := memstore.New(t, &Type)
	var members [][]byte
	for i := range 3000 {
		members = append(members, fmt.Appendf(nil, "member %d", i))
	}
	s := open(store, "s")
	s.Fill(slices.Values(members))
	s.Fill(slices.Values(members))
	s.Save()
	if s.Len() != 3000 {
		t.Errorf("%d members", s.Len())
	}
	store.Check()
}
