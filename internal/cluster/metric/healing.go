package metric

import (
	"time"

	"redoubt/internal/cluster/healing"
	"redoubt/internal/cluster/nodeinfo"
)

// healings comes from the replicated ledger, so every member reports on all members, including those that are down.
var healings = source[nodeinfo.Healings]{labels: "member", each: func(s *Sample, add adder[nodeinfo.Healings]) {
	for _, m := range s.Status.Members {
		add(s.Status.Healings[m.ID], decimal(m.ID))
	}
}}

func init() {
	series("redoubt_healings_total", "member cause", "Times a member has healed, by cause: lost, damaged or corrupt.",
		func(s *Sample, add adder[uint64]) {
			for _, m := range s.Status.Members {
				for _, cause := range healing.Causes {
					add(s.Status.Healings[m.ID].Counts[cause], decimal(m.ID), string(cause))
				}
			}
		})
	series("redoubt_last_healing_timestamp_seconds", "member cause",
		"Unix time at which a member last healed. Absent if it never has.", func(s *Sample, add adder[time.Time]) {
			for _, m := range s.Status.Members {
				if h := s.Status.Healings[m.ID]; h.Total() > 0 {
					add(time.UnixMilli(h.Last.At), decimal(m.ID), string(h.Last.Cause))
				}
			}
		})
	declare(healings, "redoubt_healing_underway",
		"1 until a healed member regains its vote. No other member can heal meanwhile.",
		func(h nodeinfo.Healings) bool { return h.Underway })
	declare(healings, "redoubt_healing_limit_reached", "1 if the member has healed too often to heal again.",
		func(h nodeinfo.Healings) bool { return h.LimitReached })
}
