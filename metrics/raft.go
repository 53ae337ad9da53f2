package metrics

import (
	"redoubt"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/numeric/histogram"
)

// raftFamilies describe this node's part in the Raft group.
var raftFamilies = []family{
	single(gauge, "redoubt_raft_is_leader", "1 if this node considers itself the leader.", func(s *sample) int {
		return boolToInt(s.node.Status.Role == "leader")
	}),
	labelled(gauge, "redoubt_raft_role", "role", "1 for this node's current role.",
		func(s *sample, to *out) {
			for _, role := range []string{"leader", "follower", "candidate", "learner"} {
				to.add(float64(boolToInt(s.node.Status.Role == role)), role)
			}
		}),
	single(gauge, "redoubt_raft_apply_lag_entries", "Log entries committed but not yet applied.",
		func(s *sample) uint64 {
			return max(s.node.Status.Commit, s.node.Status.Applied) - s.node.Status.Applied
		}),
	labelled(gauge, "redoubt_raft_staleness_seconds", "",
		"Upper bound on this node's staleness. Absent while unknown.", func(s *sample, to *out) {
			if ms := s.node.Status.StalenessMS; ms >= 0 {
				to.add(float64(ms) / 1e3)
			}
		}),
	single(gauge, "redoubt_clock_skew_seconds",
		"How far this node's wall clock is ahead of the cluster's.",
		func(s *sample) float64 { return float64(s.node.Status.ClockSkewMS) / 1e3 }),
	single(counter, "redoubt_raft_campaigns_total", "Elections started by this node.", func(s *sample) uint64 {
		return s.node.Raft.Campaigns.Load()
	}),
	single(counter, "redoubt_raft_elections_won_total", "Elections won by this node.", func(s *sample) uint64 {
		return s.node.Raft.Elections.Load()
	}),
	single(counter, "redoubt_raft_leader_changes_total",
		"Leader changes seen by this node, including the first leader.", func(s *sample) uint64 {
			return s.node.Raft.LeaderChanges.Load()
		}),
	single(gauge, "redoubt_raft_leaderless_seconds", "Current time without a known leader, or 0.",
		func(s *sample) float64 { return s.node.Leaderless.Seconds() }),
	histogramOf("redoubt_raft_leaderless_duration_seconds",
		"Duration of past leaderless periods, excluding startup.", longTimes,
		durations("election")),
	labelled(counter, "redoubt_raft_proposals_total", "result",
		"Proposed writes by outcome: committed, failed (definitely not executed) or uncertain.",
		func(s *sample, to *out) {
			to.add(float64(s.node.Raft.Committed.Load()), "committed")
			to.add(float64(s.node.Raft.Failed.Load()), "failed")
			to.add(float64(s.node.Raft.Uncertain.Load()), "uncertain")
		}),
	single(gauge, "redoubt_raft_proposals_pending", "Proposed writes not yet applied.",
		func(s *sample) int { return s.node.Pending }),
	single(counter, "redoubt_raft_appended_entries_total", "Log entries written by this node.", func(s *sample) uint64 {
		return s.node.Raft.AppendedEntries.Load()
	}),
	single(counter, "redoubt_raft_appended_bytes_total", "Bytes of log entries written by this node.",
		func(s *sample) uint64 { return s.node.Raft.AppendedBytes.Load() }),
	histogramOf("redoubt_raft_log_sync_duration_seconds", "Log append latency, including the sync.",
		shortTimes, durations("log-sync")),
	histogramOf("redoubt_raft_apply_duration_seconds", "Time to apply a batch of committed entries.",
		shortTimes, durations("apply")),
	histogramOf("redoubt_raft_apply_batch_size", "Writes applied in one batch.", counts,
		func(s *sample) histogram.Counts { return s.node.Raft.Batches.Read() }),
}

func durations(event redoubt.Event) func(s *sample) histogram.Counts {
	return func(s *sample) histogram.Counts { return s.node.Took[event] }
}

// readFamilies describe the confirmation of reads.
var readFamilies = []family{
	labelled(counter, "redoubt_raft_reads_total", "how",
		"Linearizable reads, confirmed by lease or by round trip. A pipeline counts once.", func(s *sample, to *out) {
			to.add(float64(s.node.Raft.LeaseReads.Load()), "lease")
			to.add(float64(s.node.Raft.RoundReads.Load()), "round")
		}),
	single(counter, "redoubt_raft_reads_failed_total", "Reads that failed because no leader confirmed them.",
		func(s *sample) uint64 { return s.node.Raft.ReadsFailed.Load() }),
}

