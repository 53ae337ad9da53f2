package shard

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
	"redoubt/test/tier"
)

// testHome is the record of a home whose moves take no time. The steps that change the map use no rows.
type testHome struct {
	Record
	t            *testing.T
	moves, moved int
}

func newTestHome(t *testing.T) *testHome {
	all := slots.All.Set()
	return &testHome{t: t, Record: Record{Self: Home, Group: 1, Owned: all,
		Map: Map{Cluster: 1, Epoch: 1, LastID: Home, Shards: []Shard{{ID: Home, Group: 1, Slots: all}}}}}
}

func (h *testHome) must(s Step) {
	h.t.Helper()
	if err := s.apply(&h.Record, new(fsm.Txn)); err != nil {
		h.t.Fatalf("%s %+v: %v", nameOf(s), s, err)
	}
}

// add admits shards that are ready for slots.
func (h *testHome) add(count int) {
	for range count {
		id := h.Map.LastID + 1
		h.must(&Admit{Group: uint64(id)})
		h.must(&Announce{ID: id, Group: uint64(id), Ready: true})
	}
}

// step makes the next move, of at most limit slots, and reports whether one was due.
func (h *testHome) step(limit int, usable func(from, to ID) bool) bool {
	h.t.Helper()
	move := h.Map.Next(usable)
	if move == nil {
		return false
	}
	h.must((*Begin)(move))
	r := slots.Range{First: move.Range.First, Last: move.Range.First + uint16(min(limit, move.Range.Len())-1)}
	h.must(&End{Move: move.Number, Phase: Gone, To: move.To, Range: r})
	h.moves, h.moved = h.moves+1, h.moved+r.Len()
	return true
}

// settle makes moves until none is due, and counts them from zero.
func (h *testHome) settle(limit int) {
	h.t.Helper()
	for h.moves, h.moved = 0, 0; h.step(limit, anyPair); {
		if h.moved > 2*slots.Count {
			h.t.Fatal("the moves do not end")
		}
	}
}

// check fails unless each slot has one owner, and returns the number of ranges and the spread of the numbers of slots.
func (h *testHome) check() (ranges, spread int) {
	h.t.Helper()
	var owned slots.Set
	var counts []int
	total := 0
	for i := range h.Map.Shards {
		s := &h.Map.Shards[i]
		owned = owned.Union(s.Slots)
		total += s.Slots.Len()
		counts = append(counts, s.Slots.Len())
		for range s.Slots.Ranges() {
			ranges++
		}
	}
	if total != slots.Count || owned != slots.All.Set() {
		h.t.Fatalf("the shards have %d slots, of which %d differ", total, owned.Len())
	}
	return ranges, slices.Max(counts) - slices.Min(counts)
}

// Shards that join together get one range each, in one move each.
func TestBalanceOfNewShards(t *testing.T) {
	tier.E2E(t)
	for _, n := range []int{2, 3, 7, 100, 1000} {
		h := newTestHome(t)
		h.add(n - 1)
		h.settle(slots.Count)
		if ranges, spread := h.check(); ranges != n || spread > 1 || h.moves != n-1 ||
			h.moved != slots.Count-h.Map.Shard(Home).Slots.Len() {
			t.Errorf("%d shards: %d ranges, spread %d, %d moves of %d slots", n, ranges, spread, h.moves, h.moved)
		}
	}
}

// A source that shortens the moves leaves as few ranges as one that does not.
func TestShortenedMovesLeaveFewRanges(t *testing.T) {
	h := newTestHome(t)
	h.add(3)
	h.settle(100)
	if ranges, spread := h.check(); ranges > 2*4 || spread > 0 || h.moved != slots.Count/4*3 {
		t.Errorf("%d ranges, spread %d, %d slots moved", ranges, spread, h.moved)
	}
}

// Only the slots move that a new shard gets, or that a removed shard has.
func TestOneShardMoreOrLess(t *testing.T) {
	for _, n := range []int{2, 5, 16, 300} {
		h := newTestHome(t)
		h.add(n - 1)
		h.settle(slots.Count)
		h.add(1)
		h.settle(slots.Count)
		if ranges, spread := h.check(); spread > 1 || h.moved != slots.Count/(n+1) ||
			h.moves > n+n/4+1 || ranges > 2*n {
			t.Errorf("%d+1 shards: %d ranges, spread %d, %d moves of %d slots", n, ranges, spread, h.moves, h.moved)
		}
		had := h.Map.Shard(2).Slots.Len()
		h.must(&Remove{ID: 2})
		h.settle(slots.Count)
		if _, spread := h.check(); spread > 1 || h.moved != had || h.Map.Shard(2) != nil {
			t.Errorf("%d shards again: spread %d, %d slots moved instead of %d", n, spread, h.moved, had)
		}
	}
}

