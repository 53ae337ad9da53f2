package fsm

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// timedField is what the model knows about a field of a hash.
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
func (s *timedStep) run(tx *Txn) string {
	h := openHash(tx, s.key)
	switch {
	case s.op == 0:
		tx.Delete([]byte(s.key))
		return ""
	case s.op == 1 && s.key != s.to && h.Len() > 0:
		tx.Rename([]byte(s.key), []byte(s.to))
		return ""
	case s.op == 2 && s.key != s.to && h.Len() > 0:
		tx.CopyTo(tx.DB(), []byte(s.to), *tx.Lookup([]byte(s.key)))
		return ""
	case s.op <= 4:
		tx.Sweep(s.op)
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
func wantTimed(t failer, tx *Txn, key string, want map[string]timedField) {
	t.Helper()
	h := openHash(tx, key)
	got := contents(t, h)
	if len(got) != len(want) {
		t.Fatalf("%s has %d fields, want %d", key, len(got), len(want))
	}
	for f := range h.Expiring() {
		at, _ := h.Expiry(f.Name)
		if w := want[string(f.Name)]; w.at != f.ExpireAt || w.at != at || w.value != string(f.Value) || w.value != got[string(f.Name)] {
			t.Fatalf("%s of %s has time %d, Expiry says %d, want %d", f.Name, key, f.ExpireAt, at, w.at)
		}
	}
}

// TestHashTimes changes hashes whose fields expire on two machines with different caches, and in a model. In the end all
// fields expire, and nothing may be left of them.
func TestHashTimes(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		machines := []*txnMachine{newTxnMachine(t, 64<<10), newTxnMachine(t, 1<<20)}
		want := timedHashes{now: 1000, hashes: map[string]map[string]timedField{}}
		packing := DefaultPacking
		packing.HashEntries = rapid.SampledFrom([]int64{0, 4, 512}).Draw(rt, "listpack")
		fields := rapid.SampledFrom([]int{5, 300}).Draw(rt, "fields")
		var digests [2]uint64
		for range rapid.IntRange(1, 15).Draw(rt, "entries") {
			want.now += rapid.Int64Range(0, 10).Draw(rt, "pause")
			var steps []timedStep
			var replies []string
			for range rapid.IntRange(1, 100).Draw(rt, "steps") {
				step := drawTimedStep(rt, want.now, fields)
				steps, replies = append(steps, step), append(replies, step.model(&want))
			}
			for i, tm := range machines {
				tm.t = rt
				tm.doAt(want.now, func(tx *Txn) {
					tx.SetSettings(Settings{Packing: packing})
					for i := range steps {
						if got := steps[i].run(tx); got != replies[i] {
							rt.Fatalf("step %d, %+v: got %s, want %s", i, steps[i], got, replies[i])
						}
					}
					for _, key := range []string{"a", "b", "c"} {
						wantTimed(rt, tx, key, want.fields(key))
					}
				})
				digests[i] = digest(rt, tm.m)
				tm.check()
			}
			if digests[0] != digests[1] {
				rt.Fatal("the states differ")
			}
		}
		wantNothingLeft(rt, machines[0])
	})
}

// wantNothingLeft lets all fields that remain expire.
func wantNothingLeft(rt *rapid.T, tm *txnMachine) {
	tm.do(func(tx *Txn) {
		for _, key := range []string{"a", "b", "c"} {
			h := openHash(tx, key)
			var fields [][]byte
			h.All(func(field, _ []byte) bool { fields = append(fields, append([]byte{}, field...)); return true })
			for i, field := range fields {
				h.SetExpiry(field, 1<<40+int64(i%5))
			}
			h.Save()
		}
	})
	for _, at := range []int64{1<<40 + 2, 1 << 41} {
		tm.doAt(at, func(tx *Txn) {
			for tx.Sweep(7) > 0 {
			}
		})
		tm.check()
	}
	if n := tm.pages(); n != 0 || tm.m.ks.keys() != 0 || tm.m.ExpireDue(math.MaxInt64) {
		rt.Fatalf("%d pages and %d rows are left", n, tm.m.ks.keys())
	}
}

