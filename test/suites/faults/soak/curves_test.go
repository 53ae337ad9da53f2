//go:build e2e

package soak_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/test/suites/faults/chaos/workload"
)

const (
	// growthMax is the factor by which the median of a run's last quarter may exceed the peak of its first half. The
	// peak allows for the cycles of compaction and garbage collection.
	growthMax = 1.15
	// judgedFrom is the shortest run in whose first half a node fills its caches and buffers.
	judgedFrom = 20 * time.Minute
)

// columns names the measures of a sample.
var columns = [...]struct {
	title   string
	bounded bool
}{
	{title: "minute"},
	{title: "RSS MB", bounded: true},
	{title: "disk MB", bounded: true},
	{title: "open files"},
	{title: "data/cache"},
	{title: "p99 ms"},
	{title: "quiet p99"},
}

type sample [len(columns)]float64

// curves has a sample for each round of the clients.
type curves []sample

// measure takes a sample, and checks that the data is as much larger than the cache as it should be.
func measure(m *machine, p99 workload.Latency, diary *diary) sample {
	process := fmt.Sprint("/proc/", m.Cmd.Process.Pid)
	files, err := os.ReadDir(process + "/fd")
	must(m.T, err)
	status, err := os.ReadFile(process + "/status")
	must(m.T, err)
	ratio := numberAfter(m.T, "used_memory:", m.MustDo("INFO", "memory").(string)) / cacheBytes
	if ratio < cacheMultiple {
		m.T.Errorf("the data is only %.1f times the cache", ratio)
	}
	s := sample{
		time.Since(diary.start).Minutes(),
		numberAfter(m.T, "VmRSS:", string(status)) / (1 << 10),
		float64(diskBytes-m.freeBytes()) / (1 << 20),
		float64(len(files)),
		ratio,
		p99.Overall.Seconds() * 1e3,
		p99.Quiet.Seconds() * 1e3,
	}
	diary.note("a round ends\n%v", curves{s})
	return s
}

func numberAfter(t *testing.T, label, text string) (number float64) {
	_, rest, _ := strings.Cut(text, label)
	_, err := fmt.Sscan(rest, &number)
	must(t, err)
	return number
}

// values returns a column in one of several equal parts of the run.
func (c curves) values(column, part, parts int) (values []float64) {
	for _, s := range c[part*len(c)/parts : (part+1)*len(c)/parts] {
		values = append(values, s[column])
	}
	return values
}

func median(values []float64) float64 {
	slices.Sort(values)
	return values[len(values)/2]
}

// String returns a table with a row for each tenth of the run.
func (c curves) String() string {
	var table strings.Builder
	for _, column := range columns {
		fmt.Fprintf(&table, "%12s", column.title)
	}
	rows := min(10, len(c))
	for row := range rows {
		table.WriteString("\n")
		for column := range columns {
			fmt.Fprintf(&table, "%12.1f", median(c.values(column, row, rows)))
		}
	}
	return table.String()
}

// checkGrowth fails if memory or disk use still rises in the second half of the run, although the data does not.
func (c curves) checkGrowth(t *testing.T) {
	if *duration < judgedFrom {
		t.Logf("growth is only judged in a run of at least %v", judgedFrom)
		return
	}
	for i, column := range columns {
		early, late := slices.Max(c.values(i, 0, 2)), median(c.values(i, 3, 4))
		if column.bounded && late > growthMax*early {
			t.Errorf("%s keeps growing: from at most %.0f in the first half to %.0f", column.title, early, late)
		}
	}
}
