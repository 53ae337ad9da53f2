package shard

import (
	"math/rand/v2"
	"testing"

	"redoubt/internal/redis/slots"
)

const mb = 1 << 20

// weighedHome is a testHome whose slots have sizes.
type weighedHome struct {
	*testHome
	demand   [slots.Count]int64 // the bytes of each slot, unless some are evicted
	homeKeys int64
	limits   map[ID]int64
	evicts   bool
}

// newWeighedHome returns a cluster that was balanced while it was empty.
func newWeighedHome(t *testing.T, shards int) *weighedHome {
	h := &weighedHome{testHome: newTestHome(t)}
	h.Map.Placement = new(slots.Placement)
	h.add(shards - 1)
	h.balance()
	return h
}

func (h *weighedHome) fill(first, count int, bytes int64) {
	for i := range count {
		h.demand[first+i] = bytes / int64(count)
	}
}

func (h *weighedHome) bytes(id ID) (sum int64) {
	for slot := range h.Map.Shard(id).Slots.Each() {
		sum += h.demand[slot]
	}
	return sum
}

func (h *weighedHome) plan() *Goal {
	v, c := &View{Record: &h.Record}, NewScan(slots.All, nil)
	for i := range h.Map.Shards {
		s := &h.Map.Shards[i]
		wanted := h.bytes(s.ID)
		usage := Usage{Bytes: wanted, Free: Unlimited, Evicts: h.evicts}
		if limit := h.limits[s.ID]; limit > 0 {
			usage.Bytes = min(wanted, limit)
			usage.Free = limit - usage.Bytes
		}
		for slot := range s.Slots.Each() {
			c.Sizes[slot].Bytes = h.demand[slot] * usage.Bytes / max(wanted, 1)
		}
		v.Reports = append(v.Reports, Report{ID: s.ID, Evicting: usage.Bytes < wanted})
		if s.ID == Home {
			usage.Bytes += h.homeKeys
		}
		c.Usage[s.ID] = usage
	}
	return v.Plan(c)
}

// balance plans and moves until the balancer rests, and returns the number of moves.
func (h *weighedHome) balance() (moves int) {
	h.t.Helper()
	for range 8 {
		h.must(&Aim{Epoch: h.Map.Epoch, Goal: h.plan()})
		h.settle(slots.Count)
		h.check()
		if h.moves == 0 {
			return moves
		}
		moves += h.moves
	}
	h.t.Fatal("the balancer does not come to rest")
	return 0
}

func (h *weighedHome) wantMB(want ...float64) {
	h.t.Helper()
	for i, size := range want {
		id := h.Map.Shards[i].ID
		if got := float64(h.bytes(id)) / mb; got < size*0.85 || got > size*1.15 {
			h.t.Errorf("shard %d has %.2f MB, want about %v", id, got, size)
		}
	}
}

func TestEvenDataGivesEqualShares(t *testing.T) {
	for _, bytes := range []int64{0, 3 * mb, 900 * mb} {
		h := newWeighedHome(t, 1)
		h.fill(0, slots.Count, bytes)
		for shards := 2; shards < 7; shards++ {
			h.add(1)
			h.balance()
			if _, spread := h.check(); spread > 1 {
				t.Errorf("%d bytes in %d shards: the numbers of slots differ by %d", bytes, shards, spread)
			}
		}
	}
}

func TestBytesAreLevelled(t *testing.T) {
	for _, used := range []int{2, 6, 40, 5000} {
		h := newWeighedHome(t, 2)
		h.fill(100, used, 6*mb)
		h.balance()
		h.wantMB(3, 3)
		h.must(&Balance{On: true})
		h.balance()
		h.wantMB(3, 3)
		h.fill(0, slots.Count, 600*mb)
		h.balance()
		h.wantMB(300, 300)
	}
}

func TestHugeTagStays(t *testing.T) {
	h := newWeighedHome(t, 1)
	h.fill(0, slots.Count, 40*mb)
	h.demand[7] = 100 * mb
	h.add(2)
	h.balance()
	h.wantMB(100, 20, 20)
}

func TestQueuesThatSwellMoveNothing(t *testing.T) {
	h := newWeighedHome(t, 3)
	h.fill(0, slots.Count, 30*mb)
	for _, queue := range []*int64{&h.homeKeys, &h.demand[0], &h.demand[slots.Count-1]} {
		for _, *queue = range []int64{5 * mb, 500 * mb, 0} {
			if moves := h.balance(); moves > 0 {
				t.Errorf("a queue of %d bytes causes %d moves", *queue, moves)
			}
		}
	}
}

func TestLargeHomeKeepsNoSlots(t *testing.T) {
	h := newWeighedHome(t, 1)
	h.fill(0, slots.Count, 30*mb)
	h.homeKeys = 100 * mb
	h.add(3)
	h.balance()
	h.wantMB(0, 10, 10, 10)
	h.homeKeys = 0
	h.must(&Balance{})
	h.must(&Remove{ID: 4})
	h.balance()
	h.wantMB(0, 15, 15)
	h.must(&Balance{On: true})
	h.balance()
	h.wantMB(10, 10, 10)
}

func TestFullCachesKeepEqualShares(t *testing.T) {
	h := newWeighedHome(t, 3)
	h.fill(0, slots.Count, 900*mb)
	h.limits = map[ID]int64{1: 100 * mb, 2: 10 * mb, 3: 40 * mb}
	h.evicts = true
	if moves := h.balance(); moves > 0 {
		t.Errorf("%d moves between full caches", moves)
	}
	h.must(&Remove{ID: 3})
	h.balance()
	h.wantMB(450, 450)
}

func TestDrainingAvoidsAFullShard(t *testing.T) {
	h := newWeighedHome(t, 3)
	h.fill(0, slots.Count, 30*mb)
	h.limits = map[ID]int64{2: 11 * mb}
	h.must(&Remove{ID: 3})
	h.balance()
	h.wantMB(20, 10)
}

func TestRandomSizesComeToRest(t *testing.T) {
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 2))
		h := newWeighedHome(t, 2+r.IntN(4))
		for range 6 {
			count := 1 << r.IntN(14)
			h.fill(r.IntN(slots.Count-count), count, r.Int64N(200*mb))
			h.homeKeys = r.Int64N(50 * mb)
			h.add(r.IntN(4) / 3)
			h.balance()
		}
		queue := &h.demand[r.IntN(slots.Count)]
		for cycle := range 4 {
			for _, *queue = range []int64{900 * mb, 0} {
				h.homeKeys = 900*mb - *queue
				if moves := h.balance(); moves > 0 && cycle > 1 {
					t.Errorf("seed %d: %d moves in cycle %d of the queues", seed, moves, cycle)
				}
			}
		}
		if ranges, _ := h.check(); ranges > 200 {
			t.Errorf("seed %d: %d ranges", seed, ranges)
		}
	}
}
