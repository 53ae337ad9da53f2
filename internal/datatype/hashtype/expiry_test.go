package hashtype

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"redoubt/test/memstore"
)

// timedField is what the model knows about a hash field.
type timedField struct {
	value string
	at    int64 // 0: it does not expire
}

// timedHashes is a model of hashes whose fields expire.
type timedHashes struct {
	now    int64
	hashes map[string]map[string]timedField
}

// fields returns the fields of a hash that have not expired.
func (s *timedHashes) fields(key string) map[string]timedField {
	seen := map[string]timedField{}
	for name, f := range s.hashes[key] {
		if f.at == 0 || f.at > s.now {
			seen[name] = f
		}
	}
	return seen
}

// timedStep changes a field, a key, or deletes what has expired.
type timedStep struct {
	op      int
	key, to string
	field   string
	value   string
	at      int64
}

func drawTimedStep(rt *rapid.T, now int64, fields int) timedStep {
	keys := rapid.SampledFrom([]string{"a", "b", "c"})
	s := timedStep{op: rapid.IntRange(0, 40).Draw(rt, "op"), key: keys.Draw(rt, "key"), to: keys.Draw(rt, "to"),
		field: fmt.Sprint("field ", rapid.IntRange(1, fields).Draw(rt, "field")),
		value: strings.Repeat("v", rapid.SampledFrom([]int{0, 3, 70, 900}).Draw(rt, "size"))}
	if rapid.IntRange(0, 2).Draw(rt, "timed") > 0 {
		s.at = now + rapid.Int64Range(1, 30).Draw(rt, "time to live")
	}
	return s
}

// model changes the model, and returns what run has to return.
func (s *timedStep) model(m *timedHashes) string {
	fields := m.fields(s.key)
	old, found := fields[s.field]
	switch {
	case s.op == 0:
		delete(m.hashes, s.key)
		return ""
	case s.op == 1 && s.key != s.to && len(fields) > 0:
		m.hashes[s.to] = fields
		delete(m.hashes, s.key)
		return ""
	case s.op == 2 && s.key != s.to && len(fields) > 0:
		m.hashes[s.to] = maps.Clone(fields)
		return ""
	case s.op <= 4:
		return ""
	case s.op <= 10:
		delete(fields, s.field)
	case s.op <= 25:
		if found {
			fields[s.field] = timedField{old.value, s.at}
		}
	case s.op <= 30:
		fields[s.field] = timedField{s.value, old.at}
	default:
		fields[s.field] = timedField{s.value, 0}
	}
	m.hashes[s.key] = fields
	return fmt.Sprint(found, len(fields))
}

// run makes the same change in the state.
func (s *timedStep) run(store *memstore.Store) string {
	h := open(store, s.key)
	switch {
	case s.op == 0:
		store.Delete([]byte(s.key))
		return ""
	case s.op == 1 && s.key != s.to && h.Len() > 0:
		store.Rename([]byte(s.key), []byte(s.to))
		return ""
	case s.op == 2 && s.key != s.to && h.Len() > 0:
		store.Copy([]byte(s.key), []byte(s.to))
		return ""
	case s.op <= 4:
		store.Sweep()
		return ""
	}
	_, found := h.Expiry([]byte(s.field))
	switch {
	case s.op <= 10:
		found = h.Delete([]byte(s.field))
	case s.op <= 25:
		if found {
			h.SetExpiry([]byte(s.field), s.at)
		}
	case s.op <= 30:
		found = !h.Update([]byte(s.field), []byte(s.value))
	default:
		found = !h.Set([]byte(s.field), []byte(s.value))
	}
	h.Save()
	return fmt.Sprint(found, h.Len())
}

