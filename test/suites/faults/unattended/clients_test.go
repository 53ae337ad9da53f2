//go:build e2e

package unattended_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"redoubt/test/nodetest"
)

// client sends each call to a random node, whatever the state of that node. A call may fail, but a reply must be right.
type client struct {
	*cluster
	data    *records
	key     string // of the client's counter, and the prefix of its other keys
	conns   map[*node]*nodetest.Conn
	written []read // of the acknowledged keys

	seen      int // the highest value of the counter in any reply
	attempted int // increments that may have been executed
	calls     int
	failures  int
}

type clients struct {
	all     []*client
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func startClients(c *cluster, data *records) *clients {
	ctx, cancel := context.WithCancel(c.t.Context())
	group := &clients{cancel: cancel}
	c.t.Cleanup(group.running.Wait)
	for i := range 6 {
		one := &client{cluster: c, data: data, key: fmt.Sprint("client:", i), conns: map[*node]*nodetest.Conn{}}
		group.all = append(group.all, one)
		group.running.Go(func() { one.run(ctx) })
	}
	return group
}

// stop ends the clients, and returns the reads of all keys that were acknowledged to them.
func (g *clients) stop() (written []read) {
	g.cancel()
	g.running.Wait()
	for _, c := range g.all {
		c.t.Logf("%s: %d calls, of which %d have failed", c.key, c.calls, c.failures)
		if len(c.written) == 0 || c.seen == 0 {
			c.t.Errorf("%s has written nothing", c.key)
		}
		written = append(written, c.written...)
	}
	return written
}

func (c *client) run(ctx context.Context) {
	for ctx.Err() == nil {
		if err := errors.Join(c.writeKey(), c.increment(), c.readCounter(), c.useRecords()); err != nil {
			c.t.Error(err)
			break
		}
		time.Sleep(30 * time.Millisecond)
	}
	for _, conn := range c.conns {
		conn.Close()
	}
}

func (c *client) call(args ...string) (n *node, reply any, err error) {
	c.calls++
	n = c.nodes[rand.IntN(len(c.nodes))]
	if c.conns[n] == nil {
		c.conns[n], err = n.dial()
	}
	if err == nil {
		reply, err = c.conns[n].Do(args...)
	}
	if err != nil {
		c.failures++
		c.conns[n].Close()
		delete(c.conns, n)
	}
	return n, reply, err
}

func (c *client) expect(r read) error {
	n, reply, err := c.call(r.args...)
	if err != nil {
		return nil
	}
	return r.check(n, reply)
}

// writeKey writes a new key, and reads that key and an earlier one.
func (c *client) writeKey() error {
	key := fmt.Sprint(c.key, ":", c.calls)
	if _, _, err := c.call("SET", key, key); err != nil {
		return nil
	}
	last := read{[]string{"GET", key}, key}
	c.written = append(c.written, last)
	return errors.Join(c.expect(last), c.expect(c.written[rand.IntN(len(c.written))]))
}

func (c *client) increment() error {
	c.attempted++
	return c.observeCounter("INCR", c.seen+1)
}

func (c *client) readCounter() error { return c.observeCounter("GET", c.seen) }

// observeCounter calls a command that returns the counter. Too low a value is a stale read or a lost write, and too
// high a value is a write that was executed twice.
func (c *client) observeCounter(command string, least int) error {
	n, reply, err := c.call(command, c.key)
	if err != nil {
		return nil
	}
	c.seen, _ = strconv.Atoi(fmt.Sprint(reply)) // a missing counter is 0
	if c.seen < least || c.seen > c.attempted {
		return fmt.Errorf("%s answers %s %s with %v, want %d to %d", n.name, command, c.key, reply, least, c.attempted)
	}
	return nil
}

// useRecords reads a record and writes it again, which keeps the log, the compactions and the archive busy.
func (c *client) useRecords() error {
	i := rand.IntN(len(c.data.reads))
	err := c.expect(c.data.reads[i])
	_, _, _ = c.call(c.data.writes[i]...)
	return err
}