// TestSweepOfHeldHash: the fields of a hash that is held expire, too, so that the sweep need not wait.
func TestSweepOfHeldHash(t *testing.T) {
	tm := newTxnMachine(t, 64<<10)
	tm.doAt(1000, func(tx *Txn) {
		tx.SetVersion(2)
		h := openHash(tx, "a")
		h.Set([]byte("f"), nil)
		h.Set([]byte("g"), nil)
		h.SetExpiry([]byte("f"), 1010)
		h.Save()
		tx.Hold(holderName("x"), []Watched{{Key: []byte("a")}})
	})
	tm.doAt(1010, func(tx *Txn) {
		if n := tx.Sweep(10); n != 1 {
			t.Errorf("%d fields were deleted", n)
		}
	})
	tm.doAt(1010, func(tx *Txn) {
		if n := openHash(tx, "a").dict.Len(); n != 1 {
			t.Errorf("%d fields are left", n)
		}
	})
}

// TestHashTimesWithKey lets a hash expire with its fields: before, at the same time, and after.
func TestHashTimesWithKey(t *testing.T) {
	tm := newTxnMachine(t, 1<<20)
	for key, at := range map[string]int64{"before": 50, "with": 100, "after": 150} {
		tm.do(func(tx *Txn) {
			h := openHash(tx, key)
			h.Set([]byte("f"), []byte("v"))
			h.SetExpiry([]byte("f"), 100)
			h.Save()
			tx.SetExpire([]byte(key), at)
		})
	}
	tm.doAt(200, func(tx *Txn) {
		for tx.Sweep(10) > 0 {
		}
	})
	tm.check()
	if n := tm.m.ks.keys(); n != 0 {
		t.Errorf("%d rows are left", n)
	}
}

// TestCostOfPackedHash: a call that changes the same field again and again copies the row each time, which must not keep the
// nodes busy for minutes.
func TestCostOfPackedHash(t *testing.T) {
	tm := newTxnMachine(t, 64<<10)
	tm.do(func(tx *Txn) {
		tx.SetVersion(2)
		h := openHash(tx, "a")
		for i := range 500 {
			h.Set(fmt.Appendf(nil, "%050d", i), make([]byte, 50))
		}
		for name, change := range map[string]func(field []byte){
			"value": func(field []byte) { h.Update(field, nil) },
			"time":  func(field []byte) { h.SetExpiry(field, 100) },
		} {
			before := tx.Cost()
			change(fmt.Appendf(nil, "%050d", 7))
			if cost := tx.Cost() - before; cost < 500*100/copiedBytesPerUnit {
				t.Errorf("the cost of another %s is %d", name, cost)
			}
		}
	})
}

// TestRandomAmongExpired: if nearly all fields have expired, the last one is found by one pass, not by a search for each.
func TestRandomAmongExpired(t *testing.T) {
	tm := newTxnMachine(t, 64<<20)
	tm.do(func(tx *Txn) {
		tx.SetVersion(2)
		h := openHash(tx, "a")
		for i := range 20_000 {
			h.Set(fmt.Append(nil, i), nil)
			h.SetExpiry(fmt.Append(nil, i), 100)
		}
		h.Set([]byte("live"), nil)
		h.Save()
	})
	tm.doAt(200, func(tx *Txn) {
		h, begun := openHash(tx, "a"), tx.Cost()
		h.All(func(_, _ []byte) bool { return true })
		pass := tx.Cost() - begun
		if field, cost := h.Random(), tx.Cost()-begun-pass; string(field) != "live" || cost > 2*pass {
			t.Errorf("%q costs %d, a pass %d", field, cost, pass)
		}
	})
}