// Whatever operators do while moves are under way, and whichever shards are down meanwhile, the balance is reached.
func TestRandomOperationsConverge(t *testing.T) {
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h, r := newTestHome(t), rand.New(rand.NewPCG(seed, 1))
			pick := func() ID { return h.Map.Shards[r.IntN(len(h.Map.Shards))].ID }
			for range 60 {
				first, down := r.IntN(slots.Count), pick()
				switch r.IntN(8) {
				case 0:
					h.add(1 + r.IntN(2))
				case 1:
					_ = (&Remove{ID: pick()}).apply(&h.Record, new(fsm.Txn)) // refused for the home
				case 2:
					h.must(&Balance{On: r.IntN(2) == 0})
				case 3:
					_ = (&Place{
						slots.Range{First: uint16(first), Last: uint16(first + r.IntN(slots.Count-first))}, pick(),
					}).apply(&h.Record, new(fsm.Txn))
				default:
					h.step(1+r.IntN(3000), func(from, to ID) bool { return from != down && to != down })
				}
				h.check()
			}
			h.settle(1000)
			if h.Map.Order != nil || slices.ContainsFunc(h.Map.Shards, func(s Shard) bool { return s.Draining }) {
				t.Fatalf("an order or a draining shard is left: %+v", h.Map)
			}
			h.must(&Balance{On: true})
			h.settle(1000)
			if _, spread := h.check(); spread > 1 || !h.Map.Balanced() {
				t.Errorf("the numbers of slots differ by %d", spread)
			}
		})
	}
}

func TestStuckSlotStaysUntilThePauseChanges(t *testing.T) {
	h, large := newTestHome(t), slots.Range{First: 8192, Last: 8192}
	h.add(1)
	h.settle(slots.Count)
	h.must(&Remove{ID: 2})
	move := h.Map.Next(anyPair)
	h.must((*Begin)(move))
	h.must(&End{Move: move.Number, Phase: Kept, To: Home, Range: large, Problem: Problem{CauseLarge, "too large"}})
	h.settle(slots.Count)
	if h.Map.Shard(2) == nil || h.Map.Shard(2).Slots != large.Set() || h.Map.Stuck != large.Set() {
		t.Fatalf("shard 2 should have only the stuck slot: %+v", h.Map)
	}
	h.must(&SetPause{MS: 5000})
	h.settle(slots.Count)
	if h.Map.Shard(2) != nil {
		t.Errorf("shard 2 is still there: %+v", h.Map)
	}
}

func TestRefusedChangesOfTheMap(t *testing.T) {
	some := slots.Range{First: 1, Last: 5}
	for _, c := range []struct {
		before []Step
		step   Step
		want   string
	}{
		{nil, &Remove{ID: Home}, "the home shard cannot be removed"},
		{nil, &Remove{ID: 9}, "there is no shard 9"},
		{nil, &Remove{ID: 2, Down: true}, "its keys would be lost"},
		{nil, &Admit{Group: 2}, "the same cluster id"},
		{nil, &Announce{ID: 2, Group: 7}, "there is no shard 2"},
		{nil, &Disable{}, "the only shard"},
		{nil, &Place{some, 2}, "SHARD BALANCE OFF first"},
		{[]Step{&Balance{}}, &Place{slots.Range{First: 5, Last: 1}, 2}, "invalid range"},
		{[]Step{&Balance{}, &Admit{Group: 3}}, &Place{some, 3}, "takes no slots"},
		{[]Step{&Balance{}, &Remove{ID: 2}}, &Place{some, 2}, "takes no slots"},
		{[]Step{&Balance{}, &Place{some, 2}}, &Place{slots.All, 2}, "still moving"},
	} {
		h := newTestHome(t)
		h.add(1)
		h.settle(slots.Count)
		for _, s := range c.before {
			h.must(s)
		}
		before := fmt.Sprint(h.Record)
		if err := c.step.apply(&h.Record, new(fsm.Txn)); err == nil || !strings.Contains(err.Error(), c.want) ||
			fmt.Sprint(h.Record) != before {
			t.Errorf("%s %+v: %v, want %q and no change", nameOf(c.step), c.step, err, c.want)
		}
	}
}

func TestShardThatIsDownWithoutSlotsCanBeRemoved(t *testing.T) {
	h := newTestHome(t)
	h.must(&Admit{Group: 2})
	h.must(&Remove{ID: 2, Down: true})
	h.add(1)
	if h.Map.Shard(2) != nil || h.Map.Shard(3) == nil {
		t.Errorf("want the shards 1 and 3: %+v", h.Map.Shards)
	}
}
