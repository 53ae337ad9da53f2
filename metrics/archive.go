package metrics

import "redoubt/internal/cluster/nodeinfo"

var archiveStates = []nodeinfo.ArchiveState{
	nodeinfo.ArchiveStandby, nodeinfo.ArchiveShipping, nodeinfo.ArchiveFailing,
	nodeinfo.ArchiveRefused, nodeinfo.ArchiveWaiting, nodeinfo.ArchiveIncomplete,
}

// archiveFamilies describe the archive. They are absent unless one is configured.
var archiveFamilies = []family{
	labelled(gauge, "redoubt_archive_state", "state",
		"1 for the current state: standby, shipping, failing, refused, waiting or incomplete.",
		func(s *sample, to *out) {
			if now := s.node.Status.Archive.State; now != "" {
				for _, state := range archiveStates {
					to.add(float64(boolToInt(state == now)), string(state))
				}
			}
		}),
	ofArchive(gauge, "redoubt_archive_last_ok",
		"0 if this node may not write to the archive or its last upload or prune failed, otherwise 1.",
		func(a *nodeinfo.Archive) float64 { return float64(boolToInt(a.Error == "")) }),
	ofArchive(counter, "redoubt_archive_gaps_total", "Log ranges dropped before being archived.",
		func(a *nodeinfo.Archive) float64 { return float64(a.Gaps) }),
	ofArchive(gauge, "redoubt_archive_lag_seconds",
		"Age of the oldest unarchived write, or 0.", func(a *nodeinfo.Archive) float64 {
			return a.Lag.Seconds()
		}),
	ofArchive(gauge, "redoubt_archive_pending_bytes", "Size of the unarchived log entries.",
		func(a *nodeinfo.Archive) float64 { return float64(a.PendingBytes) }),
	ofArchive(gauge, "redoubt_archive_index", "Last archived log index.",
		func(a *nodeinfo.Archive) float64 { return float64(a.Index) }),
	ofArchive(gauge, "redoubt_archive_base_index", "Log index of the newest base snapshot.",
		func(a *nodeinfo.Archive) float64 { return float64(a.BaseIndex) }),
	ofArchive(gauge, "redoubt_archive_base_timestamp_seconds",
		"Unix time of the newest base snapshot, or 0.", func(a *nodeinfo.Archive) float64 {
			return float64(max(a.BaseAt.Unix(), 0))
		}),
	ofArchive(gauge, "redoubt_archive_bytes", "Size of this cluster's timeline.",
		func(a *nodeinfo.Archive) float64 { return float64(a.Bytes) }),
	ofArchive(gauge, "redoubt_archive_objects", "Objects in this cluster's timeline.",
		func(a *nodeinfo.Archive) float64 { return float64(a.Objects) }),
	ofArchive(gauge, "redoubt_archive_max_bytes",
		"Archive size limit (--archive-max-bytes), or 0.",
		func(a *nodeinfo.Archive) float64 { return float64(a.MaxBytes) }),
	ofArchive(gauge, "redoubt_archive_oldest_timestamp_seconds",
		"Earliest restorable Unix time, or 0.",
		func(a *nodeinfo.Archive) float64 { return float64(max(a.OldestAt.Unix(), 0)) }),
	ofArchive(gauge, "redoubt_archive_shortened",
		"1 if lack of space has cut retention below --archive-keep.",
		func(a *nodeinfo.Archive) float64 { return float64(boolToInt(a.Shortened)) }),
	ofArchive(gauge, "redoubt_archive_encrypted", "1 if this node encrypts its uploads.",
		func(a *nodeinfo.Archive) float64 { return float64(boolToInt(a.Encrypted)) }),
}

// ofArchive returns a metric that is absent without an archive.
func ofArchive(k kind, name, help string, read func(a *nodeinfo.Archive) float64) family {
	return labelled(k, name, "", help, func(s *sample, to *out) {
		if a := &s.node.Status.Archive; a.State != "" {
			to.add(read(a))
		}
	})
}
