package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"redoubt/test/bench/load"
)

// comparison returns the header of tables that compare the rates of the three systems.
func (b *bench) comparison() []string {
	kind, _, _ := strings.Cut(b.peer, " ")
	return []string{
		"requests a second", b.peer, "one node", "three nodes", "one / " + kind, "mark",
		"three / " + kind, "mark",
	}
}

// compared adds a row with these columns to the table, and a bar to the chart.
func (t *table) compared(name string, rates [systemCount][]float64, one, three mark) {
	ones := median(rates[onOne]) / median(rates[onRedis])
	threes := median(rates[onThree]) / median(rates[onRedis])
	t.row(name, withRange(rates[onRedis], whole), withRange(rates[onOne], whole), withRange(rates[onThree], whole),
		ratio(ones), t.check(name+", one / Redis", ones, one),
		ratio(threes), t.check(name+", three / Redis", threes, three))
	t.bars = append(t.bars, bar{
		name:  name,
		one:   ones,
		three: threes,
	})
}

// benchmarkTrial returns a trial that runs redis-benchmark.
func benchmarkTrial(name string, requests, size, keys int, args string) trial {
	return trial{name, func(ctx context.Context, addr string) (float64, error) {
		return redisBenchmark(ctx, addr, requests, size, keys, args)
	}}
}

var throughputLoads = []struct {
	name       string
	requests   int
	args       string
	one, three mark
}{
	{"SET, 1 connection", 3000, "-t set -c 1", atLeast(0.85), mark{}},
	{"SET, 50 connections", 40_000, "-t set -c 50", atLeast(1), atLeast(0.6)},
	{"SET, 500 connections", 30_000, "-t set -c 500", atLeast(0.8), atLeast(0.65)},
	{"SET, 50 connections, pipelines of 32", 480_000, "-t set -c 50 -P 32", atLeast(1), atLeast(0.55)},
	{"GET, 50 connections", 30_000, "-t get -c 50", mark{}, atLeast(0.75)},
	{"GET, 50 connections, pipelines of 32", 800_000, "-t get -c 50 -P 32", atLeast(1), atLeast(0.65)},
}

func (b *bench) throughputEvents() (events []event) {
	for _, l := range throughputLoads {
		requests := b.count(l.requests, l.requests/20)
		events = append(events, event{
			name: l.name,
			rows: []row{rateRow(l.name, l.one, l.three)},
			run: func(addr string) (load.Result, error) {
				rate, err := redisBenchmark(b.ctx, addr, requests, valueBytes, keyCount, l.args)
				elapsed := time.Duration(float64(requests) / rate * float64(time.Second))
				return load.Result{Requests: requests, Elapsed: elapsed}, err
			},
		})
	}
	return b.selected(events)
}

// throughput compares the rates of small requests, and counts the elections during that load.
func throughput(b *bench, t *table) error {
	events := b.throughputEvents()
	if len(events) == 0 {
		return nil
	}
	one, three := entrant{size: 1}, entrant{size: 3}
	var elections int64
	c, err := b.contestWithPeers([]int{1, 3}, func(c *contest, all []contender) error {
		if err := each(all, func(s contender) error { return s.reset(b.fillKeys(keyCount)) }); err != nil {
			return err
		}
		before, err := find(all, three).nodes.term()
		if err != nil {
			return err
		}
		for _, e := range events {
			if err := each(all, func(s contender) error { return c.record(s, e.run, e.rows...) }); err != nil {
				return fmt.Errorf("%s on %w", e.name, err)
			}
		}
		after, err := find(all, three).nodes.term()
		elections += after - before
		return err
	})
	if err != nil {
		return err
	}
	c.begin(t, "Throughput",
		"Requests a second of redis-benchmark; values of 64 bytes; random keys out of 100,000, all of which exist.")
	for _, e := range events {
		c.report(t, e.rows...)
		peer := c.bestPeer(e.name, highest)
		t.bars = append(t.bars, bar{e.name, median(c.ratios(e.name, one, peer)), median(c.ratios(e.name, three, peer))})
	}
	const name = "leader changes under this load"
	t.row(name, "", "", "", "", "", whole(elections), "", t.check(name, float64(elections), atMost(0)))
	return nil
}

// fillKeys returns a function that gives the keys below n values of the usual size.
func (b *bench) fillKeys(n int) func(addr string) error {
	return func(addr string) error {
		_, err := b.fill(addr, n, valueBytes)
		return err
	}
}

