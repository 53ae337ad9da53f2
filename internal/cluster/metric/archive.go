package metric

import (
	"time"

	"redoubt/internal/cluster/nodeinfo"
)

// archive is absent unless one is configured.
var archive = single(func(s *Sample) *nodeinfo.Archive { return &s.Status.Archive }).
	where(func(a *nodeinfo.Archive) bool { return a.State != "" })

var archiveStates = []nodeinfo.ArchiveState{
	nodeinfo.ArchiveStandby, nodeinfo.ArchiveShipping, nodeinfo.ArchiveFailing,
	nodeinfo.ArchiveRefused, nodeinfo.ArchiveWaiting, nodeinfo.ArchiveIncomplete,
}

func init() {
	series("redoubt_archive_state", "state",
		"1 for the current state: standby, shipping, failing, refused, waiting or incomplete.",
		func(s *Sample, add adder[bool]) {
			if current := s.Status.Archive.State; current != "" {
				for _, state := range archiveStates {
					add(state == current, string(state))
				}
			}
		})
	declare(archive, "redoubt_archive_last_ok",
		"0 if this node may not write to the archive or its last upload or prune failed, otherwise 1.",
		func(a *nodeinfo.Archive) bool { return a.Error == "" })
	declare(archive, "redoubt_archive_gaps_total", "Log ranges dropped before being archived.",
		func(a *nodeinfo.Archive) int { return a.Gaps }).info("Archive", "archive_gaps")
	declare(archive, "redoubt_archive_lag_seconds", "Age of the oldest unarchived write, or 0.",
		func(a *nodeinfo.Archive) time.Duration { return a.Lag }).info("Archive", "archive_lag_ms")
	declare(archive, "redoubt_archive_pending_bytes", "Size of the unarchived log entries.",
		func(a *nodeinfo.Archive) int64 { return a.PendingBytes }).info("Archive", "archive_pending_bytes")
	declare(archive, "redoubt_archive_index", "Last archived log index.",
		func(a *nodeinfo.Archive) uint64 { return a.Index }).info("Archive", "archive_index")
	declare(archive, "redoubt_archive_base_index", "Log index of the newest base snapshot.",
		func(a *nodeinfo.Archive) uint64 { return a.BaseIndex }).info("Archive", "archive_base_index")
	declare(archive, "redoubt_archive_base_timestamp_seconds", "Unix time of the newest base snapshot, or 0.",
		func(a *nodeinfo.Archive) time.Time { return a.BaseAt })
	declare(archive, "redoubt_archive_bytes", "Size of this cluster's timeline.",
		func(a *nodeinfo.Archive) int64 { return a.Bytes }).info("Archive", "archive_bytes")
	declare(archive, "redoubt_archive_objects", "Objects in this cluster's timeline.",
		func(a *nodeinfo.Archive) int64 { return a.Objects }).info("Archive", "archive_objects")
	declare(archive, "redoubt_archive_max_bytes", "Archive size limit (--archive-max-bytes), or 0.",
		func(a *nodeinfo.Archive) int64 { return a.MaxBytes }).info("Archive", "archive_max_bytes")
	declare(archive, "redoubt_archive_oldest_timestamp_seconds", "Earliest restorable Unix time, or 0.",
		func(a *nodeinfo.Archive) time.Time { return a.OldestAt }).info("Archive", "archive_oldest_time_ms")
	declare(archive, "redoubt_archive_shortened", "1 if lack of space has cut retention below --archive-keep.",
		func(a *nodeinfo.Archive) bool { return a.Shortened }).info("Archive", "archive_shortened")
	declare(archive, "redoubt_archive_encrypted", "1 if this node encrypts its uploads.",
		func(a *nodeinfo.Archive) bool { return a.Encrypted }).info("Archive", "archive_encrypted")
}
