package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

// The sections verify their own work, so it is enough that they fill their tables.
func TestContests(t *testing.T) {
	for _, program := range []string{"redis-server", "redis-benchmark"} {
		nodetest.Tool(t, program)
	}
	bin := nodetest.Build(t.TempDir(), "")
	for name, c := range map[string]struct {
		run  func(*bench, *table) error
		args string
		rows int
	}{
		"throughput":  {throughput, "--rows SET,.1", 2},
		"jobs":        {jobs, "", 20},
		"application": {application, "", 2},
		"marks":       {marks, "", 15},
		"ranges":      {ranges, "--against " + bin, 8},
		"juicefs":     {juiceFS, "", 10},
		"distance":    {distance, "--round-trips 1ms --against " + bin, 9},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, err := parse(strings.Fields("--rounds 1 --scale 1 --redis redis-server --redoubt " + bin + " " + c.args))
			if err != nil {
				t.Fatal(err)
			}
			b := &bench{options: o, ctx: t.Context(), dir: t.TempDir(), start: time.Now()}
			var tab table
			if err := errors.Join(b.build(), c.run(b, &tab)); err != nil {
				t.Fatal(err)
			}
			if len(tab.rows) != c.rows ||
				slices.ContainsFunc(tab.rows, func(row []string) bool { return len(row) != len(tab.head) }) {
				t.Errorf("want %d full rows:\n%s", c.rows, &tab)
			}
		})
	}
}

func TestWorkThatLeavesNoTraceFails(t *testing.T) {
	addr := nodetest.Serve(t, func([]any) string { return "*0\r\n" })
	s := contender{addr: func() (string, error) { return addr, nil }}
	for _, w := range (&bench{options: options{scale: 1}}).workloads() {
		if w.done != nil && w.verify(s, 30) == nil {
			t.Errorf("%s: an empty server has done the work", w.name)
		}
	}
}

func TestFindPeers(t *testing.T) {
	dir := t.TempDir()
	for name, version := range map[string]string{
		"a": "Redis server v=8.2.0", "b": "Redis server v=8.10.1", "c": "Valkey server v=9.1.2",
		"d": "Redis server v=7.0.15",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\necho "+version+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(filepath.Join(dir, "lib"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args, folder string
		want         []string
	}{
		{"", dir, []string{filepath.Join(dir, "b"), filepath.Join(dir, "c")}},
		{"--redis x,y", dir, []string{"x", "y"}},
		{"", "", []string{"redis-server"}},
		{"", t.TempDir(), []string{"redis-server"}},
	} {
		o, err := parse(strings.Fields(c.args))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := (&bench{options: o, ctx: t.Context()}).findPeers(c.folder); err != nil ||
			!slices.Equal(got, c.want) {
			t.Errorf("%q with the folder %q: got %q, %v; want %q", c.args, c.folder, got, err, c.want)
		}
	}
}

func TestReportComparesWithinRounds(t *testing.T) {
	c := &contest{
		bench:  &bench{baselines: []build{{name: "old"}, {name: "lacking"}}},
		lineup: lineup{rivals: []build{{name: "low"}, {name: "high"}}, sizes: []int{1}},
		samples: map[sampleKey][]float64{
			{"row", entrant{"low", 0}}:  {1, 60, 2},
			{"row", entrant{"high", 0}}: {10, 20, 40},
			{"row", entrant{"", 1}}:     {5, 30, 20},
			{"row", entrant{"old", 1}}:  {10, 15, 25},
		},
	}
	var tab table
	c.report(&tab, rateRow("row", atLeast(0.5), mark{}), costRow("row", atMost(2)))
	for i, want := range []string{
		"row|high|20|20|0.50 (0.50 to 1.50)|≥ 0.5|0.80 (0.50 to 2.00)|≥ 0.95 **missed**||",
		"row|low|2|20|5.00 (0.50 to 10.00)|≤ 2 **missed**|0.80 (0.50 to 2.00)|≤ 1.05||",
	} {
		if got := strings.Join(tab.rows[i], "|"); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestOnlyBaselinesMayLackCommands(t *testing.T) {
	const unknown = nodetest.ReplyError("ERR unknown command 'XADD'")
	for _, c := range []struct {
		who   entrant
		err   error
		fails bool
	}{
		{entrant{"old", 1}, unknown, false},
		{entrant{"old", 1}, os.ErrDeadlineExceeded, true},
		{entrant{"", 1}, unknown, true},
		{entrant{"Redis", 0}, unknown, true},
	} {
		if err := each([]contender{{entrant: c.who}}, func(contender) error { return c.err }); (err != nil) != c.fails {
			t.Errorf("%v with %v: got %v", c.who, c.err, err)
		}
	}
}

func TestFloors(t *testing.T) {
	want := map[string]float64{"SET at the leader": 1100, "SET at a follower": 2100, "GET at a follower": 1000}
	for _, call := range distantCalls {
		if got := call.floor(1000, 100); got != want[call.name] {
			t.Errorf("%s: got %v, want %v", call.name, got, want[call.name])
		}
	}
}