// wantTimed compares a hash with the model in all ways in which it can be read.
func wantTimed(t memstore.T, store *memstore.Store, key string, want map[string]timedField) {
	t.Helper()
	h := open(store, key)
	got := contents(t, h)
	if len(got) != len(want) {
		t.Fatalf("%s has %d fields, want %d", key, len(got), len(want))
	}
	for f := range h.Expiring() {
		at, _ := h.Expiry(f.Name)
		if w := want[string(f.Name)]; w.at != f.ExpireAt || w.at != at || w.value != string(f.Value) ||
			w.value != got[string(f.Name)] {
			t.Fatalf("%s of %s has time %d, Expiry says %d, want %d", f.Name, key, f.ExpireAt, at, w.at)
		}
	}
}

// TestExpiry makes the same changes to hashes whose fields expire and to a model. In the end all fields expire, and
// nothing may be left of them.
func TestExpiry(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		store := memstore.Draw(rt, &Type)
		store.Thresholds.HashEntries = rapid.SampledFrom([]int64{0, 4, 512}).Draw(rt, "listpack")
		want, keys := timedHashes{now: 1000, hashes: map[string]map[string]timedField{}}, []string{"a", "b", "c"}
		fields := rapid.SampledFrom([]int{5, 300}).Draw(rt, "fields")
		for range rapid.IntRange(1, 15).Draw(rt, "entries") {
			want.now += rapid.Int64Range(0, 10).Draw(rt, "pause")
			store.Time = want.now
			for range rapid.IntRange(1, 100).Draw(rt, "steps") {
				step := drawTimedStep(rt, want.now, fields)
				if reply, got := step.model(&want), step.run(store); got != reply {
					rt.Fatalf("%+v: got %s, want %s", step, got, reply)
				}
			}
			for _, key := range keys {
				wantTimed(rt, store, key, want.fields(key))
			}
		}
		store.Check()
		store.ExpiredFields = 0
		left := 0
		for _, key := range keys {
			h := open(store, key)
			for _, field := range slices.Sorted(maps.Keys(want.fields(key))) {
				h.SetExpiry([]byte(field), 1<<40+int64(left%5))
				left++
			}
			h.Save()
		}
		for _, store.Time = range []int64{1<<40 + 2, 1 << 41} {
			store.Check()
		}
		for _, key := range keys {
			if store.Lookup([]byte(key)) != nil || store.ExpiredFields != left {
				rt.Fatalf("%s is left, or %d of %d fields have expired", key, store.ExpiredFields, left)
			}
		}
	})
}

// TestCostOfPackedHash: a call that changes the same field again and again copies the row each time, which must not
// keep the nodes busy for minutes.
func TestCostOfPackedHash(t *testing.T) {
	store := memstore.New(t, &Type)
	h := open(store, "a")
	for i := range 500 {
		h.Set(fmt.Appendf(nil, "%050d", i), make([]byte, 50))
	}
	for name, change := range map[string]func(field []byte){
		"value": func(field []byte) { h.Update(field, nil) },
		"time":  func(field []byte) { h.SetExpiry(field, 100) },
	} {
		before := store.Cost()
		change(fmt.Appendf(nil, "%050d", 7))
		if cost := store.Cost() - before; cost < 500*100/64 {
			t.Errorf("the cost of another %s is %d", name, cost)
		}
	}
}

// TestRandomAmongExpired: if nearly all fields have expired, the last one is found by one pass, not by a search for
// each.
func TestRandomAmongExpired(t *testing.T) {
	store := memstore.New(t, &Type)
	h := open(store, "a")
	for i := range 20_000 {
		h.Set(fmt.Append(nil, i), nil)
		h.SetExpiry(fmt.Append(nil, i), 100)
	}
	h.Set([]byte("live"), nil)
	h.Save()
	store.Time = 200
	h = open(store, "a")
	begun := store.Cost()
	h.All(func(_, _ []byte) bool { return true })
	pass := store.Cost() - begun
	if field, cost := h.Random(), store.Cost()-begun-pass; string(field) != "live" || cost > 2*pass {
		t.Errorf("%q costs %d, a pass %d", field, cost, pass)
	}
}