// peerFamilies describe the other members, as seen by this node.
var peerFamilies = []family{
	perPeer(gauge, "redoubt_peer_up", "1 if this node is connected to the peer.", func(p *redoubt.Peer) float64 {
		return float64(boolToInt(p.Up))
	}),
	perPeer(gauge, "redoubt_peer_queue_bytes", "Bytes waiting to be sent to the peer.", func(p *redoubt.Peer) float64 {
		return float64(p.QueuedBytes)
	}),
	perPeer(counter, "redoubt_peer_sent_frames_total", "Messages sent to the peer.", func(p *redoubt.Peer) float64 {
		return float64(p.SentFrames)
	}),
	perPeer(counter, "redoubt_peer_sent_bytes_total", "Bytes sent to the peer.", func(p *redoubt.Peer) float64 {
		return float64(p.SentBytes)
	}),
	perPeer(counter, "redoubt_peer_dropped_frames_total",
		"Messages dropped because of a lost connection or a full queue.", func(p *redoubt.Peer) float64 {
			return float64(p.DroppedFrames)
		}),
	perPeer(counter, "redoubt_peer_connects_total",
		"Connections opened to the peer. Normally there are three at a time.", func(p *redoubt.Peer) float64 {
			return float64(p.Connects)
		}),
	labelled(buckets, "redoubt_peer_round_trip_seconds", "peer",
		"Heartbeat round-trip time, measured while leader.", func(s *sample, to *out) {
			for id, p := range s.node.Peers {
				to.histogram(p.RoundTrip, shortTimes, number(id))
			}
		}),
	perFollower("redoubt_peer_match_index", "Last log index known to be durable on the peer.",
		func(m nodeinfo.Member) float64 { return float64(m.Match) }),
	perFollower("redoubt_peer_lag_entries", "Committed log entries that the peer lacks.",
		func(m nodeinfo.Member) float64 { return float64(m.Lag) }),
	perFollower("redoubt_peer_active", "1 if the peer has responded recently.",
		func(m nodeinfo.Member) float64 { return float64(boolToInt(m.Active)) }),
}

// perFollower returns a replication progress gauge, which only the leader can report.
func perFollower(name, help string, read func(m nodeinfo.Member) float64) family {
	return labelled(gauge, name, "peer", help+" Leader only.", func(s *sample, to *out) {
		for _, m := range s.node.Status.Members {
			if s.node.Progress && !m.Self {
				to.add(read(m), number(m.ID))
			}
		}
	})
}

func perPeer(k kind, name, help string, read func(p *redoubt.Peer) float64) family {
	return labelled(k, name, "peer", help, func(s *sample, to *out) {
		for id, p := range s.node.Peers {
			to.add(read(&p), number(id))
		}
	})
}

// snapshotFamilies describe snapshots of the state.
var snapshotFamilies = []family{
	single(gauge, "redoubt_snapshot_last_ok", "0 if the last snapshot attempt failed, otherwise 1.",
		func(s *sample) int { return boolToInt(s.node.Status.LastSnapshotOK) }),
	single(gauge, "redoubt_snapshot_last_timestamp_seconds",
		"Unix time of the last snapshot since startup, or 0.", func(s *sample) float64 {
			return s.node.Raft.SnapshotTime()
		}),
	labelled(counter, "redoubt_snapshots_total", "what",
		"Snapshots by outcome: made, failed, sent, undelivered, received, refused.", func(s *sample, to *out) {
			st := s.node.Raft
			to.add(float64(st.SnapshotsMade.Load()), "made")
			to.add(float64(st.SnapshotsFailed.Load()), "failed")
			to.add(float64(st.SnapshotsSent.Load()), "sent")
			to.add(float64(st.SnapshotsUndelivered.Load()), "undelivered")
			to.add(float64(st.SnapshotsReceived.Load()), "received")
			to.add(float64(st.SnapshotsRefused.Load()), "refused")
		}),
	single(counter, "redoubt_snapshot_sent_bytes_total", "Snapshot bytes sent.",
		func(s *sample) uint64 { return s.node.Raft.SnapshotBytesSent.Load() }),
	single(counter, "redoubt_snapshot_received_bytes_total", "Snapshot bytes received.",
		func(s *sample) uint64 { return s.node.Raft.SnapshotBytesHere.Load() }),
	histogramOf("redoubt_snapshot_duration_seconds", "Time to take a snapshot.", longTimes,
		durations("snapshot")),
}
