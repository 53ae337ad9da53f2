package repair

import (
	"cmp"
	"slices"

	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// A claim is a set of slots for which a shard holds data.
type claim struct {
	shard shard.ID
	slots slots.Set
	live  bool // the shard serves the slots
	// move and stage date the claim. Moves are sequential, so their numbers order the records of all shards without
	// relying on clocks.
	move  uint64
	stage stage
}

// stage is a record's progress in the last move that it knows about.
type stage int

const (
	undecided stage = iota
	copied          // the claim is the complete copy at the target
	decided
	taken // the target has taken the slots; a restored source may have decided otherwise since
)

func claimsOf(r *shard.Record, live bool) []claim {
	owned := claim{shard: r.Self, slots: r.Owned, live: live, move: max(r.Map.Moves, r.In.Move, r.Out.Move)}
	if r.In.Move == owned.move && r.In.Phase == shard.Mine {
		owned.stage = taken
	} else if r.Map.Move == nil || r.Out.Decided(owned.move) {
		owned.stage = decided
	}
	if r.In.Phase != shard.Readied {
		return []claim{owned}
	}
	return []claim{owned, {shard: r.Self, slots: r.In.Range.Set(), move: r.In.Move, stage: copied}}
}

// Inventory records which shard holds each slot's most recent data.
type Inventory struct {
	Slots   map[shard.ID]slots.Set
	Lacking slots.Set // slots for which no shard holds data
}

// Weigh resolves conflicting claims. A shard in service keeps its slots, and any other slot goes to the most recent
// claim. A complete copy on a move's target also counts, unless a better claim to any of its slots shows that the move
// was aborted.
func Weigh(records []*shard.Record, inService func(*shard.Record) bool) Inventory {
	var claims []claim
	for _, r := range records {
		claims = append(claims, claimsOf(r, inService(r))...)
	}
	slices.SortFunc(claims, func(a, b claim) int {
		if a.live != b.live {
			if a.live {
				return -1
			}
			return 1
		}
		return cmp.Or(cmp.Compare(b.move, a.move), cmp.Compare(b.stage, a.stage), cmp.Compare(a.shard, b.shard))
	})
	h := Inventory{Slots: map[shard.ID]slots.Set{}, Lacking: slots.All.Set()}
	for _, c := range claims {
		if won := c.slots.Intersect(h.Lacking); c.stage != copied || won == c.slots {
			h.Slots[c.shard] = h.Slots[c.shard].Union(won)
			h.Lacking = h.Lacking.Without(won)
		}
	}
	return h
}
