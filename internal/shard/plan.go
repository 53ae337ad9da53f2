package shard

import (
	"cmp"
	"maps"
	"slices"

	"redoubt/internal/redis/slots"
)

// Next returns the next move to begin, or nil. An operator's order has priority, then draining, then balancing. usable
// reports whether a move between two shards is currently possible.
//
// Without a goal, it aims for equal slot counts. Shards are filled in ID order, which keeps each shard's slots in few
// ranges.
func (m *Map) Next(usable func(from, to ID) bool) *Move {
	if m.Move != nil {
		return nil
	}
	if m.Order != nil {
		return m.nextOfOrder(usable)
	}
	if m.HasGoal() {
		return m.nextOfGoal(usable)
	}
	shares := m.shares()
	for _, draining := range []bool{true, false} {
		for i := range m.Shards {
			from := &m.Shards[i]
			excess := from.Slots.Len() - shares[from.ID]
			if from.Draining != draining || excess <= 0 || !draining && m.Manual {
				continue
			}
			for j := range m.Shards {
				to := &m.Shards[j]
				if lack := shares[to.ID] - to.Slots.Len(); lack > 0 && usable(from.ID, to.ID) {
					if r, ok := lastSlots(from.Slots.Without(m.Stuck), min(excess, lack)); ok {
						return &Move{Number: m.Moves + 1, From: from.ID, To: to.ID, Range: r}
					}
				}
			}
		}
	}
	return nil
}

// takers returns the shards eligible for slots. If an operator has dedicated the home shard to home keys, it is
// included only when there is no other.
func (m *Map) takers() (ids []ID) {
	for i := range m.Shards {
		if s := &m.Shards[i]; !s.Joining && !s.Draining {
			ids = append(ids, s.ID)
		}
	}
	if m.Manual && m.Placement != nil && len(ids) > 1 && ids[0] == Home && m.Shard(Home).Slots.Empty() {
		return ids[1:]
	}
	return ids
}

// HasGoal reports whether the map's goal is still valid: it must assign every movable slot to an eligible shard.
func (m *Map) HasGoal() bool { return m.Goal != nil && m.fits(m.Goal) }

func (m *Map) fits(g *Goal) bool {
	var all slots.Set
	count := 0
	for _, set := range g.Slots {
		all = all.Union(set)
		count += set.Len()
	}
	covered := all.Union(m.Stuck)
	return count == all.Len() && covered.Len() == slots.Count &&
		slices.Equal(slices.Sorted(maps.Keys(g.Slots)), m.takers())
}

func (m *Map) nextOfGoal(usable func(from, to ID) bool) *Move {
	for _, draining := range []bool{true, false} {
		for i := range m.Shards {
			from := &m.Shards[i]
			excess := from.Slots.Without(m.Goal.Slots[from.ID]).Without(m.Stuck)
			if from.Draining != draining || excess.Empty() || !draining && m.Manual {
				continue
			}
			for _, to := range m.takers() {
				if r, ok := lastSlots(excess.Intersect(m.Goal.Slots[to]), slots.Count); ok && usable(from.ID, to) {
					return &Move{Number: m.Moves + 1, From: from.ID, To: to, Range: r}
				}
			}
		}
	}
	return nil
}

// withEqualShares returns the map as it would be after all moves, if it had neither a goal nor an order.
func (m *Map) withEqualShares() *Map {
	after := &Map{Shards: slices.Clone(m.Shards), Placement: m.Placement, Manual: m.Manual, Stuck: m.Stuck}
	for move := after.Next(anyPair); move != nil; move = after.Next(anyPair) {
		from, to := after.Shard(move.From), after.Shard(move.To)
		from.Slots = from.Slots.Without(move.Range.Set())
		to.Slots = to.Slots.Union(move.Range.Set())
	}
	return after
}

func anyPair(ID, ID) bool { return true }

func (m *Map) nextOfOrder(usable func(from, to ID) bool) *Move {
	for i := range m.Shards {
		from := &m.Shards[i]
		if from.ID == m.Order.To {
			continue
		}
		for r := range from.Slots.Intersect(m.Order.Range.Set()).Ranges() {
			if usable(from.ID, m.Order.To) {
				return &Move{Number: m.Moves + 1, From: from.ID, To: m.Order.To, Range: r}
			}
		}
	}
	return nil
}

// shares returns how many slots each shard should have. The remainder of the division goes to the shards that have the
// most slots now, which saves moves.
func (m *Map) shares() map[ID]int {
	type member struct {
		id    ID
		slots int
	}
	var members []member
	total := 0
	for i := range m.Shards {
		total += m.Shards[i].Slots.Len()
	}
	for _, id := range m.takers() {
		members = append(members, member{id, m.Shard(id).Slots.Len()})
	}
	slices.SortStableFunc(members, func(a, b member) int { return cmp.Compare(b.slots, a.slots) })
	shares := make(map[ID]int, len(members))
	for i, h := range members {
		shares[h.id] = total / len(members)
		if i < total%len(members) {
			shares[h.id]++
		}
	}
	return shares
}

// lastSlots returns up to count slots from the end of the set's last range.
func lastSlots(set slots.Set, count int) (last slots.Range, ok bool) {
	for r := range set.Ranges() {
		last, ok = r, true
	}
	if last.Len() > count {
		last.First = last.Last - uint16(count-1)
	}
	return last, ok
}

// Balanced reports whether no move is in progress, and none would begin if all shards were up.
func (m *Map) Balanced() bool {
	return m.Move == nil && m.Next(anyPair) == nil
}
