package main

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/test/nodetest"
)

const (
	betweenSites = 20 * time.Millisecond // in each direction
	farID        = 4
)

// sites measures the latencies at three voters, and at a learner that is far away from them.
func sites(b *bench, t *table) error {
	t.title = "Two sites"
	t.note = "One connection; a round trip of 40 ms between the sites; median / 99th percentile in ms."
	t.head = []string{"client of", "SET", "GET", "GET after READONLY"}
	c, err := b.newCluster(3)
	if err != nil {
		return err
	}
	defer c.close()
	fromFar := func(hello []byte) time.Duration {
		if bytes.Contains(hello, fmt.Appendf(nil, `"From":%d,`, farID)) {
			return betweenSites
		}
		return 0
	}
	if err := c.moveAway(fromFar, c.nodes...); err != nil {
		return err
	}
	if err := c.launch(); err != nil {
		return err
	}
	leader, err := c.leader()
	if err != nil {
		return err
	}
	near := c.nodes[leader.id%len(c.nodes)]
	far, err := c.newNode(farID)
	if err != nil {
		return err
	}
	c.nodes = append(c.nodes, far)
	if err := c.moveAway(always(betweenSites), far); err != nil {
		return err
	}
	if err := c.spawn(far, "--join", leader.addr, "--learner"); err != nil {
		return err
	}
	if err := c.ready(far); err != nil {
		return err
	}
	return errors.Join(
		b.siteRow(t, "the leader", leader),
		b.siteRow(t, "a follower", near),
		b.siteRow(t, "the far learner", far),
	)
}

func (b *bench) siteRow(t *table, name string, nd *node) error {
	conn, err := nodetest.Dial(nd.addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	measure := func(call ...string) (string, error) {
		took := make([]time.Duration, b.count(200, 10))
		for i := range took {
			start := time.Now()
			if _, err := conn.Do(call...); err != nil {
				return "", err
			}
			took[i] = time.Since(start)
		}
		slices.Sort(took)
		return millis(took[len(took)/2]) + " / " + millis(took[len(took)*99/100]), nil
	}
	set, err1 := measure("SET", "k", "v")
	get, err2 := measure("GET", "k")
	_, err3 := conn.Do("READONLY")
	stale, err4 := measure("GET", "k")
	t.row(name, set, get, stale)
	return errors.Join(err1, err2, err3, err4)
}
