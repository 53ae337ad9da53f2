package main

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"
)

// shardInterval is the length of each measurement on shards.
func (b *bench) shardInterval() time.Duration { return b.duration(8*time.Second, time.Second) }

func (b *bench) shardNote() string {
	note := fmt.Sprintf("%s in each shard; %d SETs in flight", plural(b.shardNodes, "node"), b.shardClients)
	if b.shardCores > 0 {
		note += fmt.Sprintf("; %g cores for each shard", b.shardCores)
	}
	return note + "."
}

// shards measures how the rate of writes grows with the number of shards.
func shards(b *bench, t *table) error {
	t.title = "Shards"
	t.note = b.shardNote()
	t.head = []string{"shards", "SETs a second", "to one shard", "CPU time of a write, µs", "data on a node, MB"}
	counts := []int{1, 2, 4}
	metrics := make([]shardMetrics, len(counts))
	for range b.rounds {
		for i, count := range counts {
			if err := b.measureShards(count, &metrics[i]); err != nil {
				return fmt.Errorf("%s: %w", plural(count, "shard"), err)
			}
		}
	}
	for i, f := range metrics {
		gain := median(f.rates) / median(metrics[0].rates)
		t.row(whole(counts[i]), withRange(f.rates, whole), ratio(gain), whole(median(f.micros)), megabytes(f.bytes))
	}
	return nil
}

// shardMetrics are the results for one number of shards.
type shardMetrics struct {
	rates  []float64
	micros []float64 // CPU time of all nodes for one write
	bytes  int64     // of the data set of the home
}

// measureShards starts shards, and adds a round to their metrics.
func (b *bench) measureShards(count int, f *shardMetrics) error {
	s := &sharded{b: b}
	defer s.close()
	for range count {
		if err := s.add(); err != nil {
			return err
		}
	}
	if err := s.await("balance", shardView.balanced); err != nil {
		return err
	}
	keys := b.count(200_000, 2000)
	client, err := s.startClient(keys)
	if err != nil {
		return err
	}
	defer client.stop()
	for client.sent.Load() < uint64(keys) { // afterwards all keys exist, and the client knows their shards
		if _, err := client.rate(pollInterval); err != nil {
			return err
		}
	}
	if err := s.limit(); err != nil {
		return err
	}
	before, err1 := s.cpuTime()
	rate, err2 := client.rate(b.shardInterval())
	after, err3 := s.cpuTime()
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	f.rates = append(f.rates, rate)
	f.micros = append(f.micros, (after-before).Seconds()/b.shardInterval().Seconds()/rate*1e6)
	v, err := s.view()
	if err != nil {
		return err
	}
	f.bytes = v.Reports[0].Bytes
	return nil
}

// migration measures how long a second shard takes to get its half of the keys, and what clients notice of that.
func migration(b *bench, t *table) error {
	t.title = "Migration to a second shard"
	t.note = b.shardNote()
	t.head = []string{"keys", "s", "SETs a second before", "ratio meanwhile", "worst interval", "slowest SET, ms"}
	s := &sharded{b: b}
	defer s.close()
	if err := s.add(); err != nil {
		return err
	}
	if _, err := s.home().do("SHARD BALANCE OFF"); err != nil {
		return err
	}
	keys := b.count(2_000_000, 10_000)
	set := func(i int) []string { return []string{"SET", shardedKey(i), strings.Repeat("v", valueBytes)} }
	leader, err := s.shards[0].leader()
	if err != nil {
		return err
	}
	if err := b.prepare(leader.addr, keys, set); err != nil {
		return err
	}
	if err := s.add(); err != nil {
		return err
	}
	if err := s.limit(); err != nil {
		return err
	}
	client, err := s.startClient(keys)
	if err != nil {
		return err
	}
	defer client.stop()
	time.Sleep(b.shardInterval()) // for connections and caches
	before, err := client.rate(b.shardInterval())
	if err != nil {
		return err
	}
	if _, err := s.home().do("SHARD BALANCE ON"); err != nil {
		return err
	}
	client.slowest.Store(0)
	start := time.Now()
	sent := client.sent.Load()
	worst := math.Inf(1)
	for balanced := false; !balanced; {
		rate, err1 := client.rate(b.shardInterval())
		v, err2 := s.view()
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		worst = min(worst, rate)
		balanced = v.balanced()
		b.say("migration: the home has %d slots; %s of the rate", v.Map.Shards[0].Slots.Len(), ratio(rate/before))
	}
	took := time.Since(start).Seconds()
	during := float64(client.sent.Load()-sent) / took
	slowest := time.Duration(client.slowest.Load())
	t.row(whole(keys), whole(took), whole(before), ratio(during/before), ratio(worst/before), millis(slowest))
	return nil
}
