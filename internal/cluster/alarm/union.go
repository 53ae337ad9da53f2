package alarm

import (
	"cmp"
	"slices"
)

// Union returns the first alarm of each ID. Every cause is followed by the alarms that it explains, directly or not,
// which have Consequence set. Causes that are critical, or explain a critical alarm, come first. The result is not nil.
func Union(lists ...List) List {
	var all []ranked
	seen := map[ID]bool{}
	for _, a := range slices.Concat(lists...) {
		if !seen[a.ID] {
			seen[a.ID] = true
			all = append(all, rank(a))
		}
	}
	slices.SortFunc(all, compareRanks)
	var groups []List
	for i := range all {
		a := &all[i]
		first := slices.IndexFunc(all[:i], func(earlier ranked) bool { return earlier.explains(a.ID) })
		a.Consequence = first >= 0
		if a.Consequence {
			a.group = all[first].group
		} else {
			a.group = len(groups)
			groups = append(groups, nil)
		}
		groups[a.group] = append(groups[a.group], a.Alarm)
	}
	slices.SortStableFunc(groups, func(a, b List) int { return cmp.Compare(a.worstLevel(), b.worstLevel()) })
	return append(List{}, slices.Concat(groups...)...)
}

func (l List) worstLevel() Level {
	if slices.ContainsFunc(l, Alarm.isCritical) {
		return Critical
	}
	return Warning
}

// ranked is an alarm with its place in causes.
type ranked struct {
	Alarm
	rank  int // len(causes) if it explains nothing
	group int // identifies its root cause
}

func rank(a Alarm) ranked {
	i := slices.IndexFunc(causes, func(c cause) bool { return c.name == a.Name && (c.when == nil || c.when(a)) })
	if i < 0 {
		i = len(causes)
	}
	return ranked{Alarm: a, rank: i}
}

func compareRanks(a, b ranked) int {
	return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.Level, b.Level), cmp.Compare(a.Shard, b.Shard),
		cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Peer, b.Peer))
}

func (r *ranked) explains(effect ID) bool {
	if r.rank == len(causes) || r.Shard != effect.Shard {
		return false
	}
	c := &causes[r.rank]
	isLocal := r.Node == 0 || effect.Node == 0 || effect.Node == r.Node || effect.Node == r.Peer
	return slices.Contains(c.anywhere, effect.Name) || isLocal && slices.Contains(c.local, effect.Name)
}
