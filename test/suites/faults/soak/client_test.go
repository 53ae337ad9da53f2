//go:build e2e

package soak_test

import (
	"context"
	"errors"
	"math/rand"
	"strings"
	"sync/atomic"
	"time"

	"redoubt/test/nodetest"
)

// clientsOfLoad is how many clients each load has at a time.
const clientsOfLoad = 3

// load is one way to use the cluster. It keeps books of what it was told, to compare them with the data.
type load interface {
	counts() *tally
	// step uses the cluster once.
	step(ctx context.Context, c *client)
	// settle compares the books with the data after all clients have left.
	settle(c *client)
}

// tally counts the outcomes of requests, and what did not turn out as the replies said.
type tally struct {
	name                   string
	done, refused, unknown atomic.Int64
	lost, doubled, late    atomic.Int64
}

func (n *tally) counts() *tally { return n }

// outcome is what a client knows about its request.
type outcome int

const (
	done    outcome = iota
	refused         // it was not executed and never will be
	unknown         // it may have been executed, or may still be
)

// answerMax is how long a client waits for a reply. Nodes that it can reach answer sooner.
const answerMax = 15 * time.Second

// client uses one node after the other, with a connection of its own for some requests.
type client struct {
	cluster *cluster
	counts  *tally
	rnd     *rand.Rand
	number  int64 // unique
	conn    *nodetest.Conn
	left    int // requests until it connects anew
}

var lastClient atomic.Int64

func newClient(c *cluster, counts *tally, seed int64) *client {
	return &client{cluster: c, counts: counts, rnd: rand.New(rand.NewSource(seed)), number: lastClient.Add(1)}
}

// use repeats the steps of a load, with pauses that keep the machine from being busy all the time.
func (c *client) use(ctx context.Context, l load) {
	defer c.leave()
	for ctx.Err() == nil {
		l.step(ctx, c)
		time.Sleep(time.Duration(c.rnd.Intn(40)) * time.Millisecond)
	}
}

func (c *client) leave() {
	c.conn.Close()
	c.conn = nil
}

// call sends one request.
func (c *client) call(args ...string) (reply any, o outcome) {
	if c.left == 0 {
		c.leave()
	}
	if c.conn == nil {
		conn, err := nodetest.Dial(c.cluster.anyAddr(c.rnd))
		if err != nil {
			return nil, c.refused()
		}
		conn.Timeout = answerMax
		c.conn = conn
		c.left = 1 + c.rnd.Intn(200)
	}
	c.left--
	reply, err := c.conn.Do(args...)
	var answer nodetest.ReplyError
	switch {
	case err == nil:
		c.counts.done.Add(1)
		return reply, done
	case !errors.As(err, &answer):
		c.leave()
	case notExecuted(answer):
		return nil, c.refused()
	case !strings.HasPrefix(string(answer), "UNCERTAIN "):
		c.cluster.t.Errorf("%s: %v", strings.Join(args, " "), err)
	}
	c.counts.unknown.Add(1)
	return nil, unknown
}

func (c *client) refused() outcome {
	c.counts.refused.Add(1)
	time.Sleep(50 * time.Millisecond)
	return refused
}

func notExecuted(answer nodetest.ReplyError) bool {
	return answer.NotExecuted() || strings.HasPrefix(string(answer), "MISCONF ") ||
		strings.HasPrefix(string(answer), "BUSY ") || answer == "ERR Server is shutting down"
}

// insist repeats a request until it is done. It may be executed several times.
func (c *client) insist(args ...string) any {
	for {
		if reply, o := c.call(args...); o == done {
			return reply
		}
	}
}
