package shard

import (
	"cmp"
	"slices"

	"redoubt/internal/redis/slots"
)

// The balancer makes a fresh plan when a shard joins or leaves, and after SHARD BALANCE. It starts from equal slot
// counts, and adjusts them where the sizes in bytes would differ widely.
//
// At other times it only adjusts the current assignment. A donor is then measured without its "bulk": its home keys,
// its stuck slots and its largest other slot. A recipient is measured in full. This way one growing queue does not push
// other slots off its shard, only for them to move back when it drains.

const (
	// slackBytes is a size difference that never justifies a move, however small the shards are.
	slackBytes = 2 << 20
	// emptyRunMax is the longest run of empty slots that moves along with a neighbour, to limit range fragmentation.
	emptyRunMax = 64
	// shiftsPerShard bounds the work of a plan.
	shiftsPerShard = 16
)

// farApart reports whether two sizes differ enough to start moving slots.
func farApart(more, less int64) bool { return more > less+less/5+slackBytes }

// apart reports whether two sizes differ enough to keep moving slots once balancing has started.
func apart(more, less int64) bool { return more > less+less/20+slackBytes/8 }

// Uneven reports whether the reported shard sizes differ widely. Only a scan can tell whether a move would help.
func (v *View) Uneven() bool {
	most, least := int64(0), int64(Unlimited)
	for _, id := range v.Map.takers() {
		r := v.Report(id)
		if r == nil || !r.Up {
			return false
		}
		most = max(most, r.Bytes-r.Hidden.Bytes)
		if !r.Evicting {
			least = min(least, r.Bytes-r.Hidden.Bytes)
		}
	}
	return farApart(most, least)
}

// Plan computes the balancer's goal from a scan of all shards.
func (v *View) Plan(c *Scan) *Goal {
	fresh := v.newLayout(c, v.Map.withEqualShares(), true)
	if !v.Map.HasGoal() {
		fresh.level()
		return fresh.goal()
	}
	corrected := v.newLayout(c, &v.Map, false)
	if corrected.level() && !fresh.level() && !slices.ContainsFunc(fresh.shards, (*shardLoad).isCrowded) {
		return fresh.goal()
	}
	return corrected.goal()
}

// layout is a hypothetical slot assignment that the balancer improves step by step.
type layout struct {
	scan   *Scan
	pinned slots.Set // may not move
	fresh  bool
	shards []*shardLoad
}

// shardLoad is one shard in a layout.
type shardLoad struct {
	id        ID
	owned     slots.Set // the current slots
	slots     slots.Set // the planned slots
	home      int64     // the bytes of home keys
	bytes     int64     // home, plus the bytes of the planned slots
	bulk      int64     // the part of bytes that only a fresh plan counts against the shard
	softLimit int64     // the balancer fills the shard up to this size
	capacity  int64     // the shard rejects slots beyond this size
	evicting  bool      // its size reflects its memory limit rather than its slots
}

func (p *shardLoad) isCrowded() bool { return p.bytes > p.softLimit }

func (v *View) newLayout(c *Scan, start *Map, fresh bool) *layout {
	s := &layout{scan: c, pinned: v.Map.Stuck, fresh: fresh}
	lasting := false
	for _, usage := range c.Usage {
		lasting = lasting || usage.Lasting
	}
	for _, id := range v.Map.takers() {
		p := &shardLoad{
			id:       id,
			owned:    v.Map.Shard(id).Slots,
			slots:    start.Shard(id).Slots,
			evicting: v.Report(id).Evicting,
		}
		usage := c.Usage[id]
		spread, _ := c.Weigh(p.owned)
		if id == Home && v.Map.Placement != nil {
			p.home = max(usage.Bytes-spread, 0)
		}
		p.capacity = p.home + spread + usage.Free
		p.softLimit = p.home + spread
		if !p.evicting {
			p.softLimit = max(p.softLimit, p.capacity-(spread+usage.Free)/4)
		}
		if usage.Absorbs(lasting) {
			p.capacity = Unlimited
		}
		if v.Map.Manual {
			s.pinned = s.pinned.Union(p.owned)
		}
		s.shards = append(s.shards, p)
	}
	s.weigh(s.shards...)
	return s
}

