package main

import (
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt/test/bench/load"
	"redoubt/test/nodetest"
)

// fakeRedis keeps the sizes of values. Nothing expires and nothing is evicted.
type fakeRedis struct {
	mu       sync.Mutex
	sizes    map[string]int
	settings map[string]string
	until    map[string]int // number of keys by the time at which they expire
	asked    map[string]int // number of GETs by key
	flushed  bool
}

func (f *fakeRedis) reply(args []any) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	word := func(i int) string { return args[i].(string) }
	switch word(0) {
	case "GET":
		f.asked[word(1)]++
		if _, ok := f.sizes[word(1)]; !ok {
			return "$-1\r\n"
		}
		return "$1\r\nx\r\n"
	case "SET":
		f.sizes[word(1)] = len(word(2))
		if word(3) == "PXAT" {
			f.until[word(4)]++
		}
	case "CONFIG":
		f.settings[word(2)] = word(3)
	case "FLUSHALL":
		clear(f.sizes)
		f.flushed = true
	case "INFO":
		return "$0\r\n\r\n"
	default:
		return "-ERR unexpected command\r\n"
	}
	return "+OK\r\n"
}

// measureFake measures a moment with this process as the server.
func measureFake(t *testing.T, m moment) (*caches, *fakeRedis, cacheMetrics) {
	t.Helper()
	f := &fakeRedis{
		sizes:    map[string]int{},
		settings: map[string]string{},
		until:    map[string]int{},
		asked:    map[string]int{},
	}
	self := &process{cmd: &exec.Cmd{Process: &os.Process{Pid: os.Getpid()}}}
	c := &caches{
		bench:   &bench{ctx: t.Context(), start: time.Now(), options: options{fsync: fsyncAlways}},
		systems: &systems{redis: &redis{process: self, ctx: t.Context(), addr: nodetest.Serve(t, f.reply)}},
		limit:   300, keys: 800, expiring: 100, during: 100 * time.Millisecond,
	}
	figures, err := c.measure(m, onRedis, 1)
	if err != nil {
		t.Fatal(err)
	}
	return c, f, figures
}

func TestMoments(t *testing.T) {
	effects := map[string]func(c *caches, f *fakeRedis) bool{
		"full speed":                    func(_ *caches, f *fakeRedis) bool { return len(f.sizes) >= 125 },
		"steady load":                   func(_ *caches, f *fakeRedis) bool { return f.settings["maxmemory"] == "300" },
		"1 % of the calls are for 1 MB": func(c *caches, _ *fakeRedis) bool { return c.enlarged.Load() },
		"500 clients ask for one key": func(c *caches, f *fakeRedis) bool {
			return f.asked["key:000000002400"] == c.others.Calls
		},
		"keys expire together": func(_ *caches, f *fakeRedis) bool {
			return slices.Contains(slices.Collect(maps.Values(f.until)), 100)
		},
		"other keys are popular":     func(c *caches, _ *fakeRedis) bool { return c.moved.Load() },
		"FLUSHALL":                   func(_ *caches, f *fakeRedis) bool { return f.flushed },
		"maxmemory falls to a third": func(_ *caches, f *fakeRedis) bool { return f.settings["maxmemory"] == "100" },
	}
	for _, m := range moments(fsyncAlways) {
		t.Run(m.name, func(t *testing.T) {
			c, f, figures := measureFake(t, m)
			f.mu.Lock()
			defer f.mu.Unlock()
			if !effects[m.name](c, f) {
				t.Error("it did not happen")
			}
			if figures[cacheErrors] != 0 || figures[cacheHits] < 0 || figures[cacheHits] > 1 {
				t.Errorf("measured: %v", figures)
			}
		})
	}
}

func TestCacheItemsChange(t *testing.T) {
	c := &caches{keys: 1000}
	next := c.items(1)
	count := func() (times map[uint64]int, large int) {
		times = map[uint64]int{}
		for range 10_000 {
			item := next()
			times[item.Key]++
			if item.Size == load.LargestValue {
				large++
			}
		}
		return times, large
	}
	if times, large := count(); times[0] < 10*times[500] || large > 0 {
		t.Errorf("at first: %d times key 0, %d times key 500, %d large values", times[0], times[500], large)
	}
	c.moved.Store(true)
	c.enlarged.Store(true)
	if times, large := count(); times[500] < 10*times[0] || large != 100 {
		t.Errorf("afterwards: %d times key 0, %d times key 500, %d large values", times[0], times[500], large)
	}
}

func TestCacheTable(t *testing.T) {
	var tab table
	c := &caches{bench: &bench{options: options{fsync: fsyncAlways}}}
	c.describe(&tab, "Redis 8")
	figures := func(calls, longest, errors, followers float64) cacheMetrics {
		return cacheMetrics{
			cacheCalls:     calls,
			cacheHits:      0.8,
			cacheGet50:     0.25,
			cacheGet99:     3,
			cacheSet50:     1,
			cacheSet99:     4,
			cacheLongest:   longest,
			cacheErrors:    errors,
			cacheServer:    20,
			cacheFollowers: followers,
		}
	}
	var rounds [systemCount][]cacheMetrics
	rounds[onRedis] = []cacheMetrics{figures(3000, 5, 0, 0)}
	rounds[onThree] = []cacheMetrics{figures(1000, 5, 0, 30), figures(1200, 700, 2, 30), figures(9000, 5, 0, 30)}
	tab.moment(moments(fsyncAlways)[7], []int{onRedis, onThree}, rounds)
	want := "| maxmemory falls to a third | Redis | 3,000 | 0.80 | 0.25 / 3.0 | 1.00 / 4.0 | 5 | 0 | 20 |  |\n" +
		"|  | three nodes | 1,200 | 0.80 | 0.25 / 3.0 | 1.00 / 4.0 | 700 | 2 | 20 + 30 | longest ≤ 500 **missed**, errors ≤ 0 **missed** |\n"
	if got := tab.String(); !strings.HasSuffix(got, want) {
		t.Errorf("got:\n%s\nwant at the end:\n%s", got, want)
	}
	rounds[onOne] = []cacheMetrics{figures(1500, 5, 0, 0)}
	tab.missed = nil
	tab.moment(moments(fsyncAlways)[0], []int{onRedis, onOne, onThree}, rounds)
	if want := []string{"cache: full speed, one node, calls: 0.500, wanted ≥ 1"}; !slices.Equal(tab.missed, want) {
		t.Errorf("missed: %q, want %q", tab.missed, want)
	}
}
