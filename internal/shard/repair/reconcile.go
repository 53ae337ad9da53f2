package repair

import (
	"fmt"
	"slices"
	"strings"

	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// forgottenEpochs is added to the epoch when the home shard is replaced. The old home shard may have made changes that
// nobody saw, and its map must not look newer if it comes back.
const forgottenEpochs = 1_000_000

// Standing is a Raft group's description of itself.
type Standing struct {
	Record *shard.Record
	Group  uint64   // its cluster ID
	Peers  []string // its members' peer addresses, sorted
	// RestoredTo is the time to which the group was automatically restored, in Unix milliseconds. It is 0 while the
	// group is quarantined, or if another shard was running during the restore.
	RestoredTo int64 `json:",omitempty"`
}

// restored reports whether the group was made by a restore or a recovery, and has not been repaired since.
func (s Standing) restored() bool { return s.Group != s.Record.Group }

// replaced reports whether the group was suspended because another one has taken its place.
func (s Standing) replaced() bool { return s.Record.Suspended && !s.restored() }

func (s Standing) String() string {
	return fmt.Sprintf("cluster %016x at %s", s.Group, strings.Join(s.Peers, ","))
}

func refusef(format string, args ...any) error {
	return shard.Refusal("ERR " + fmt.Sprintf(format, args...))
}

// newestMap returns the most complete copy of the map with the highest epoch.
func newestMap(all []Standing) *shard.Map {
	newest := &all[0].Record.Map
	for _, s := range all[1:] {
		if m := &s.Record.Map; m.Epoch > newest.Epoch || m.Completes(newest) {
			newest = m
		}
	}
	return newest
}

// choose returns one group for each shard in the newest map, in ID order, skipping lost shards. It fails if a shard has
// no group or more than one. all must be non-empty and free of duplicates.
func choose(all []Standing, lost []shard.ID) (chosen []Standing, _ error) {
	m := newestMap(all)
	for _, id := range lost {
		if id == shard.Home {
			return nil, refusef("the home shard cannot be given up: %s", adviceForHome)
		} else if id == 0 || id > m.LastID {
			return nil, refusef("there is no shard %d", id)
		}
	}
	for _, s := range all {
		if s.restored() && m.Shard(s.Record.Self) == nil {
			return nil,
				refusef("shard %d (%s) has been removed from the cluster: SHARD REPAIR ALONE makes its keys readable",
					s.Record.Self, s)
		}
		r := s.Record
		if s.restored() && r.Self != shard.Home && !r.Owned.Empty() && !m.Placement.Covers(r.Map.Placement) {
			return nil, refusef("shard %d (%s) has keys that are no longer spread: "+
				"restore a backup from after SHARD SPREAD, or send it SHARD REPAIR ALONE to read them", r.Self, s)
		}
	}
	for _, entry := range m.Shards {
		found := slices.DeleteFunc(slices.Clone(all), func(s Standing) bool {
			return s.Record.Self != entry.ID || s.replaced() || !s.restored() && s.Group != entry.Group
		})
		switch isLost := slices.Contains(lost, entry.ID); {
		case isLost && len(found) > 0:
			return nil, refusef("shard %d is not lost: it answers as %s", entry.ID, found[0])
		case isLost:
		case len(found) == 0:
			return nil, errSilent(&entry)
		case len(found) > 1:
			return nil, refusef("shard %d runs twice, as %s and as %s: stop all nodes of one of them",
				entry.ID, found[0], found[1])
		default:
			chosen = append(chosen, found[0])
		}
	}
	return chosen, nil
}

const adviceForHome = "restore it, or send SHARD REPAIR HOME to a new cluster, with the address of a shard"

func errSilent(s *shard.Shard) error {
	advice := adviceForHome
	if s.ID != shard.Home {
		advice = fmt.Sprintf("restore it and add its address. Only if its keys are gone for good, add LOST %d", s.ID)
	}
	return refusef("shard %d does not answer at %s. It may just be busy or starting, so send SHARD REPAIR again. "+
		"If it is down, start it, or %s", s.ID, strings.Join(s.Peers, ","), advice)
}

// Result is the outcome of a repair.
type Result struct {
	Map  *shard.Map
	Kept map[shard.ID]slots.Set // the slots whose keys each shard keeps; Map may add empty slots
}

// Reconcile assigns every slot to exactly one shard. It is a pure function of the groups' halted records and the shards
// declared lost. Weigh assigns the slots whose data survives, and the rest start empty.
func Reconcile(all []Standing, lost []shard.ID) (Result, error) {
	chosen, err := choose(all, lost)
	if err != nil {
		return Result{}, err
	}
	var records []*shard.Record
	for _, s := range chosen {
		records = append(records, s.Record)
	}
	h := Weigh(records, func(r *shard.Record) bool { return !r.Suspended })
	for _, r := range records {
		if twice := r.Owned.Without(h.Slots[r.Self]); !r.Suspended && !twice.Empty() {
			return Result{}, refusef("shard %d and another shard both serve the slots %s: restore one of them",
				r.Self, twice)
		}
	}
	old := newestMap(all)
	m := succeed(old, chosen)
	for i := range m.Shards {
		m.Shards[i].Slots = h.Slots[m.Shards[i].ID]
	}
	giveAway(m, h.Lacking, old, chosen)
	m.Emptied = m.Emptied.Union(h.Lacking)
	return Result{m, h.Slots}, nil
}

// succeed returns the successor of the old map, with no slots assigned. Its counters are past any that a shard has
// used.
func succeed(old *shard.Map, chosen []Standing) *shard.Map {
	m := *old
	m.Epoch = old.Epoch + 1
	m.Shards = nil
	m.Move = nil
	m.Order = nil
	m.Stuck = slots.Set{}
	m.Goal = nil
	m.Problem = shard.Problem{}
	for _, s := range chosen {
		r, entry := s.Record, *old.Shard(s.Record.Self)
		m.Moves = max(m.Moves, r.Map.Moves, r.In.Move, r.Out.Move)
		m.LastID = max(m.LastID, r.Map.LastID)
		if s.restored() && r.Self == shard.Home {
			m.Epoch += forgottenEpochs
		}
		if entry.Group != s.Group { // otherwise this may repeat a repair whose report was lost
			m.Emptied = slots.Set{}
		}
		entry.Group = s.Group
		entry.Peers = s.Peers
		m.Shards = append(m.Shards, entry)
	}
	m.Moves++ // the repair counts as a move, so that the claims after it are more recent than all before it
	return &m
}

// giveAway assigns the slots whose data is lost. A restored shard gets those it last owned, then those that were moving
// to it, and then any others. Without a restored shard they go to the home shard.
func giveAway(m *shard.Map, empty slots.Set, old *shard.Map, chosen []Standing) {
	give := func(id shard.ID, set slots.Set) {
		entry := m.Shard(id)
		entry.Slots = entry.Slots.Union(set.Intersect(empty))
		empty = empty.Without(set)
	}
	heir := shard.Home
	for _, s := range slices.Backward(chosen) {
		if id := s.Record.Self; s.restored() {
			give(id, old.Shard(id).Slots)
			if old.Move != nil && old.Move.To == id {
				give(id, old.Move.Range.Set())
			}
			heir = id
		}
	}
	give(heir, empty)
	for i := range m.Shards {
		m.Shards[i].Joining = m.Shards[i].Joining && m.Shards[i].Slots.Empty()
	}
}
