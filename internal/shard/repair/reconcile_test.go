package repair

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/internal/history"
	"redoubt/test/tier"
)

func live(r *shard.Record) Standing {
	return Standing{Record: r, Group: r.Group, Peers: []string{"old"}}
}

func restored(r *shard.Record) Standing {
	suspended := *r
	suspended.Suspended = true
	return Standing{Record: &suspended, Group: r.Group + 100, Peers: []string{"new"}}
}

func halted(s Standing) Standing {
	r := *s.Record
	if r.Out.Phase == shard.Fenced {
		r.Out.Phase = shard.Kept
	}
	s.Record = &r
	return s
}

// resumed returns the standing of a shard that has installed a result.
func resumed(s Standing, result Result) Standing {
	r := *s.Record
	r.Map = *result.Map
	r.Group = s.Group
	r.Owned = result.Map.Shard(r.Self).Slots
	r.Suspended = false
	if r.In.Pending() {
		r.In.Phase = shard.Dropped
	}
	s.Record = &r
	return s
}

// TestReconcileAnyMoments stops a history at any step, and replaces any shards by their states at any earlier steps.
func TestReconcileAnyMoments(t *testing.T) {
	tier.E2E(t)
	var lacking, taken int
	for seed := range uint64(800) {
		rng := rand.New(rand.NewPCG(seed, 0))
		h := history.Generate(rng)
		now := rng.IntN(len(h))
		var all []Standing
		var states []history.Shard
		for id := range h[now] {
			at := now
			if rng.IntN(2) == 0 {
				at = max(now-rng.IntN(1<<rng.IntN(7)), 0)
			}
			for len(h[at]) <= id {
				at++
			}
			states = append(states, h[at][id])
			if at == now && rng.IntN(4) > 0 {
				all = append(all, halted(live(h[at][id].Record)))
			} else {
				all = append(all, halted(restored(h[at][id].Record)))
			}
		}
		result, err := Reconcile(all, nil)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		checkNumbers(t, seed, all, result.Map)
		for _, slot := range history.Samples {
			checkSlot(t, seed, slot, all, states, result)
		}
		for _, s := range all {
			if in, held := s.Record.In, result.Kept[s.Record.Self]; in.Phase == shard.Readied && held.Covers(in.Range) {
				taken++
			}
		}
		if !result.Map.Emptied.Empty() {
			lacking++
		}
		// An interrupted repair has reached the first shards. Its repetition must lead to the same owners and report.
		for i := range 1 + rng.IntN(len(all)) {
			all[i] = resumed(all[i], result)
		}
		again, err := Reconcile(all, nil)
		if err != nil || again.Map.Emptied != result.Map.Emptied || again.Map.Epoch <= result.Map.Epoch ||
			!slices.EqualFunc(again.Map.Shards, result.Map.Shards,
				func(a, b shard.Shard) bool { return a.Slots == b.Slots }) {
			t.Fatalf("seed %d: the repetition gives %+v, %v after %+v", seed, again.Map, err, result.Map)
		}
	}
	if lacking < 30 || taken < 15 {
		t.Errorf("only %d repairs lacked keys, and %d completed a move", lacking, taken)
	}
}

func checkNumbers(t *testing.T, seed uint64, all []Standing, m *shard.Map) {
	var union slots.Set
	total := 0
	for _, s := range all {
		r, entry := s.Record, m.Shard(s.Record.Self)
		if m.Epoch <= r.Map.Epoch || m.Moves <= r.Map.Moves || m.LastID < r.Self || m.Move != nil ||
			entry.Group != s.Group ||
			!slices.Equal(entry.Peers, s.Peers) {
			t.Fatalf("seed %d: %+v does not follow %+v", seed, m, r)
		}
		union, total = union.Union(entry.Slots), total+entry.Slots.Len()
	}
	if union.Len() != slots.Count || total != slots.Count {
		t.Fatalf("seed %d: %d slots have %d owners", seed, union.Len(), total)
	}
}

