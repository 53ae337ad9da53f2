package metric

import (
	"fmt"
	"runtime"
	"strconv"
	"time"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node"
)

// The metrics that a node also reports while it waits to start.
var (
	Waiting = series("redoubt_waiting", "",
		"1 while the node is waiting to start; /readyz gives the reason. Only redoubt_alarm accompanies it.",
		func(s *Sample, add adder[bool]) { add(s.Waiting) })
	Alarms = series("redoubt_alarm", "name level node_id peer shard",
		"1 for each active alarm. The labels locate the fault; 0 means not applicable.",
		func(s *Sample, add adder[int]) {
			if alarms := s.Server.Alarms; alarms != nil {
				for _, a := range *alarms {
					add(1, string(a.Name), string(a.Level), fmt.Sprint(a.Node), fmt.Sprint(a.Peer), fmt.Sprint(a.Shard))
				}
			}
		})
)

var spaceLevels = map[string]int{"low": 1, "none": 2}

// The node and its health.
func init() {
	series("redoubt_build_info", "version goversion", "Always 1, labelled with the build version.",
		func(s *Sample, add adder[int]) { add(1, s.Server.Version, runtime.Version()) })
	series("redoubt_node_info", "cluster_id node_id", "Always 1, labelled with the cluster and node IDs.",
		func(s *Sample, add adder[int]) {
			add(1, strconv.FormatUint(s.Status.ClusterID, 16), decimal(s.Status.NodeID))
		})
	series("redoubt_voter_info", "machine",
		"Always 1, labelled with --machine. Absent on learners, and without that setting.",
		func(s *Sample, add adder[int]) {
			if s.Status.Machine != "" && s.Status.Role != "learner" {
				add(1, s.Status.Machine)
			}
		})
	declare(server, "redoubt_uptime_seconds", "Time since the process started.",
		func(f *ServerFigures) time.Duration { return f.Uptime })
	declare(status, "redoubt_cluster_version", "Cluster version in effect.",
		func(s *nodeinfo.Status) int { return int(s.Version) }).info("Raft", "raft_version")
	declare(status, "redoubt_node_version", "Newest cluster version that this build supports.",
		func(s *nodeinfo.Status) int { return int(s.VersionMax) }).info("Raft", "raft_version_max")
	declare(status, "redoubt_corrupt", "1 if this node's state is corrupt. It then serves no keys.",
		func(s *nodeinfo.Status) bool { return s.Corrupt != "" }).info("Raft", "raft_corrupt")
	declare(status, "redoubt_checked_index", "Last log index at which the state hash matched a majority's.",
		func(s *nodeinfo.Status) uint64 { return s.CheckedIndex }).info("Raft", "raft_checked_index")
	declare(status, "redoubt_disk_free_bytes", "Free space on the data directory's file system.",
		func(s *nodeinfo.Status) uint64 { return s.FreeDisk }).info("Raft", "raft_free_disk_bytes")
	declare(status, "redoubt_disk_reserve_bytes", "Reserved disk space (--min-free-disk).",
		func(s *nodeinfo.Status) uint64 { return s.MinFreeDisk }).info("Raft", "raft_min_free_disk_bytes")
	declare(status, "redoubt_disk_space_level", "Node disk space: 0 sufficient, 1 low, 2 exhausted.",
		func(s *nodeinfo.Status) int { return spaceLevels[s.NodeSpace] })
	declare(status, "redoubt_cluster_space_level",
		"Cluster disk space: 0 sufficient, 1 low (the data set cannot grow), 2 exhausted (no writes).",
		func(s *nodeinfo.Status) int { return spaceLevels[s.Space] })
	declare(status, "redoubt_requests_queued", "Costly requests that are waiting for their turn.",
		func(s *nodeinfo.Status) uint64 { return s.Queued }).info("Stats", "queued_requests")
	declare(status, "redoubt_requests_dropped_total",
		"Costly requests that were not executed because their clients had left or closed connections filled the queue.",
		func(s *nodeinfo.Status) uint64 { return s.Dropped }).info("Stats", "dropped_requests")
	declare(figures, "redoubt_command_panics_total", "Commands that panicked. The stack trace is logged.",
		func(f *node.Figures) uint64 { return f.Panics })
	declare(figures, "redoubt_backups_running", "Backups being read from this node.",
		func(f *node.Figures) int { return f.BackupsRunning })
	declare(figures, "redoubt_backups_total", "Backups started on this node.",
		func(f *node.Figures) uint64 { return f.BackupsBegun })
	series("redoubt_certificate_expiry_timestamp_seconds", "file",
		"Unix time of the earliest certificate expiry in a loaded file.", func(s *Sample, add adder[time.Time]) {
			for file, expiry := range s.Certificates {
				add(expiry, file)
			}
		})
}

// timed declares a histogram of the durations of an event.
func timed(event nodeinfo.Event, buckets bucketRange, name, help string) {
	declare(figures, name, help, func(f *node.Figures) *Histogram { return buckets.of(f.Took[event]) })
}
