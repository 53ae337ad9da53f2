package latency

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"redoubt/internal/cluster/nodeinfo"
)

// advice explains each event and what can be done about it.
var advice = []struct {
	event nodeinfo.Event
	text  string
}{
	{
		nodeinfo.EventDiskRead,
		"Reading keys from the disk because they were not in memory. This can also explain samples of command, " +
			"fast-command, apply and log-sync in the same seconds. Compare the growth of state_disk_reads in INFO " +
			"stats with the IOPS of the volume, and give the node more IOPS or a larger --cache-bytes.",
	},
	{
		nodeinfo.EventCommand,
		"Calls of commands that may have much to do. SLOWLOG GET shows which; those that read whole collections " +
			"or keyspaces (KEYS, SMEMBERS, LRANGE 0 -1, HGETALL, SORT) can be taken in parts with SCAN, " +
			"HSCAN, SSCAN, ZSCAN or ranges.",
	},
	{
		nodeinfo.EventFastCommand,
		"Calls of commands that do little themselves. If they are writes, they waited for the log of a " +
			"majority: look at log-sync on all nodes, and at the network between them. If they are reads, " +
			"they waited for the disk, the leader or the processor: look at disk-read, apply and used_cpu_user, " +
			"and at what else runs on the machine.",
	},
	{
		nodeinfo.EventLogSync,
		"Writing the log and syncing it to disk. Every write waits for that on a majority of the nodes. Use a " +
			"local SSD, keep other programs that write off that disk, and see whether flush, " +
			"snapshot or write-stall have samples of the same seconds.",
	},
	{
		nodeinfo.EventApply,
		"Executing entries of the log on the data, one after the other. Long scripts and transactions, and commands " +
			"that write large collections at once, hold up all other writes meanwhile: make them smaller.",
	},
	{
		nodeinfo.EventFlush,
		"Writing changes from memory into the state on disk. This runs in the background, and is harmless as long as " +
			"write-stall has no samples.",
	},
	{
		nodeinfo.EventWriteStall,
		"The state's storage could not keep up, and applying had to wait for it. The disk is too slow for this " +
			"load, or busy with something else: see compaction_debt_bytes in INFO stats.",
	},
	{
		nodeinfo.EventSnapshot,
		"Making a snapshot of the state. This runs in the background; " +
			"a larger --snapshot-log-bytes makes it happen less often.",
	},
	{
		nodeinfo.EventEvict,
		"Evicting keys because of maxmemory. Writes wait while the data set is far above the limit: raise it, " +
			"or write less at a time.",
	},
	{nodeinfo.EventExpire, "Deleting keys that have expired, by the leader. Spread the times at which keys expire."},
	{
		nodeinfo.EventElection,
		"This node knew no leader, and nothing could be written or read but local reads. If no node was stopped, " +
			"look at the network, and whether a process was without processor or disk for longer than " +
			"--election-timeout.",
	},
}

// Doctor reports latency spikes and suggests remedies. slowLogOff indicates that SLOWLOG is disabled.
func (m *Monitor) Doctor(slowLogOff bool) string {
	events := m.Events()
	if len(events) == 0 {
		if m.Threshold() == 0 {
			return "The latency monitor is off. CONFIG SET latency-monitor-threshold 100 makes this node " +
				"note what takes 100 milliseconds or more.\n"
		}
		return fmt.Sprintf("Nothing has taken %d ms or more on this node.\n", m.Threshold())
	}
	var text strings.Builder
	text.WriteString("These events took long on this node:\n\n")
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
	for _, a := range advice {
		if slices.Contains(events, a.event) {
			fmt.Fprintf(&text, "- %s: %s\n", a.event, a.text)
		}
	}
	if slowLogOff {
		text.WriteString("- SLOWLOG is off: CONFIG SET slowlog-log-slower-than 10000 notes single calls.\n")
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
