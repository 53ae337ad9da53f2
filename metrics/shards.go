package metrics

import (
	"strconv"

	"redoubt/internal/shard"
)

var shardStates = []shard.State{
	shard.StateOK, shard.StateJoining, shard.StateDraining, shard.StateDown, shard.StateSuspended, shard.StateHalted,
}

// shardFamilies describe all shards, as this node sees them. They are absent while sharding is off.
var shardFamilies = []family{
	ofShards("redoubt_shard_id", "ID of this node's shard.", func(s *shard.Summary) int64 {
		return int64(s.Self)
	}),
	ofShards("redoubt_shard_suspended", "1 if this node's shard is waiting for SHARD REPAIR.",
		func(s *shard.Summary) int64 { return int64(boolToInt(s.State == shard.StateSuspended)) }),
	labelled(gauge, "redoubt_shard_state", "shard state",
		"1 for a shard's current state: ok, joining, draining, down, suspended or halted.", func(s *sample, to *out) {
			eachShard(s, func(id string, one *shard.ShardSummary) {
				for _, state := range shardStates {
					to.add(float64(boolToInt(state == one.State)), id, string(state))
				}
			})
		}),
	perShard("redoubt_shard_slots", "Slots owned by a shard.", func(s *shard.ShardSummary) int64 {
		return int64(s.Slots.Len())
	}),
	perShard("redoubt_shard_keys", "Keys in a shard.", func(s *shard.ShardSummary) int64 { return s.Keys }),
	perShard("redoubt_shard_data_bytes", "Size of a shard's data set.", func(s *shard.ShardSummary) int64 {
		return s.Bytes
	}),
	perShard("redoubt_shard_writes_per_second", "Commands logged by a shard in the last second.",
		func(s *shard.ShardSummary) int64 { return s.Writes }),
	ofShards("redoubt_shard_map_epoch", "Epoch of this node's shard map.", func(s *shard.Summary) int64 {
		return int64(s.Epoch)
	}),
	ofShards("redoubt_shard_balanced", "1 if no slot move is running or due.", func(s *shard.Summary) int64 {
		return int64(boolToInt(s.Balanced))
	}),
	ofShards("redoubt_shard_stuck_slots", "Slots that are too large to move within move-pause.",
		func(s *shard.Summary) int64 { return int64(s.Stuck.Len()) }),
	ofShards("redoubt_shard_move_failing", "1 if the last slot move was aborted.",
		func(s *shard.Summary) int64 { return int64(boolToInt(s.Problem.Cause != "")) }),
	ofMove("redoubt_shard_move_number", "Number of the current slot move, or 0.", func(m *shard.MoveSummary) int64 {
		return int64(m.Number)
	}),
	ofMove("redoubt_shard_move_bytes", "Total size of the current slot move.", func(m *shard.MoveSummary) int64 {
		return m.Total
	}),
	ofMove("redoubt_shard_move_copied_bytes", "Bytes copied so far by the current slot move.",
		func(m *shard.MoveSummary) int64 { return m.Copied }),
}

func ofShards(name, help string, read func(s *shard.Summary) int64) family {
	return labelled(gauge, name, "", help, func(s *sample, to *out) {
		if s.server.Shards != nil {
			to.add(float64(read(s.server.Shards)))
		}
	})
}

func ofMove(name, help string, read func(m *shard.MoveSummary) int64) family {
	return ofShards(name, help, func(s *shard.Summary) int64 {
		if s.Move == nil {
			return 0
		}
		return read(s.Move)
	})
}

func perShard(name, help string, read func(s *shard.ShardSummary) int64) family {
	return labelled(gauge, name, "shard", help, func(s *sample, to *out) {
		eachShard(s, func(id string, one *shard.ShardSummary) { to.add(float64(read(one)), id) })
	})
}

func eachShard(s *sample, visit func(id string, one *shard.ShardSummary)) {
	if all := s.server.Shards; all != nil {
		for i := range all.Shards {
			visit(strconv.Itoa(int(all.Shards[i].ID)), &all.Shards[i])
		}
	}
}
