package slots

import (
	"math/rand/v2"
	"testing"
)

func TestSlotsAreThoseOfRedisCluster(t *testing.T) {
	for key, want := range map[string]uint16{
		"": 0, "foo": 12182, "123456789": 12739, "{user1000}.following": Of([]byte("user1000")),
		"foo{}{bar}": wholeSlot("foo{}{bar}"), "foo{{bar}}zap": Of([]byte("{bar")), "{": wholeSlot("{"),
	} {
		if got := Of([]byte(key)); got != want {
			t.Errorf("%q: slot %d, want %d", key, got, want)
		}
	}
}

// wholeSlot returns the slot of a key without a tag, computed bit by bit.
func wholeSlot(key string) (crc uint16) {
	for _, c := range []byte(key) {
		crc ^= uint16(c) << 8
		for range 8 {
			if crc&0x8000 != 0 {
				crc = crc<<1 ^ 0x1021
			} else {
				crc <<= 1
			}
		}
	}
	return crc % Count
}

// randomSet returns a set of a few ranges, many of which end at the border of a word, and the same set as flags.
func randomSet(r *rand.Rand) (s Set, flags [Count]bool) {
	for range r.IntN(6) {
		first := max(r.IntN(Count/64+1)*64-r.IntN(3), 0) % Count
		last := min(first+r.IntN(3)*64+r.IntN(3), Count-1)
		s = s.Union(Range{uint16(first), uint16(last)}.Set())
		for slot := first; slot <= last; slot++ {
			flags[slot] = true
		}
	}
	return s, flags
}

func TestSetsAgreeWithFlags(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		a, inA := randomSet(r)
		b, inB := randomSet(r)
		union := a.Union(b)
		without := a.Without(b)
		both := a.Intersect(b)
		var added Set
		next := Count
		for slot := Count - 1; slot >= 0; slot-- {
			s := uint16(slot)
			x := inA[slot]
			y := inB[slot]
			if x {
				added.Add(s)
				next = slot
			}
			if a.Has(s) != x || union.Has(s) != (x || y) || without.Has(s) != (x && !y) || both.Has(s) != (x && y) {
				t.Fatalf("slot %d of %s and %s", slot, a, b)
			}
			if slot%61 == 0 && a.Next(slot) != next {
				t.Fatalf("%s: %d follows %d, want %d", a, a.Next(slot), slot, next)
			}
		}
		size, end := 0, -2
		for part := range a.Ranges() {
			if !part.Valid() || !a.Covers(part) || int(part.First) <= end+1 {
				t.Fatalf("%s has the range %s", a, part)
			}
			size, end = size+part.Len(), int(part.Last)
		}
		var parsed Set
		text, _ := a.MarshalText()
		if err := parsed.UnmarshalText(text); err != nil || parsed != a || added != a || size != a.Len() ||
			a.Empty() != (size == 0) {
			t.Fatalf("%s: parsed as %s, %v, with %d slots in its ranges", a, parsed, err, size)
		}
	}
}

func TestText(t *testing.T) {
	for _, text := range []string{"", "0", "16383", "0-16383", "1,3-64,127-128"} {
		var s Set
		if err := s.UnmarshalText([]byte(text)); err != nil || s.String() != text {
			t.Errorf("%q becomes %q, %v", text, s, err)
		}
	}
	for _, text := range []string{
		",", "1,", "-1", "1-", "2-1", "16384", "0-16384", "3,2", "1-5,5", "a", "1-2-3", " 1",
	} {
		if new(Set).UnmarshalText([]byte(text)) == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
