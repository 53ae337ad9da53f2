package main

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/internal/system/await"
	"redoubt/test/bench/load"
)

const (
	// The data set of cold is coldFactor times the cache of its node.
	coldCache, coldFactor, coldValue = 64 << 20, 16, 1000
	// bystanderRate is the number of GETs per second that the bystander sends.
	bystanderRate = 200
	// dropInterval is how often the tables are dropped from the page cache.
	dropInterval = 100 * time.Millisecond
)

// coldLoad is a load on random keys, nearly all of which are only on the disk.
type coldLoad struct {
	name         string
	conns, depth int
	keys         int // per request
	words        []string
}

var coldLoads = []coldLoad{
	{name: "GET, 50 connections", conns: 50, keys: 1, words: []string{"GET", "key:#"}},
	{name: "GET, 1 connection, pipelines of 32", conns: 1, depth: 32, keys: 1, words: []string{"GET", "key:#"}},
	{
		name: "MGET of 100, 50 connections", conns: 50, keys: 100,
		words: append([]string{"MGET"}, slices.Repeat([]string{"key:#"}, 100)...),
	},
	{name: "APPEND, 50 connections", conns: 50, keys: 1, words: []string{"APPEND", "key:#", "x"}},
}

// cold measures loads that have to read the disk, and the latency of a cached key beside them. Unlike large, it keeps
// the tables out of the page cache.
func cold(b *bench, t *table) error {
	cache := b.count(coldCache, leastCache)
	keys := cache * coldFactor / (coldValue + load.KeyBytes)
	t.title = "Cold keys"
	t.note = fmt.Sprintf("One node with --cache-bytes of %s MB and %s keys of 1 KB, whose tables are dropped from the "+
		"page cache every %v. A bystander reads one cached key %d times a second; its latency is in microseconds.",
		megabytes(cache), whole(keys), dropInterval, bystanderRate)
	t.head = []string{"", "keys a second", "cached GET, p50", "cached GET, p99"}
	c, err := b.startCluster(1, "--cache-bytes", strconv.Itoa(cache))
	if err != nil {
		return err
	}
	defer c.close()
	if _, err := c.fill(keys, coldValue); err != nil {
		return err
	}
	if err := c.settle(); err != nil {
		return err
	}
	for _, l := range coldLoads {
		var rates, p50, p99 []float64
		for range b.rounds {
			own, hot, err := c.runCold(l, keys)
			if err != nil {
				return err
			}
			rates = append(rates, own.PerSecond()*float64(l.keys))
			p50, p99 = append(p50, hot.Micros(50)), append(p99, hot.Micros(99))
			b.say("%s: %s keys/s, cached GET p99 %s µs", l.name, whole(rates[len(rates)-1]), whole(hot.Micros(99)))
		}
		t.row(l.name, whole(median(rates)), whole(median(p50)), whole(median(p99)))
	}
	return nil
}

// runCold runs a load beside the bystander, and returns the results of both.
func (c *cluster) runCold(l coldLoad, keys int) (own, hot load.Result, _ error) {
	duration := c.b.duration(5*time.Second, time.Second)
	ctx, cancel := context.WithTimeout(c.b.ctx, duration)
	defer cancel()
	var group errgroup.Group
	group.Go(func() (err error) {
		for err == nil && await.Sleep(ctx, dropInterval) {
			err = dropTables(c.nodes[0].dir)
		}
		return err
	})
	group.Go(func() (err error) {
		hot, err = c.run(load.Load{Conns: 1, Rate: bystanderRate, Duration: duration, Request: load.Get(load.Every(1))})
		return err
	})
	own, err := c.run(load.Load{
		Conns:    l.conns,
		Depth:    l.depth,
		Duration: duration,
		Request:  load.Call(load.Random(uint64(keys)), l.words...),
	})
	waitErr := group.Wait()
	return own, hot, cmp.Or(err, waitErr)
}

// dropTables drops the sstables below a directory from the page cache.
func dropTables(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if filepath.Ext(path) != ".sst" {
			return nil
		}
		f, err := os.Open(path)
		if err != nil {
			return nil // a compaction has deleted it
		}
		defer f.Close()
		return dropFromPageCache(f)
	})
}
