package metrics

import (
	"strconv"

	"redoubt/internal/cluster/healing"
	"redoubt/internal/cluster/nodeinfo"
)

// healingFamilies come from the replicated ledger, so every member reports on all members, including those that are
// down.
var healingFamilies = []family{
	ofMembers(counter, "redoubt_healings_total", "member cause",
		"Times a member has healed, by cause: lost, damaged or corrupt.",
		func(member string, h nodeinfo.Healings, to *out) {
			for _, cause := range healing.Causes {
				to.add(float64(h.Counts[cause]), member, string(cause))
			}
		}),
	ofMembers(gauge, "redoubt_last_healing_timestamp_seconds", "member cause",
		"Unix time at which a member last healed. Absent if it never has.",
		func(member string, h nodeinfo.Healings, to *out) {
			if h.Total() > 0 {
				to.add(float64(h.Last.At/1000), member, string(h.Last.Cause))
			}
		}),
	ofMembers(gauge, "redoubt_healing_underway", "member",
		"1 until a healed member regains its vote. No other member can heal meanwhile.",
		func(member string, h nodeinfo.Healings, to *out) { to.add(float64(boolToInt(h.Underway)), member) }),
	ofMembers(gauge, "redoubt_healing_limit_reached", "member",
		"1 if the member has healed too often to heal again.",
		func(member string, h nodeinfo.Healings, to *out) { to.add(float64(boolToInt(h.LimitReached)), member) }),
}

func ofMembers(k kind, name, labels, help string, read func(member string, h nodeinfo.Healings, to *out)) family {
	return labelled(k, name, labels, help, func(s *sample, to *out) {
		for _, m := range s.node.Status.Members {
			read(strconv.FormatUint(m.ID, 10), s.node.Status.Healings[m.ID], to)
		}
	})
}
