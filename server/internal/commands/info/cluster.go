package info

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/shard"
	"redoubt/server/internal/syntax"
)

func infoRaft(t *infoText) {
	st := &t.sample.Status
	t.line("raft_cluster_id", fmt.Sprintf("%016x", st.ClusterID))
	t.line("raft_node_id", st.NodeID)
	t.line("raft_incarnation", fmt.Sprintf("%016x", st.Incarnation))
	t.line("raft_role", st.Role)
	t.metrics("raft_term", "raft_leader_id")
	t.line("raft_leader_addr", st.LeaderClientAddr)
	t.line("raft_leader_priority", st.LeaderPriority)
	t.metrics("raft_commit_index", "raft_applied_index")
	t.line("raft_applied_term", st.AppliedTerm)
	t.metrics("raft_first_index", "raft_last_index", "raft_snapshot_index", "raft_durable_index", "raft_checked_index",
		"raft_version", "raft_version_max")
	t.line("raft_version_limit", st.VersionLimit)
	t.line("raft_version_held_by", st.VersionHeldBy)
	t.metrics("raft_corrupt")
	t.line("raft_corrupt_reason", st.Corrupt)
	t.metrics("raft_log_bytes", "raft_snapshot_in_progress", "raft_elections", "raft_lease_reads", "raft_round_reads",
		"raft_staleness_ms")
	t.line("raft_max_staleness_ms", st.MaxStalenessMS)
	t.metrics("raft_clock_skew_ms")
	t.line("raft_space", st.Space)
	t.line("raft_node_space", st.NodeSpace)
	t.metrics("raft_free_disk_bytes", "raft_min_free_disk_bytes", "raft_members")
	for i, m := range st.Members {
		t.line("raft_member"+strconv.Itoa(i), fmt.Sprintf(
			"id=%d,raft_addr=%s,client_addr=%s,voter=%d,leader=%d,self=%d,"+
				"active=%d,match=%d,lag=%d,corrupt=%d,space=%s",
			m.ID, m.RaftAddr, m.ClientAddr, syntax.OneIf(m.Voter), syntax.OneIf(m.Leader), syntax.OneIf(m.Self),
			syntax.OneIf(m.Active), m.Match, m.Lag, syntax.OneIf(m.Corrupt), m.Space))
	}
	infoHealings(t)
}

func infoHealings(t *infoText) {
	var total uint64
	for i, m := range t.sample.Status.Members {
		if h, healed := t.sample.Status.Healings[m.ID]; healed {
			total += h.Total()
			t.line("raft_healed"+strconv.Itoa(i),
				fmt.Sprintf("id=%d,count=%d,last_cause=%s,last_time=%d,underway=%d,limit_reached=%d",
					m.ID, h.Total(), h.Last.Cause, h.Last.At/1000, syntax.OneIf(h.Underway),
					syntax.OneIf(h.LimitReached)))
		}
	}
	t.line("raft_healings", total)
}

func infoArchive(t *infoText) {
	a := &t.sample.Status.Archive
	t.line("archive_enabled", syntax.OneIf(a.State != ""))
	if a.State == "" {
		return
	}
	t.line("archive_location", noFields.Replace(a.Location))
	t.line("archive_state", a.State)
	t.line("archive_error", noFields.Replace(strings.Join(strings.Fields(a.Error), " ")))
	t.metrics("archive_gaps", "archive_index", "archive_lag_ms", "archive_pending_bytes")
	t.line("archive_shipping_node", a.Shipper)
	t.metrics("archive_encrypted", "archive_bytes", "archive_objects", "archive_max_bytes", "archive_oldest_time_ms",
		"archive_shortened", "archive_base_index")
	if a.BaseAt.IsZero() {
		t.line("archive_base_age_seconds", -1)
	} else {
		t.line("archive_base_age_seconds", max(int64(t.Engine.TimeOfDay().Sub(a.BaseAt).Seconds()), 0))
	}
}

func infoAlarms(t *infoText, alarms alarm.List) {
	if len(alarms) > 0 && !t.client.SeesSlowLog() {
		alarms = alarms.Redacted()
	}
	t.line("alarms", len(alarms))
	for i, a := range alarms {
		t.line("alarm"+strconv.Itoa(i), a.Encode())
	}
}

func infoCluster(t *infoText) { t.line("cluster_enabled", syntax.OneIf(t.client.SpeaksCluster())) }

// infoSharding describes the cluster from the node's local copy of the shard map.
func infoSharding(t *infoText) {
	v := t.Shards.View()
	t.line("sharding_enabled", syntax.OneIf(v != nil || t.IsJoining()))
	if v == nil {
		if t.IsJoining() {
			t.line("shard_state", shard.StateJoining)
		}
		return
	}
	s, down := v.Summary(&v.Map), 0
	for i := range s.Shards {
		down += syntax.OneIf(s.Shards[i].State == shard.StateDown)
	}
	t.sample.Server.Shards = s
	t.metrics("shard_id")
	t.line("shard_state", s.State)
	t.line("shard_slots", v.Owned.Len())
	t.line("shards", len(s.Shards))
	t.line("shards_down", down)
	t.metrics("shard_map_epoch")
	t.line("shard_balance", syntax.OneIf(s.Balance))
	t.metrics("shard_balanced")
	t.line("shard_moves", v.Map.Moves)
	t.line("shard_move_in_progress", syntax.OneIf(s.Move != nil))
	t.metrics("shard_stuck_slots")
	t.line("shard_problem", cmp.Or(s.Problem.Cause, "none"))
}