// checkSlot checks that a slot stays with a shard that serves it, and otherwise has the most recent keys that any shard
// has.
func checkSlot(t *testing.T, seed uint64, slot uint16, all []Standing, states []history.Shard, result Result) {
	owner := result.Map.Owner(slot)
	best := 0
	for i, s := range all {
		if !s.Record.Suspended && s.Record.Owned.Has(slot) && owner != s.Record.Self {
			t.Fatalf("seed %d: slot %d was taken from shard %d, which is in service", seed, slot, s.Record.Self)
		}
		if s.Record.Owned.Has(slot) {
			best = max(best, states[i].Writes[slot])
		}
	}
	held, got := result.Kept[owner], 0
	if held.Has(slot) {
		got = states[owner-1].Writes[slot]
	}
	if got < best || (got == 0) != result.Map.Emptied.Has(slot) || got == 0 && held.Has(slot) {
		t.Fatalf("seed %d: slot %d has %d of %d writes at shard %d, lacking: %s",
			seed, slot, got, best, owner, result.Map.Emptied)
	}
}

func threeShards() (home, second, third *shard.Record) {
	m := shard.Map{Cluster: 7, Epoch: 9, LastID: 3, Moves: 2}
	for i, r := range []slots.Range{
		{First: 0, Last: 99}, {First: 100, Last: 199}, {First: 200, Last: slots.Count - 1},
	} {
		m.Shards = append(m.Shards, shard.Shard{
			ID:    shard.ID(i + 1),
			Group: uint64(i + 1),
			Peers: []string{"old"},
			Slots: r.Set(),
		})
	}
	record := func(id shard.ID) *shard.Record {
		return &shard.Record{Self: id, Group: uint64(id), Map: m, Owned: m.Shard(id).Slots}
	}
	return record(1), record(2), record(3)
}

func TestReconcileRefuses(t *testing.T) {
	a, b, c := threeShards()
	twin := restored(b)
	removed := restored(b)
	greedy := *c
	twin.Group++
	removed.Record.Self = 4
	greedy.Owned = slots.All.Set()
	for want, test := range map[string]struct {
		all  []Standing
		lost []shard.ID
	}{
		"shard 3 does not answer at old":                  {all: []Standing{live(a), restored(b)}},
		"shard 2 runs twice, as cluster 0000000000000002": {all: []Standing{live(a), live(b), restored(b), live(c)}},
		"shard 2 runs twice, as cluster 0000000000000066": {all: []Standing{live(a), restored(b), twin, live(c)}},
		"has been removed":                                {all: []Standing{live(a), live(b), live(c), removed}},
		"both serve the slots":                            {all: []Standing{live(a), restored(b), live(&greedy)}},
		"shard 3 is not lost":                             {[]Standing{live(a), restored(b), live(c)}, []shard.ID{3}},
		"the home shard cannot be given up":               {[]Standing{restored(b), live(c)}, []shard.ID{1}},
		"there is no shard 4":                             {[]Standing{live(a), restored(b), live(c)}, []shard.ID{4}},
	} {
		if _, err := Reconcile(test.all, test.lost); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestLostShard(t *testing.T) {
	a, b, c := threeShards()
	result, err := Reconcile([]Standing{live(a), live(b)}, []shard.ID{3})
	if m := result.Map; err != nil || len(m.Shards) != 2 || m.Emptied != c.Owned ||
		m.Owner(200) != shard.Home || m.LastID != 3 {
		t.Fatalf("got %+v, %v", m, err)
	}
	if !c.SupersededBy(result.Map) || b.SupersededBy(result.Map) {
		t.Error("the map must fence the lost shard, and no other")
	}
}

func TestReplacedHomeReturns(t *testing.T) {
	a, b, c := threeShards()
	all := []Standing{restored(a), live(b), live(c)}
	result, err := Reconcile(all, nil)
	if err != nil {
		t.Fatal(err)
	}
	a.Map.Epoch += 1000 // changes that no other shard has heard of
	if !a.SupersededBy(result.Map) {
		t.Error("the repaired map does not fence the old home")
	}
	chosen, err := choose([]Standing{live(a), resumed(all[0], result), resumed(all[1], result), live(c)}, nil)
	if err != nil || chosen[0].Group != all[0].Group {
		t.Errorf("chose %v, %v", chosen, err)
	}
}
