package metric

import (
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node"
	"redoubt/raftnode"
)

// Elections and membership.
func init() {
	declare(status, "redoubt_raft_term", "Current Raft term.",
		func(s *nodeinfo.Status) uint64 { return s.Term }).info("Raft", "raft_term")
	declare(status, "redoubt_raft_leader_id", "ID of the known leader, or 0.",
		func(s *nodeinfo.Status) uint64 { return s.Leader }).info("Raft", "raft_leader_id")
	declare(status, "redoubt_raft_members", "Cluster members, including learners.",
		func(s *nodeinfo.Status) int { return len(s.Members) }).info("Raft", "raft_members")
	declare(status, "redoubt_raft_is_leader", "1 if this node considers itself the leader.",
		func(s *nodeinfo.Status) bool { return s.Role == nodeinfo.RoleLeader })
	series("redoubt_raft_role", "role", "1 for this node's current role.", func(s *Sample, add adder[bool]) {
		for _, role := range []string{"leader", "follower", "candidate", "learner"} {
			add(s.Status.Role == role, role)
		}
	})
	declare(figures, "redoubt_raft_campaigns_total", "Elections started by this node.",
		func(f *node.Figures) uint64 { return f.Raft.Campaigns.Load() })
	declare(status, "redoubt_raft_elections_won_total", "Elections won by this node.",
		func(s *nodeinfo.Status) uint64 { return s.Elections }).info("Raft", "raft_elections")
	declare(figures, "redoubt_raft_leader_changes_total",
		"Leader changes seen by this node, including the first leader.",
		func(f *node.Figures) uint64 { return f.Raft.LeaderChanges.Load() })
	declare(figures, "redoubt_raft_leaderless_seconds", "Current time without a known leader, or 0.",
		func(f *node.Figures) time.Duration { return f.Leaderless })
	timed(nodeinfo.EventElection, longTimes, "redoubt_raft_leaderless_duration_seconds",
		"Duration of past leaderless periods, excluding startup.")
}

// The log.
func init() {
	declare(status, "redoubt_raft_first_index", "First index still in the log.",
		func(s *nodeinfo.Status) uint64 { return s.FirstIndex }).info("Raft", "raft_first_index")
	declare(status, "redoubt_raft_last_index", "Last index in the log.",
		func(s *nodeinfo.Status) uint64 { return s.LastIndex }).info("Raft", "raft_last_index")
	declare(status, "redoubt_raft_commit_index", "Last log index known to be committed.",
		func(s *nodeinfo.Status) uint64 { return s.Commit }).info("Raft", "raft_commit_index")
	declare(status, "redoubt_raft_applied_index", "Last applied log index.",
		func(s *nodeinfo.Status) uint64 { return s.Applied }).info("Raft", "raft_applied_index")
	declare(status, "redoubt_raft_durable_index", "Last log index flushed to the on-disk state.",
		func(s *nodeinfo.Status) uint64 { return s.DurableIndex }).info("Raft", "raft_durable_index")
	declare(status, "redoubt_raft_log_bytes", "Size of the entries in the log.",
		func(s *nodeinfo.Status) int64 { return s.LogBytes }).info("Raft", "raft_log_bytes")
	declare(status, "redoubt_raft_apply_lag_entries", "Log entries committed but not yet applied.",
		func(s *nodeinfo.Status) uint64 { return max(s.Commit, s.Applied) - s.Applied })
	series("redoubt_raft_proposals_total", "result",
		"Proposed writes by outcome: committed, failed (definitely not executed) or uncertain.",
		func(s *Sample, add adder[uint64]) {
			add(s.Node.Raft.Committed.Load(), "committed")
			add(s.Node.Raft.Failed.Load(), "failed")
			add(s.Node.Raft.Uncertain.Load(), "uncertain")
		})
	declare(figures, "redoubt_raft_proposals_pending", "Proposed writes not yet applied.",
		func(f *node.Figures) int { return f.Pending })
	declare(figures, "redoubt_raft_appended_entries_total", "Log entries written by this node.",
		func(f *node.Figures) uint64 { return f.Raft.AppendedEntries.Load() })
	declare(figures, "redoubt_raft_appended_bytes_total", "Bytes of log entries written by this node.",
		func(f *node.Figures) uint64 { return f.Raft.AppendedBytes.Load() })
	timed(nodeinfo.EventLogSync, shortTimes, "redoubt_raft_log_sync_duration_seconds",
		"Log append latency, including the sync.")
	timed(nodeinfo.EventApply, shortTimes, "redoubt_raft_apply_duration_seconds",
		"Time to apply a batch of committed entries.")
	declare(figures, "redoubt_raft_apply_batch_size", "Writes applied in one batch.",
		func(f *node.Figures) *Histogram { return batchSizes.of(f.Raft.Batches.Read()) })
}

