package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"redoubt/internal/cluster/alarm"
)

const (
	alertsFile = "deploy/prometheus/alerts.yml"
	noAlert    = "none"
)

// coveredBy lists the alarms that get no rule of their own, because one fault must not page twice. Most have a rule on
// other metrics, which also works for nodes of earlier releases. The rest are intended, or follow from another alarm.
var coveredBy = map[alarm.Name]string{
	"node-down":            "RedoubtPeerLost",
	"peer-refused":         "RedoubtPeerLost",
	"corrupt":              "RedoubtCorrupt",
	"disk-low":             "RedoubtDiskLow",
	"behind":               "RedoubtFollowerLag",
	"snapshot":             "RedoubtFollowerLag",
	"shard-down":           "RedoubtShardUnreachable",
	"shard-suspended":      "RedoubtShardSuspended",
	"slots-stuck":          "RedoubtMovesFailing",
	"move-failing":         "RedoubtMovesFailing",
	"no-leader":            "RedoubtNodeWithoutLeader",
	"leader-unstable":      "RedoubtElectionStorm",
	"waiting":              "RedoubtNodeWaits",
	"healing-stalled":      "RedoubtHealingStalled",
	"healing-limit":        "RedoubtHealingLimitReached",
	"versions-differ":      "RedoubtVersionsDiffer",
	"disk-full":            "RedoubtDiskLow",
	"memory-full":          "RedoubtMemoryNearLimit",
	"clients-full":         "RedoubtClientsRejected",
	"clock-skew":           "RedoubtClockWrong",
	"snapshot-failing":     "RedoubtSnapshotFailing",
	"certificate-expiring": "RedoubtCertificateExpiring",
	"archive-failing":      "RedoubtArchiveError",
	"archive-incomplete":   "RedoubtArchiveStopped",
	"archive-behind":       "RedoubtArchiveBehind",
	"archive-short":        "RedoubtArchiveShort",
	"archive-gap":          "RedoubtArchiveGap",
	"cut-off":              noAlert,
	"no-redundancy":        noAlert,
	"following":            noAlert,
	"shard-removed":        noAlert,
	"shard-halted":         noAlert,
	"shard-full":           noAlert,
}

// yieldsTo lists the rules that are silent while another alert, which sees some of the same faults, is pending or
// fires.
var yieldsTo = map[alarm.Name]string{
	"disk-slow":       "RedoubtLogSyncSlow",
	"link-down":       "RedoubtPeerLost",
	"applier-stalled": "RedoubtEntryStuck",
	"cpu-throttled":   "RedoubtCpuStarved",
}

func alertOf(name alarm.Name) string {
	alert := "Redoubt"
	for word := range strings.SplitSeq(string(name), "-") {
		alert += strings.ToUpper(word[:1]) + word[1:]
	}
	return cmp.Or(coveredBy[name], alert)
}

func ruleOf(name alarm.Name) string {
	kind := alarm.Catalog[name]
	selector := fmt.Sprintf("name=%q", name)
	if name == "requests-waiting" { // a queue of costly requests delays only their senders, so it must not page
		selector += fmt.Sprintf(", level=%q", alarm.Critical)
	}
	expr := fmt.Sprintf("max by (job, shard, node_id, peer) (redoubt_alarm{%s})", selector)
	if other := yieldsTo[name]; other != "" {
		expr += fmt.Sprintf(" unless on (job) ALERTS{alertname=%q}", other)
	}
	const where = "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}" +
		"{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: "
	pending := map[alarm.Level]string{alarm.Critical: "15s", alarm.Warning: "1m"}[kind.Level]
	return fmt.Sprintf(`      - alert: %s
        expr: %s
        for: %s
        labels: {severity: %s}
        annotations:
          summary: %q
          description: %q
`, alertOf(name), expr, pending, kind.Level, where+kind.Meaning, kind.Remedy)
}

func alarmsPage(old string) (string, error) {
	var rows string
	for _, name := range slices.Sorted(maps.Keys(alarm.Catalog)) {
		k := alarm.Catalog[name]
		rows += fmt.Sprintf("| `%s` | %s | %s | %s | %s |\n", name, k.Level, k.Meaning, k.Remedy, alertOf(name))
	}
	return replaceAfter(old, "| Alarm | Level | Meaning | What to do | Alert |\n|---|---|---|---|---|\n", rows)
}

func alertRules(old string) (string, error) {
	var rules string
	for _, name := range slices.Sorted(maps.Keys(alarm.Catalog)) {
		if coveredBy[name] == "" {
			rules += ruleOf(name)
		}
	}
	return replaceAfter(old, "generated from the catalog of alarms: make generate\n", rules)
}
