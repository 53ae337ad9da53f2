package latency

import (
	"fmt"
	"strings"
	"time"

	"redoubt/internal/cluster/nodeinfo"
)

// advice explains each event and what can be done about it.
var advice = map[nodeinfo.Event]string{
	nodeinfo.EventDiskRead: "Reading keys that were not cached from the disk. This can also explain simultaneous " +
		"spikes of command, fast-command, apply and log-sync. Compare the rate of state_disk_reads in INFO stats " +
		"with the volume's IOPS, and give the node more IOPS or a larger --cache-bytes.",
	nodeinfo.EventCommand: "Commands whose cost grows with the data. SLOWLOG GET lists them. Replace those that read " +
		"a whole collection or keyspace (KEYS, SMEMBERS, LRANGE 0 -1, HGETALL, SORT) with SCAN, HSCAN, SSCAN, " +
		"ZSCAN or smaller ranges.",
	nodeinfo.EventFastCommand: "Cheap commands that had to wait. Writes wait for a majority to sync the log: check " +
		"log-sync on all nodes, and the network between them. Reads wait for the disk, the leader or the CPU: " +
		"check disk-read, apply, used_cpu_user and the machine's other processes.",
	nodeinfo.EventLogSync: "Appending to the log and syncing it, which every write waits for on a majority of the " +
		"nodes. Use a local SSD that no other program writes to, and check for simultaneous spikes of flush, " +
		"snapshot or write-stall.",
	nodeinfo.EventApply: "Applying log entries, one at a time. A long script or transaction, or a command that " +
		"writes a large collection, delays all other writes. Split it into smaller ones.",
	nodeinfo.EventFlush: "Flushing changes from memory to the on-disk state. This runs in the background, and is " +
		"harmless unless write-stall has spikes too.",
	nodeinfo.EventWriteStall: "The storage engine could not keep up, and stalled writes. The disk is too slow for " +
		"this load, or busy with something else. Check compaction_debt_bytes in INFO stats.",
	nodeinfo.EventSnapshot: "Taking a snapshot of the state. This runs in the background, and a larger " +
		"--snapshot-log-bytes makes it less frequent.",
	nodeinfo.EventEvict: "Evicting keys to stay within maxmemory. Writes wait while the data set is far above the " +
		"limit. Raise the limit, or write more slowly.",
	nodeinfo.EventExpire: "The leader's deletion of expired keys. Spread the expiry times out.",
	nodeinfo.EventElection: "This node had no leader, so only local reads were possible. If no node was stopped, " +
		"check the network, and whether a process was starved of CPU or disk for longer than --election-timeout.",
}

// Doctor reports latency spikes and suggests remedies. slowLogOff indicates that SLOWLOG is disabled.
func (m *Monitor) Doctor(slowLogOff bool) string {
	events := m.Events()
	if len(events) == 0 {
		if m.Threshold() == 0 {
			return "The latency monitor is off. CONFIG SET latency-monitor-threshold 100 makes this node " +
				"record events that take 100 ms or more.\n"
		}
		return fmt.Sprintf("Nothing has taken %d ms or more on this node.\n", m.Threshold())
	}
	var text strings.Builder
	text.WriteString("These events have had latency spikes on this node:\n\n")
	for i, name := range events {
		series, ok := m.Series(name)
		if !ok {
			continue
		}
		mean, deviation := series.mean()
		oldest := series.Samples[0].Unix
		fmt.Fprintf(&text,
			"%d. %s: samples in the last %s: %d, average %d ms, mean deviation %d ms, longest ever %d ms.\n",
			i+1, name, age(time.Now().Unix()-oldest+1), len(series.Samples), mean, deviation, series.Longest)
	}
	text.WriteString("\nWhat they mean, and what to do:\n\n")
	for _, event := range events {
		fmt.Fprintf(&text, "- %s: %s\n", event, advice[event])
	}
	if slowLogOff {
		text.WriteString("- SLOWLOG is off. CONFIG SET slowlog-log-slower-than 10000 records individual commands.\n")
	}
	return text.String()
}

// mean returns the samples' mean and mean absolute deviation, in milliseconds.
func (s *Series) mean() (mean, deviation int64) {
	n := int64(len(s.Samples))
	for _, sample := range s.Samples {
		mean += sample.Millis
	}
	mean /= n
	for _, sample := range s.Samples {
		deviation += max(mean-sample.Millis, sample.Millis-mean)
	}
	return mean, deviation / n
}