// Reads and clocks.
func init() {
	reads := series("redoubt_raft_reads_total", "how",
		"Linearizable reads, confirmed by lease or by round trip. A pipeline counts once.",
		func(s *Sample, add adder[uint64]) {
			add(s.Status.LeaseReads, "lease")
			add(s.Status.RoundReads, "round")
		})
	reads.info("Raft", "raft_lease_reads", "lease")
	reads.info("Raft", "raft_round_reads", "round")
	declare(figures, "redoubt_raft_reads_failed_total", "Reads that failed because no leader confirmed them.",
		func(f *node.Figures) uint64 { return f.Raft.ReadsFailed.Load() })
	declare(status.where(func(s *nodeinfo.Status) bool { return s.StalenessMS >= 0 }),
		"redoubt_raft_staleness_seconds", "Upper bound on this node's staleness. Absent while unknown.",
		func(s *nodeinfo.Status) time.Duration { return time.Duration(s.StalenessMS) * time.Millisecond }).
		info("Raft", "raft_staleness_ms").orElse("-1")
	declare(status, "redoubt_clock_skew_seconds", "How far this node's wall clock is ahead of the cluster's.",
		func(s *nodeinfo.Status) time.Duration { return time.Duration(s.ClockSkewMS) * time.Millisecond }).
		info("Raft", "raft_clock_skew_ms")
}

var (
	peers = source[*raftnode.Peer]{labels: "peer", each: func(s *Sample, add adder[*raftnode.Peer]) {
		for id, p := range s.Node.Peers {
			add(&p, decimal(id))
		}
	}}
	// followers finds the other members' replication progress, which only the leader knows.
	followers = source[nodeinfo.Member]{labels: "peer", each: func(s *Sample, add adder[nodeinfo.Member]) {
		for _, m := range s.Status.Members {
			if s.Node.Progress && !m.Self {
				add(m, decimal(m.ID))
			}
		}
	}}
)

// The other members, as this node sees them.
func init() {
	declare(peers, "redoubt_peer_up", "1 if this node is connected to the peer.",
		func(p *raftnode.Peer) bool { return p.Up })
	declare(peers, "redoubt_peer_queue_bytes", "Bytes waiting to be sent to the peer.",
		func(p *raftnode.Peer) uint64 { return p.QueuedBytes })
	declare(peers, "redoubt_peer_sent_frames_total", "Messages sent to the peer.",
		func(p *raftnode.Peer) uint64 { return p.SentFrames })
	declare(peers, "redoubt_peer_sent_bytes_total", "Bytes sent to the peer.",
		func(p *raftnode.Peer) uint64 { return p.SentBytes })
	declare(peers, "redoubt_peer_dropped_frames_total",
		"Messages dropped because of a lost connection or a full queue.",
		func(p *raftnode.Peer) uint64 { return p.DroppedFrames })
	declare(peers, "redoubt_peer_connects_total", "Connections opened to the peer. Normally there are three at a time.",
		func(p *raftnode.Peer) uint64 { return p.Connects })
	declare(peers, "redoubt_peer_round_trip_seconds", "Heartbeat round-trip time, measured while leader.",
		func(p *raftnode.Peer) *Histogram { return shortTimes.of(p.RoundTrip) })
	declare(followers, "redoubt_peer_match_index", "Last log index known to be durable on the peer. Leader only.",
		func(m nodeinfo.Member) uint64 { return m.Match })
	declare(followers, "redoubt_peer_lag_entries", "Committed log entries that the peer lacks. Leader only.",
		func(m nodeinfo.Member) uint64 { return m.Lag })
	declare(followers, "redoubt_peer_active", "1 if the peer has responded recently. Leader only.",
		func(m nodeinfo.Member) bool { return m.Active })
}

// Snapshots of the state.
func init() {
	declare(status, "redoubt_snapshot_index", "Log index of the newest snapshot.",
		func(s *nodeinfo.Status) uint64 { return s.SnapshotIndex }).info("Raft", "raft_snapshot_index")
	declare(status, "redoubt_snapshot_in_progress", "1 while a snapshot is in progress.",
		func(s *nodeinfo.Status) bool { return s.SnapshotInProgress }).info("Raft", "raft_snapshot_in_progress")
	declare(status, "redoubt_snapshot_last_ok", "0 if the last snapshot attempt failed, otherwise 1.",
		func(s *nodeinfo.Status) bool { return s.LastSnapshotOK })
	declare(figures, "redoubt_snapshot_last_timestamp_seconds", "Unix time of the last snapshot since startup, or 0.",
		func(f *node.Figures) float64 { return f.Raft.SnapshotTime() })
	series("redoubt_snapshots_total", "what",
		"Snapshots by outcome: made, failed, sent, undelivered, received, refused.",
		func(s *Sample, add adder[uint64]) {
			add(s.Node.Raft.SnapshotsMade.Load(), "made")
			add(s.Node.Raft.SnapshotsFailed.Load(), "failed")
			add(s.Node.Raft.SnapshotsSent.Load(), "sent")
			add(s.Node.Raft.SnapshotsUndelivered.Load(), "undelivered")
			add(s.Node.Raft.SnapshotsReceived.Load(), "received")
			add(s.Node.Raft.SnapshotsRefused.Load(), "refused")
		})
	declare(figures, "redoubt_snapshot_sent_bytes_total", "Snapshot bytes sent.",
		func(f *node.Figures) uint64 { return f.Raft.SnapshotBytesSent.Load() })
	declare(figures, "redoubt_snapshot_received_bytes_total", "Snapshot bytes received.",
		func(f *node.Figures) uint64 { return f.Raft.SnapshotBytesHere.Load() })
	timed(nodeinfo.EventSnapshot, longTimes, "redoubt_snapshot_duration_seconds", "Time to take a snapshot.")
}
