//go:build e2e

// Package soak_test runs typical application workloads on a cluster for a configurable duration, while clocks jump, DNS
// slows down, disks fill, certificates rotate, networks fail, nodes restart and membership changes. It reports lost,
// duplicated and late operations, and the trends in each node's memory, file and disk usage.
package soak_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/partition"
	"redoubt/test/tier"
)

var (
	duration = flag.Duration("duration", 0, "how long new rounds of faults begin; 0: one round")
	seedFlag = flag.Int64("seed", 0, "seed of the faults and requests; 0 takes one from the clock")
)

// outDir receives the events and the curves while the test runs.
const outDir = "out"

// TestLongSoak fails if anything is lost, doubled or late, or if a node exits by itself.
func TestLongSoak(t *testing.T) {
	tier.Long(t)
	nodetest.BuildOnce(t)
	seed := *seedFlag
	if seed == 0 {
		seed = time.Now().UnixNano() % 1e6
	}
	if !partition.Inside(t, fmt.Sprint("-seed=", seed), fmt.Sprint("-duration=", *duration)) {
		return
	}
	rnd := rand.New(rand.NewSource(seed))
	diary := newDiary(t)
	diary.note("seed %d", seed)
	c := newCluster(t, rnd)
	watch := watchNodes(t)
	users, leave := context.WithCancel(context.Background())
	defer leave()
	var running sync.WaitGroup
	all := loads()
	for _, l := range all {
		for range clientsOfLoad {
			one := newClient(c, l.counts(), rnd.Int63())
			running.Go(func() { one.use(users, l) })
		}
	}
	injectFaults(c, diary, all)
	leave()
	running.Wait()
	report(t, c, all, diary)
	watch.report(diary)
}

// injectFaults injects one fault after the other, each at least once. In between, all loads go on for a while.
func injectFaults(c *cluster, diary *diary, all []load) {
	c.t.Helper()
	faults := faults(c)
	for end := time.Now().Add(*duration); ; {
		c.rnd.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		for _, f := range faults {
			diary.note("%s", f.name)
			f.do(c)
			c.awaitService(all)
		}
		if time.Now().After(end) {
			return
		}
	}
}

// report compares the books of all loads with the data, and prints them.
func report(t *testing.T, c *cluster, all []load, diary *diary) {
	t.Helper()
	lines := []string{
		fmt.Sprintf("%-10s %9s %9s %9s %6s %8s %6s", "", "done", "refused", "unknown", "lost", "doubled", "late"),
	}
	for _, l := range all {
		n := l.counts()
		l.settle(newClient(c, n, 0))
		lines = append(lines, fmt.Sprintf("%-10s %9d %9d %9d %6d %8d %6d", n.name, n.done.Load(), n.refused.Load(),
			n.unknown.Load(), n.lost.Load(), n.doubled.Load(), n.late.Load()))
		if n.lost.Load()+n.doubled.Load()+n.late.Load() > 0 {
			t.Errorf("%s: something was lost, doubled or late", n.name)
		}
		if n.done.Load() == 0 {
			t.Errorf("%s: nothing was done", n.name)
		}
	}
	diary.note("what clients saw\n%s", strings.Join(lines, "\n"))
}

// diary prints what happens, and writes it to a file that can be read meanwhile.
type diary struct {
	t     *testing.T
	start time.Time
	file  *os.File
}

func newDiary(t *testing.T) *diary {
	t.Helper()
	if err := os.MkdirAll(outDir, 0o755); err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(filepath.Join(outDir, "events"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return &diary{t, time.Now(), file}
}

func (d *diary) note(format string, args ...any) {
	d.t.Helper()
	line := fmt.Sprintf("%9v ", time.Since(d.start).Round(time.Second)) + fmt.Sprintf(format, args...)
	d.t.Log(line)
	fmt.Fprintln(d.file, line)
}
