//go:build e2e

// Package soak_test runs the clients of package workload on three processes, with more data than the caches hold, while
// nodes are killed, disks fill, clocks jump, DNS slows down, certificates rotate, networks fail and membership changes.
// It reports the trends of memory, disk use and latency.
package soak_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/partition"
	"redoubt/test/suites/faults/chaos/workload"
	"redoubt/test/tier"
)

var (
	duration = flag.Duration("duration", 0, "how long the faults spare one process, before each occurs once more")
	seedFlag = flag.Int64("seed", 0, "seed of the faults and requests; 0 takes one from the clock")
)

// outDir receives the events and the logs of the nodes while the test runs.
const outDir = "out"

// TestLongSoak fails if a client sees a guarantee broken, if a node exits by itself, or if its memory or disk use keeps
// growing.
func TestLongSoak(t *testing.T) {
	tier.Long(t)
	nodetest.BuildOnce(t)
	seed := cmp.Or(*seedFlag, time.Now().UnixNano()%1e6)
	if !partition.Inside(t, fmt.Sprint("-seed=", seed), fmt.Sprint("-duration=", *duration)) {
		return
	}
	diary := newDiary(t)
	diary.note("seed %d", seed)
	c := newCluster(t, rand.New(rand.NewSource(seed)))
	clients := workload.NewRounds(t, workload.Config{Seed: uint64(seed), Nodes: c.nodes}, cacheMultiple*cacheBytes)
	counts := make(map[string]int)
	inject := func(f fault) {
		clients.Survive(func() {
			diary.note("%s", f.name)
			f.do(c)
			c.awaitService()
			counts[f.name]++
		})
	}

	// A restart would hide a leak, so one process lives through this phase.
	veteran := c.any()
	c.spared = veteran
	var trend curves
	clients.OnRound = func(p99 workload.Latency) { trend = append(trend, measure(veteran, p99, diary)) }
	var due []fault
	for end := time.Now().Add(*duration); time.Now().Before(end); due = due[1:] {
		if len(due) == 0 {
			due = c.shuffledFaults()
		}
		inject(due[0])
	}

	// A last pass makes sure that every fault occurs, and kills all nodes with all that they have accumulated.
	c.spared = nil
	clients.OnRound = nil
	for _, f := range c.shuffledFaults() {
		inject(f)
	}
	clients.Finish()

	report := "no acknowledged write was lost through these faults:\n"
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		report += fmt.Sprintf("%6d %s\n", counts[name], name)
	}
	diary.note("%s\nmedians on machine %d, which never restarted:\n%v", report, veteran.number, trend)
	trend.checkGrowth(t)
}

// diary prints what happens, and writes it to a file that can be read meanwhile.
type diary struct {
	t     *testing.T
	start time.Time
	file  *os.File
}

func newDiary(t *testing.T) *diary {
	t.Helper()
	must(t, os.RemoveAll(outDir))
	must(t, os.Mkdir(outDir, 0o755))
	file, err := os.Create(filepath.Join(outDir, "events"))
	must(t, err)
	t.Cleanup(func() { file.Close() })
	return &diary{t, time.Now(), file}
}

func (d *diary) note(format string, args ...any) {
	d.t.Helper()
	line := fmt.Sprintf("%9v ", time.Since(d.start).Round(time.Second)) + fmt.Sprintf(format, args...)
	d.t.Log(line)
	fmt.Fprintln(d.file, line)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
