package metric

import (
	"cmp"

	"redoubt/internal/shard"
)

// These sources describe all shards, as this node sees them. They are absent while sharding is off.
var (
	sharding = optional(func(s *Sample) *shard.Summary { return s.Server.Shards })
	shards   = source[*shard.ShardSummary]{labels: "shard", each: func(s *Sample, add adder[*shard.ShardSummary]) {
		if all := s.Server.Shards; all != nil {
			for i := range all.Shards {
				add(&all.Shards[i], decimal(uint64(all.Shards[i].ID)))
			}
		}
	}}
)

var shardStates = []shard.State{
	shard.StateOK, shard.StateJoining, shard.StateDraining, shard.StateDown, shard.StateSuspended, shard.StateHalted,
}

func init() {
	declare(sharding, "redoubt_shard_id", "ID of this node's shard.",
		func(s *shard.Summary) uint64 { return uint64(s.Self) }).info("Sharding", "shard_id")
	declare(sharding, "redoubt_shard_suspended", "1 if this node's shard is waiting for SHARD REPAIR.",
		func(s *shard.Summary) bool { return s.State == shard.StateSuspended })
	declare(sharding, "redoubt_shard_map_epoch", "Epoch of this node's shard map.",
		func(s *shard.Summary) uint64 { return s.Epoch }).info("Sharding", "shard_map_epoch")
	declare(sharding, "redoubt_shard_balanced", "1 if no slot move is running or due.",
		func(s *shard.Summary) bool { return s.Balanced }).info("Sharding", "shard_balanced")
	declare(sharding, "redoubt_shard_stuck_slots", "Slots that are too large to move within move-pause.",
		func(s *shard.Summary) int { return s.Stuck.Len() }).info("Sharding", "shard_stuck_slots")
	declare(sharding, "redoubt_shard_move_failing", "1 if the last slot move was aborted.",
		func(s *shard.Summary) bool { return s.Problem.Cause != "" })
	declare(sharding, "redoubt_shard_move_number", "Number of the current slot move, or 0.",
		func(s *shard.Summary) uint64 { return currentMove(s).Number })
	declare(sharding, "redoubt_shard_move_bytes", "Total size of the current slot move.",
		func(s *shard.Summary) int64 { return currentMove(s).Total })
	declare(sharding, "redoubt_shard_move_copied_bytes", "Bytes copied so far by the current slot move.",
		func(s *shard.Summary) int64 { return currentMove(s).Copied })

	series("redoubt_shard_state", "shard state",
		"1 for a shard's current state: ok, joining, draining, down, suspended or halted.",
		func(s *Sample, add adder[bool]) {
			shards.each(s, func(one *shard.ShardSummary, id ...string) {
				for _, state := range shardStates {
					add(state == one.State, id[0], string(state))
				}
			})
		})
	declare(shards, "redoubt_shard_slots", "Slots owned by a shard.",
		func(s *shard.ShardSummary) int { return s.Slots.Len() })
	declare(shards, "redoubt_shard_keys", "Keys in a shard.", func(s *shard.ShardSummary) int64 { return s.Keys })
	declare(shards, "redoubt_shard_data_bytes", "Size of a shard's data set.",
		func(s *shard.ShardSummary) int64 { return s.Bytes })
	declare(shards, "redoubt_shard_writes_per_second", "Commands logged by a shard in the last second.",
		func(s *shard.ShardSummary) int64 { return s.Writes })
}

// currentMove returns the slot move in progress, or one that is all zeros.
func currentMove(s *shard.Summary) *shard.MoveSummary { return cmp.Or(s.Move, &shard.MoveSummary{}) }
