package alarm

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

var write = flag.Bool("write", false, "write the table of alarms and the alerting rules anew")

const (
	rulesFile = "../../../deploy/prometheus/alerts.yml"
	tableFile = "../../../docs/reference/alarms.md"
	noAlert   = "none"
)

// coveredBy lists the alarms that get no rule of their own, because one fault must not page twice. Most have a rule on
// other metrics, which also works for nodes of earlier releases. The rest are intended, or follow from another alarm.
var coveredBy = map[Name]string{
	"node-down":         "RedoubtPeerLost",
	"peer-refused":      "RedoubtPeerLost",
	"corrupt":           "RedoubtCorrupt",
	"disk-low":          "RedoubtDiskLow",
	"behind":            "RedoubtFollowerLag",
	"snapshot":          "RedoubtFollowerLag",
	"shard-down":        "RedoubtShardUnreachable",
	"shard-suspended":   "RedoubtShardSuspended",
	"slots-stuck":       "RedoubtMovesFailing",
	"move-failing":      "RedoubtMovesFailing",
	NoLeader:            "RedoubtNodeWithoutLeader",
	leaderUnstable:      "RedoubtElectionStorm",
	waiting:             "RedoubtNodeWaits",
	healingStalled:      "RedoubtHealingStalled",
	healingLimit:        "RedoubtHealingLimitReached",
	versionsDiffer:      "RedoubtVersionsDiffer",
	diskFull:            "RedoubtDiskLow",
	memoryFull:          "RedoubtMemoryNearLimit",
	clientsFull:         "RedoubtClientsRejected",
	clockSkew:           "RedoubtClockWrong",
	snapshotFailing:     "RedoubtSnapshotFailing",
	certificateExpiring: "RedoubtCertificateExpiring",
	archiveFailing:      "RedoubtArchiveError",
	archiveIncomplete:   "RedoubtArchiveStopped",
	archiveBehind:       "RedoubtArchiveBehind",
	archiveShort:        "RedoubtArchiveShort",
	archiveGap:          "RedoubtArchiveGap",
	cutOff:              noAlert,
	noRedundancy:        noAlert,
	followsSource:       noAlert,
	"shard-removed":     noAlert,
	"shard-halted":      noAlert,
	"shard-full":        noAlert,
}

// yieldsTo lists the rules that are silent while another alert, which sees some of the same faults, is pending or
// fires.
var yieldsTo = map[Name]string{
	"disk-slow":       "RedoubtLogSyncSlow",
	"link-down":       "RedoubtPeerLost",
	"applier-stalled": "RedoubtEntryStuck",
	cpuThrottled:      "RedoubtCpuStarved",
}

func alertOf(name Name) string {
	alert := "Redoubt"
	for word := range strings.SplitSeq(string(name), "-") {
		alert += strings.ToUpper(word[:1]) + word[1:]
	}
	return cmp.Or(coveredBy[name], alert)
}

func ruleOf(name Name) string {
	kind := Catalog[name]
	selector := fmt.Sprintf("name=%q", name)
	if name == requestsWaiting { // a queue of costly requests delays only their senders, so it must not page
		selector += fmt.Sprintf(", level=%q", Critical)
	}
	expr := fmt.Sprintf("max by (job, shard, node_id, peer) (redoubt_alarm{%s})", selector)
	if other := yieldsTo[name]; other != "" {
		expr += fmt.Sprintf(" unless on (job) ALERTS{alertname=%q}", other)
	}
	const where = "{{ $labels.job }}{{ if ne $labels.node_id `0` }}, node {{ $labels.node_id }}{{ end }}" +
		"{{ if ne $labels.peer `0` }} and node {{ $labels.peer }}{{ end }}: "
	return fmt.Sprintf(`      - alert: %s
        expr: %s
        for: %s
        labels: {severity: %s}
        annotations:
          summary: %q
          description: %q
`, alertOf(name), expr, map[Level]string{Critical: "15s", Warning: "1m"}[kind.Level], kind.Level, where+kind.Meaning,
		kind.Remedy)
}

func TestDocs(t *testing.T) {
	var rules, rows string
	for _, name := range slices.Sorted(maps.Keys(Catalog)) {
		kind := Catalog[name]
		rows += fmt.Sprintf("| `%s` | %s | %s | %s | %s |\n", name, kind.Level, kind.Meaning, kind.Remedy, alertOf(name))
		if coveredBy[name] == "" {
			rules += ruleOf(name)
		}
	}
	checkEnd(t, tableFile, "| Alarm | Level | Meaning | What to do | Alert |\n|---|---|---|---|---|\n", rows)
	all := checkEnd(t, rulesFile, "generated from the catalog of alarms: make generate\n", rules)
	for _, alerts := range []map[Name]string{coveredBy, yieldsTo} {
		for name, alert := range alerts {
			if Catalog[name].Level == "" || alert != noAlert && strings.Count(all, "alert: "+alert+"\n") != 1 {
				t.Errorf("the alarm %s or the alert %s does not exist", name, alert)
			}
		}
	}
}

// checkEnd checks or writes what follows the marker in a file, and returns the whole text.
func checkEnd(t *testing.T, file, marker, want string) string {
	text, err := os.ReadFile(file)
	head, end, found := strings.Cut(string(text), marker)
	if !found {
		t.Fatalf("%s lacks %q: %v", file, marker, err)
	}
	if *write {
		if err := os.WriteFile(file, []byte(head+marker+want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if end != want {
		t.Errorf("%s is out of date: make generate", file)
	}
	return head + marker + want
}