// values compares the rates of writes with larger values or several keys.
func values(b *bench, t *table) error {
	t.title = "Larger values"
	t.note = "redis-benchmark, and our own generator for MSET; 50 connections."
	t.head = b.comparison()
	trials := []trial{
		benchmarkTrial("SET of 1 KB", b.count(50_000, 10_000), 1<<10, keyCount, "-t set -c 50"),
		// A gigabyte each: snapshots and Redis's rewrites come every 64 MB or later, and both must be part of it.
		benchmarkTrial("SET of 16 KB", b.count(64_000, 2000), 16<<10, 1000, "-t set -c 50"),
		benchmarkTrial("SET of 64 KB", b.count(16_000, 500), 64<<10, 1000, "-t set -c 50"),
		benchmarkTrial("SET of 1 MB", b.count(100, 50), 1<<20, 100, "-t set -c 50"),
		{"MSET of 16 keys, 64 B each", func(ctx context.Context, addr string) (float64, error) {
			result, err := load.Run(ctx, load.Load{
				Addr:     addr,
				Conns:    50,
				Requests: b.count(20_000, 2000),
				Request:  load.MSet(16, load.Random(keyCount), valueBytes),
			})
			return result.PerSecond(), err
		}},
	}
	rates, err := b.compare(trials)
	if err != nil {
		return err
	}
	marks := map[string]mark{"SET of 16 KB": atLeast(0.95), "SET of 64 KB": atLeast(0.95)}
	for i, trial := range trials {
		t.compared(trial.name, rates[i], marks[trial.name], mark{})
	}
	return nil
}

// mixed compares the cost of pipelines that alternate reads and writes with that of pipelines of writes.
func mixed(b *bench, t *table) error {
	t.title = "Reads and writes in one pipeline"
	t.note = "Three nodes; 50 connections, pipelines of 32; microseconds of a command."
	t.head = []string{"", "SETs alone", "GET, SET in turns", "ratio", "mark"}
	get := load.Get(load.Random(keyCount))
	set := load.Set(load.Random(keyCount), valueBytes)
	requests := []load.Request{set, load.Interleave(get, set)}
	costs := make([][]float64, len(requests))
	err := b.eachRound(func(s *systems) error {
		for i, request := range requests {
			result, err := s.three.run(load.Load{
				Conns:    50,
				Depth:    32,
				Requests: b.count(1_000_000, 30_000),
				Request:  request,
			})
			if err == nil && result.Nils > 0 {
				err = fmt.Errorf("%d keys were missing", result.Nils)
			}
			if err != nil {
				return err
			}
			costs[i] = append(costs[i], 1e6/result.PerSecond())
			b.say("mixed: %s µs", fixed(1e6/result.PerSecond(), 2))
		}
		return nil
	})
	if err != nil {
		return err
	}
	alone, both := median(costs[0]), median(costs[1])
	const what = "cost of a command"
	t.row(what, fixed(alone, 2), fixed(both, 2), ratio(both/alone), t.check("mixed: "+what, both/alone, atMost(1.3)))
	return nil
}

// follower compares reads at a follower, which has to ask the leader, with reads at the leader.
func follower(b *bench, t *table) error {
	t.title = "Reads at a follower"
	t.note = "redis-benchmark; three nodes; requests a second."
	t.head = []string{"", "leader", "follower", "ratio", "mark"}
	rates := make([][]float64, 2)
	err := b.eachRound(func(s *systems) error {
		leader, err := s.three.leader()
		if err != nil {
			return err
		}
		other := s.three.nodes[(slices.Index(s.three.nodes, leader)+1)%len(s.three.nodes)]
		for i, nd := range []*node{leader, other} {
			rate, err := redisBenchmark(b.ctx, nd.addr, b.count(400_000, 10_000), valueBytes, keyCount, "-t get -c 50")
			if err != nil {
				return err
			}
			rates[i] = append(rates[i], rate)
			b.say("follower: GET at node %d: %s", nd.id, whole(rate))
		}
		return nil
	})
	if err != nil {
		return err
	}
	const what = "GET, 50 connections"
	part := median(rates[1]) / median(rates[0])
	t.row(what, whole(median(rates[0])), whole(median(rates[1])), ratio(part),
		t.check("follower: "+what, part, atLeast(0.4)))
	return nil
}
