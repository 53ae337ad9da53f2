package hotkeys

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"redoubt/internal/command"
	"redoubt/internal/redis/slots"
)

// The hot keys change halfway, when the table is full.
func TestTableKeepsItsBounds(t *testing.T) {
	const calls = 100_000
	random := rand.New(rand.NewPCG(1, 2))
	zipf := rand.NewZipf(random, 1.01, 1, 1e6)
	got, exact := table{}, map[string]int64{}
	var total int64
	for i := range calls {
		key, weight := fmt.Sprint(2*i/calls, zipf.Uint64()), 1+random.Int64N(100)
		got.add([]byte(key), weight)
		exact[key] += weight
		total += weight
		if len(got) >= tableKeys {
			t.Fatalf("%d keys", len(got))
		}
	}
	for key, missing := range exact {
		if c := got[key]; c != nil {
			missing -= c.weight
		}
		if missing < 0 || missing > 2*total/tableKeys {
			t.Errorf("%q lacks %d of %d", key, missing, exact[key])
		}
	}
	got.add(make([]byte, 1<<20), total)
	if size := len(got.heaviest(1)[0].Name); size != keyBytes {
		t.Errorf("%d bytes of a long key are kept", size)
	}
}

func words(line string) [][]byte { return bytes.Fields([]byte(line)) }

func TestSelectionAndMerge(t *testing.T) {
	specs, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	collect := func(began int64, options string, calls ...string) *Report {
		o := Options{Began: began}
		if err := o.Parse(words("METRICS 1 CPU "+options), new(slots.Range{Last: 16000}.Set())); err != nil {
			t.Fatal(err)
		}
		var tracker Tracker
		tracker.Start(o)
		for range 1000 {
			for _, call := range calls {
				tracker.Add(specs.Find(words(call)), words(call), 2*time.Microsecond, 1)
			}
		}
		return tracker.Report()
	}
	const ofA = "SLOTS 1 15495"
	sum := Merge(collect(1, "", "GET outdated"), collect(2, ofA, "GET a", "GET b", "PING", "SPUBLISH a text"))
	reply := Merge(sum, collect(2, ofA, "MGET a {a}2")).Reply(slots.Set{}).Elems[0]
	keys := reply.Field("by-cpu-time-us").Elems
	if len(keys) != 4 || string(keys[0].Bytes) != "a" || keys[1].Int != 3000 || keys[3].Int != 1000 ||
		reply.Field("all-commands-selected-slots-us").Int != 4000 ||
		reply.Field("all-commands-all-slots-us").Int != 6000 {
		t.Errorf("%+v", sum)
	}
	if net := collect(1, "SAMPLE 4", "GET a").Net; net.All != 1000 || net.Sampled < 150 || net.Sampled > 350 {
		t.Errorf("a sample of a quarter: %+v", net)
	}
}

func TestRefusedOptions(t *testing.T) {
	for line, want := range map[string]string{
		"METRICS":                           "METRICS parameter is required",
		"METRICS 3":                         "METRICS count must be > 0 and <= 2",
		"METRICS 2 CPU":                     "METRICS count does not match number of metric types provided",
		"METRICS 2 net NET":                 "METRICS NET defined more than once!",
		"METRICS 1 x":                       "METRICS no valid metrics passed. Supported: CPU|NET",
		"METRICS 1 NET COUNT":               "syntax error",
		"METRICS 1 NET x 1":                 "syntax error",
		"METRICS 1 NET COUNT 65":            "COUNT must be between 1 and 64",
		"METRICS 1 NET DURATION 0":          "DURATION must be between 1 and 1000000",
		"METRICS 1 NET SAMPLE 0":            "SAMPLE ratio must be positive",
		"METRICS 1 NET SLOTS 0":             "SLOTS count must be between 1 and 16384",
		"METRICS 1 NET SLOTS 2 1":           "not enough slot numbers provided",
		"METRICS 1 NET SLOTS 1 16384":       "Invalid or out of range slot",
		"METRICS 1 NET SLOTS 1 10":          "slot 10 not handled by this node",
		"METRICS 1 NET SLOTS 2 1 1":         "duplicate slot number",
		"METRICS 1 NET SLOTS 1 1 SLOTS 1 2": "SLOTS parameter already specified",
	} {
		if err := new(Options).Parse(words(line), new(slots.Range{Last: 9}.Set())); fmt.Sprint(err) != want {
			t.Errorf("%s: %v, want %s", line, err, want)
		}
	}
}