func (s *layout) weigh(shards ...*shardLoad) {
	for _, p := range shards {
		pinned, _ := s.scan.Weigh(p.slots.Intersect(s.pinned))
		loose, largest := s.scan.Weigh(p.slots.Without(s.pinned))
		p.bytes = p.home + pinned + loose
		p.bulk = p.home + pinned + largest
	}
}

func (s *layout) goal() *Goal {
	g := &Goal{Slots: map[ID]slots.Set{}}
	s.sort()
	for _, p := range s.shards {
		g.Slots[p.id] = p.slots
	}
	g.Uneven = farApart(s.shards[len(s.shards)-1].bytes, s.shards[0].bytes)
	return g
}

// sort puts the lightest shard first.
func (s *layout) sort() {
	slices.SortStableFunc(s.shards, func(a, b *shardLoad) int { return cmp.Compare(a.bytes, b.bytes) })
}

// level shifts slots until the shards are about equally large, and reports whether it has shifted any.
func (s *layout) level() bool {
	relieved := s.relieve()
	if !s.levelPair(farApart) {
		return relieved
	}
	for range shiftsPerShard * len(s.shards) {
		if !s.levelPair(apart) {
			break
		}
	}
	return true
}

// relieve takes slots away from shards that are over capacity.
func (s *layout) relieve() (shifted bool) {
	s.sort()
	for _, from := range s.shards {
		for _, to := range s.shards {
			if from.bytes > from.capacity && to != from {
				shifted = s.shift(from, to, from.bytes-from.softLimit, to.capacity) || shifted
			}
		}
	}
	return shifted
}

// levelPair shifts slots between the most unequal pair for which that helps, and reports whether there was one.
func (s *layout) levelPair(differ func(more, less int64) bool) bool {
	s.sort()
	var mean int64
	for _, p := range s.shards {
		mean += p.bytes / int64(len(s.shards))
	}
	for _, from := range slices.Backward(s.shards) {
		loose := from.bytes - from.bulk
		weight := loose
		if s.fresh && !from.evicting {
			weight = from.bytes
		}
		for _, to := range s.shards {
			if !differ(weight, to.bytes) || !differ(2*loose, 0) {
				break
			}
			if !differ(2*(to.softLimit-to.bytes), 0) {
				continue
			}
			amount := (weight - to.bytes) / 2
			if toMean := min(from.bytes-mean, mean-to.bytes); toMean > amount/4 { // avoid overshooting the mean
				amount = min(amount, toMean)
			}
			if s.shift(from, to, amount, min(to.softLimit, from.bytes-slackBytes/8)) {
				return true
			}
		}
	}
	return false
}

// shift reassigns about amount bytes of slots, without growing the recipient beyond limit. It reports whether it
// reassigned any.
func (s *layout) shift(from, to *shardLoad, amount, limit int64) bool {
	var picked slots.Set
	var sum int64
	loose := from.slots.Without(s.pinned)
	// Prefer slots that the recipient already owns, because they need no move.
	for _, set := range []slots.Set{loose.Intersect(to.owned), loose.Without(to.owned)} {
		list := slices.Collect(set.Each())
		empty := 0
		for i := len(list) - 1; i >= 0 && sum < amount; i-- {
			size := s.scan.Sizes[list[i]].Bytes
			if size == 0 {
				empty++
				continue
			}
			if empty > emptyRunMax {
				empty = 0
			}
			grown := to.bytes + sum + size
			// Leave a slot that outweighs all the others combined, since moving those is cheaper.
			helps := grown < from.bytes-sum && size <= from.bytes-from.bulk
			if grown <= limit && (helps || from.bytes > from.capacity) {
				sum += size
				for _, slot := range list[i : i+1+empty] {
					picked.Add(slot)
				}
			}
			empty = 0
		}
	}
	// Move the empty slots too, so that new keys go elsewhere.
	if sum > 0 && from.bytes-sum == from.home && from.home > 0 {
		picked = loose
	}
	from.slots = from.slots.Without(picked)
	to.slots = to.slots.Union(picked)
	s.weigh(from, to)
	return sum > 0
}
