package streamtype

import "redoubt/internal/cluster/gate"

// An entry released by XNACK is pending without a consumer, and is stored with the group's number in place of a
// consumer number. Its delivery time is replaced by a sequence number (its turn), which orders it in the idle index
// after earlier releases but before all delivered entries.

// Release makes an entry pending without a consumer, with this number of deliveries.
func (g *Group) Release(id ID, count uint64) {
	g.s.named++
	g.assign(Pending{ID: id, Count: count, consumer: g.number, turn: g.s.named})
}

// ReleasedCount returns the number of pending entries without a consumer.
func (g *Group) ReleasedCount() int64 {
	if g.s.store.Version() < gate.Redis810 {
		return 0
	}
	return g.s.count(ownKey, g.number)
}

// IsReleased reports whether the entry has no consumer.
func (p Pending) IsReleased() bool { return p.turn != 0 }

// IsIdle reports whether the entry is claimable: it has been released, or was last delivered at least minIdle
// milliseconds ago.
func (p Pending) IsIdle(now, minIdle int64) bool { return p.IsReleased() || now-p.Time >= minIdle }
