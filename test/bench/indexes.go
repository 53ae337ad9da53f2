package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"redoubt/test/nodetest"
)

const (
	hashesPerTag = 10
	indexTimeout = 10 * time.Minute
)

// indexes measures how a search by tag depends on the size of the index, and what building and dropping it cost.
func indexes(b *bench, t *table) error {
	t.title = "Indexes"
	t.head = pairHead
	c, err := b.startCluster(1)
	if err != nil {
		return err
	}
	defer c.close()
	nd := c.nodes[0]
	sizes := map[string]int{"small": b.count(10_000, 100), "large": b.count(1_000_000, 10_000)}
	for name, size := range sizes {
		err := b.prepare(nd.addr, size, func(i int) []string {
			return []string{"HSET", fmt.Sprint(name, i), "tag", strconv.Itoa(i % (size / hashesPerTag))}
		})
		if err != nil {
			return err
		}
	}
	building, err := besideWrites(nd, func() error {
		return errors.Join(b.buildIndex(nd, "small"), b.buildIndex(nd, "large"))
	})
	if err != nil {
		return err
	}
	search := func(index string) probe {
		call := randomCall("FT.SEARCH "+index+" @tag:{%d}", sizes[index]/hashesPerTag)
		return c.probe(nd, 10, b.count(20_000, 1000), call)
	}
	name := fmt.Sprintf("a search for ten of %s hashes to ten of %s", whole(sizes["large"]), whole(sizes["small"]))
	if err := b.comparePair(t, name, search("large"), search("small")); err != nil {
		return err
	}
	// The key with which the node was found ready stays, too.
	dropping, err := besideWrites(nd, func() error { return b.dropIndex(nd, "large", sizes["small"]+1) })
	t.note = fmt.Sprintf("One node; 10 connections. Building takes %s. Dropping with DD takes %s.", building, dropping)
	if err != nil {
		return err
	}
	return b.sorting(t, c)
}

// sorting measures how the first page of a sort depends on the size of the index, and what a grouping costs.
func (b *bench) sorting(t *table, c *cluster) error {
	const groups = 20
	nd := c.nodes[0]
	few, many := b.count(30_000, 300), b.count(300_000, 3000)
	padding := strings.Repeat("x", 350)
	for index, size := range map[string]int{"few": few, "many": many} {
		const schema = " SKIPINITIALSCAN SCHEMA number NUMERIC SORTABLE tag TAG SORTABLE group TAG SORTABLE"
		if _, err := nd.do("FT.CREATE " + index + " PREFIX 1 " + index + schema); err != nil {
			return err
		}
		err := b.prepare(nd.addr, size, func(i int) []string {
			return []string{
				"HSET", fmt.Sprint(index, i), "number", strconv.Itoa(i), "tag", fmt.Sprint("Name", i*7919%size),
				"group", fmt.Sprint("Group", i%groups), "padding", padding,
			}
		})
		if err != nil {
			return err
		}
	}
	for _, field := range []string{"number", "tag"} {
		first := func(index string) probe {
			return c.probe(nd, 10, b.count(20_000, 1000), randomCall("FT.SEARCH "+index+" * SORTBY "+field+" DESC"))
		}
		name := fmt.Sprintf("the first ten by a sortable %s, of %s hashes to %s", field, whole(many), whole(few))
		if err := b.comparePair(t, name, first("many"), first("few")); err != nil {
			return err
		}
	}
	grouping := randomCall("FT.AGGREGATE many * GROUPBY 1 @group REDUCE COUNT 0")
	_, processor, err := c.probe(nd, 1, 50, grouping).run(b.ctx)
	t.note += fmt.Sprintf(" Grouping %s hashes by a sortable tag takes %s ms of CPU time.",
		whole(many), millis(processor))
	return err
}

// buildIndex indexes the hashes whose keys begin with name, and waits for the end.
func (b *bench) buildIndex(nd *node, name string) error {
	if _, err := nd.do("FT.CREATE " + name + " PREFIX 1 " + name + " SCHEMA tag TAG"); err != nil {
		return err
	}
	return until(b.ctx, indexTimeout, "complete index", func() error {
		info, err := nd.do("FT.INFO " + name)
		if number(fields(info), "indexing") != 0 {
			return errors.New("still indexing")
		}
		return err
	})
}

// dropIndex drops an index with its documents, and waits until so many keys remain.
func (b *bench) dropIndex(nd *node, name string, remaining int) error {
	if _, err := nd.do("FT.DROPINDEX " + name + " DD"); err != nil {
		return err
	}
	return until(b.ctx, indexTimeout, "end of the deletion", func() error {
		info, err := nd.do("INFO keyspace") // DBSIZE omits the documents at once
		if err == nil && !strings.Contains(fmt.Sprint(info), fmt.Sprintf("db0:keys=%d,", remaining)) {
			return fmt.Errorf("other keys remain: %q", info)
		}
		return err
	})
}

// besideWrites does some work, and describes how long it and the slowest write meanwhile have taken.
func besideWrites(nd *node, work func() error) (string, error) {
	conn, err := nodetest.Dial(nd.addr)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	start := time.Now()
	done := make(chan error, 1)
	go func() { done <- work() }()
	var slowest time.Duration
	for {
		sent := time.Now()
		if _, err := conn.Do("SET", readyKey, "1"); err != nil {
			return "", err
		}
		slowest = max(slowest, time.Since(sent))
		select {
		case err := <-done:
			took := time.Since(start).Seconds()
			return fmt.Sprintf("%.1f s, and the slowest SET meanwhile %s ms", took, millis(slowest)), err
		case <-time.After(time.Millisecond):
		}
	}
}
