package repair

import (
	"cmp"
	"slices"

	"redoubt/internal/shard"
)

// relist returns the standings as if the newest map listed a removed group again, under its old number and without
// slots. The standings stay as they are if the group may have keys, or if its number is in use.
func relist(all []Standing, group uint64) []Standing {
	i := slices.IndexFunc(all, func(s Standing) bool { return s.Group == group })
	m := *newestMap(all)
	if i < 0 || !all[i].Record.Removed() || m.Shard(all[i].Record.Self) != nil {
		return all
	}
	record := *all[i].Record
	m.Epoch++
	m.LastID = max(m.LastID, record.Map.LastID)
	m.Moves = max(m.Moves, record.Map.Moves)
	// Leave out the addresses, so that the repair does not mistake this map for one that is already installed.
	m.Shards = append(slices.Clone(m.Shards), shard.Shard{ID: record.Self, Group: group, Joining: true})
	slices.SortFunc(m.Shards, func(a, b shard.Shard) int { return cmp.Compare(a.ID, b.ID) })
	record.Map = m
	all = slices.Clone(all)
	all[i].Record = &record
	return all
}

// standingsFor returns the group standings to use in deciding req.
func (r *Repairer) standingsFor(req Request, groups []*group) []Standing {
	if req.Rejoin {
		return relist(standings(groups), r.node.Group())
	}
	return standings(groups)
}
