package changeset

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"redoubt/fsm/internal/cache"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

func put(s *Set, key, value string, expireAt int64) {
	name := []byte(key)
	c := s.Find(0, 7, name) // all keys have the same hash
	if c == nil {
		c = s.Add(0, 7, name, nil, &layout.RowInfo{})
	}
	s.SetRow(c, &datatype.Row{Kind: datatype.String, Value: []byte(value), ExpireAt: expireAt}, 0)
}

func contents(s *Set) map[string]string {
	all := map[string]string{}
	for c := range s.Dirty {
		all[string(c.Key)] = string(s.Find(0, 7, c.Key).Row.Value)
	}
	return all
}

// TestNestedAttempts compares a set with a map through random attempts that are kept or undone.
func TestNestedAttempts(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	s, want := New(), map[string]string{}
	var attempt func(depth int)
	attempt = func(depth int) {
		var start Savepoint
		s.Save(&start)
		before, bytes := maps.Clone(want), s.Bytes()
		for range random.IntN(5) {
			if depth < 3 && random.IntN(3) == 0 {
				attempt(depth + 1)
				continue
			}
			key, value := fmt.Sprint(random.IntN(30)), fmt.Sprint(random.Uint32())
			s.FreeReplaced()
			put(s, key, value, 0)
			want[key] = value
		}
		if random.IntN(2) == 0 {
			s.Keep(&start)
		} else {
			s.Rollback(&start)
			if s.Bytes() != bytes {
				t.Fatalf("%d bytes after a rollback, want %d", s.Bytes(), bytes)
			} else {
				want = before
			}
		}
		if got := contents(s); !maps.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	}
	for range 300 {
		attempt(0)
	}
	s.Reset()
	if len(contents(s)) != 0 || s.Bytes() != 0 {
		t.Error("changes are left after Reset")
	}
}

// TestExpiryIndexIsBounded changes the expiry time of one key all the time.
func TestExpiryIndexIsBounded(t *testing.T) {
	s := New()
	put(s, "other", "v", 5)
	for at := range int64(3 * indexSlack) {
		put(s, "key", "v", 10+at)
	}
	first, _ := s.Expiries(layout.ExpiryRow{})()
	if string(first.Key) != "other" || s.EarliestExpiry() != 5 || s.expiring.size > indexSlack+10 {
		t.Errorf("the index has %d rows and begins with %+v", s.expiring.size, first)
	}
}

// A search yields the rows of its space in order, and sorts few more than it yields.
func TestExpiriesAreSortedOnDemand(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	s := New()
	var all []layout.ExpiryRow
	for round := range 4 {
		for i := range 5000 {
			key := fmt.Appendf(nil, "{%d}%d-%d", i%7, round, i)
			space := uint32(i % 2)
			at := 1 + random.Int64N(3)
			hash := layout.KeyHash(key[:len(key)-1]) // some keys share a position
			s.SetRow(s.Add(space, hash, key, nil, &layout.RowInfo{}),
				&datatype.Row{Kind: datatype.String, ExpireAt: at}, 0)
			if space == 1 {
				all = append(all, layout.ExpiryRow{
					Space:    space,
					At:       at,
					Position: layout.KeyPosition(key, hash),
					Key:      key,
				})
			}
		}
		slices.SortFunc(all, layout.ExpiryRow.Compare)
		want := all[round*100:]
		if round < 3 {
			want = want[:200]
		}
		next := s.Expiries(want[0])
		for i := range want {
			if row, ok := next(); !ok || row.Compare(want[i]) != 0 {
				t.Fatalf("round %d: row %d is %+v, want %+v", round, i, row, want[i])
			}
		}
		if sorted := s.expiring.tree.Len(); round < 3 && sorted > 1000 {
			t.Errorf("round %d: %d rows were sorted", round, sorted)
		}
		if _, ok := next(); ok != (round < 3) {
			t.Errorf("round %d: there are more rows: %v", round, ok)
		}
	}
}

func TestPendingIsACopy(t *testing.T) {
	s := New()
	put(s, "key", "old", 0)
	var p Pending
	p.Add(s, s.At(0))
	put(s, "key", "new", 0)
	s.FreeReplaced()
	if row, changed := p.Find(0, []byte("key")); !changed || string(row.Value) != "old" {
		t.Errorf("got %v, %v", row, changed)
	}
}

func TestSerialsWrapAround(t *testing.T) {
	s := New()
	put(s, "key", "old", 0)
	s.undo.serials = math.MaxUint32 - 1
	for range 3 {
		var start Savepoint
		s.Save(&start)
		put(s, "key", "new", 0)
		s.Rollback(&start)
		if contents(s)["key"] != "old" {
			t.Fatalf("attempt %d was not undone", s.undo.serials)
		}
	}
}

// TestDrainHandsMemoryOn: the changes of a large call get into a write buffer without being allocated again.
func TestDrainHandsMemoryOn(t *testing.T) {
	const early, keys = 300, 40_000
	s, heir := New(), New()
	move := func(*Change) {}
	var names []cache.Name
	for i := range keys {
		if i == early {
			s.Drain(heir, move)
		}
		key := fmt.Append(nil, i)
		names = append(names, cache.Name{Hash: layout.KeyHash(key), Key: key})
		s.SetRow(s.Add(0, names[i].Hash, key, nil, &layout.RowInfo{}), &datatype.Row{Kind: datatype.String}, 0)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	s.Drain(heir, move)
	runtime.ReadMemStats(&after)
	if perKey := (after.TotalAlloc - before.TotalAlloc) / keys; perKey > 10 {
		t.Errorf("%d bytes were allocated for each key", perKey)
	}
	for i, e := range names {
		if heir.Find(0, e.Hash, e.Key) != heir.At(int32(i)) || s.Find(0, e.Hash, e.Key) != nil {
			t.Fatalf("key %s has not moved to its place", e.Key)
		}
	}
}

func TestWrittenCountsARowOncePerUnit(t *testing.T) {
	s := New()
	s.undo.serials = math.MaxUint32 - 5
	c := s.Add(1, 1, []byte("key"), nil, new(layout.RowInfo))
	for range 3 {
		var unit, attempt Savepoint
		s.ResetCharged()
		s.Save(&unit)
		for i, end := range []func(*Savepoint){s.Rollback, s.Keep, s.Keep, s.Rollback} {
			s.Save(&attempt)
			s.SetRow(c, &datatype.Row{Kind: datatype.String, Value: make([]byte, 100*i)}, 0)
			end(&attempt)
		}
		s.Keep(&unit)
		if want := int64(len("key") + 200 + diskOverhead); s.Written() != want || s.DiskBytes() != want {
			t.Errorf("%d bytes are written, and %d in all, want %d", s.Written(), s.DiskBytes(), want)
		}
	}
}
