//go:build e2e

package soak_test

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

func loads() []load {
	return []load{
		&counters{tally: tally{name: "counters"}},
		&queue{tally: tally{name: "queue"}, open: make(map[string]bool)},
		&locks{tally: tally{name: "locks"}},
		&accounts{tally{name: "scripts"}},
		&channel{tally: tally{name: "messages"}},
	}
}

// counters are incremented. In the end each must have at least what was acknowledged, and at most what is unknown
// on top of that.
type counters struct {
	tally
	keys [20]struct{ done, unknown atomic.Int64 }
}

func (l *counters) step(_ context.Context, c *client) {
	i := c.rnd.Intn(len(l.keys))
	switch _, o := c.call("INCR", fmt.Sprint("counter:", i)); o {
	case done:
		l.keys[i].done.Add(1)
	case unknown:
		l.keys[i].unknown.Add(1)
	}
}

func (l *counters) settle(c *client) {
	for i := range l.keys {
		text, _ := c.insist("GET", fmt.Sprint("counter:", i)).(string)
		value, _ := strconv.ParseInt(text, 10, 64)
		least := l.keys[i].done.Load()
		l.lost.Add(max(0, least-value))
		l.doubled.Add(max(0, value-least-l.keys[i].unknown.Load()))
	}
}

// queue has jobs that are pushed by some clients and taken by others. A client moves a job to a list of its own and
// removes it there when it is finished, so that a lost reply loses no job.
type queue struct {
	tally
	last atomic.Int64 // number of the last job

	mu    sync.Mutex
	open  map[string]bool // jobs that nobody has finished, and whether their push was acknowledged
	lists sync.Map        // those of all clients
}

const jobs = "queue:jobs"

func (l *queue) step(_ context.Context, c *client) {
	if c.rnd.Intn(2) == 0 {
		l.push(c)
		return
	}
	own := fmt.Sprint("queue:", c.number)
	l.lists.Store(own, nil)
	switch job, o := c.call("BLMOVE", jobs, own, "LEFT", "RIGHT", "0.5"); {
	case o == unknown:
		l.finishAll(c, own)
	case o == done && job != nil:
		l.finish(c, own, job.(string))
	}
}

func (l *queue) push(c *client) {
	job := fmt.Sprint(l.last.Add(1))
	l.mu.Lock()
	l.open[job] = false
	l.mu.Unlock()
	_, o := c.call("RPUSH", jobs, job)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch _, waits := l.open[job]; {
	case o == refused && !waits:
		l.doubled.Add(1) // it was executed all the same
	case o == refused:
		delete(l.open, job)
	case o == done && waits:
		l.open[job] = true
	}
}

// finish notes that a client has a job, and removes it from the client's list.
func (l *queue) finish(c *client, own, job string) {
	l.mu.Lock()
	if _, waits := l.open[job]; !waits {
		l.doubled.Add(1)
	}
	delete(l.open, job)
	l.mu.Unlock()
	c.insist("LREM", own, "0", job)
}

func (l *queue) finishAll(c *client, list string) {
	waiting, _ := c.insist("LRANGE", list, "0", "-1").([]any)
	for _, job := range waiting {
		l.finish(c, list, job.(string))
	}
}

func (l *queue) settle(c *client) {
	l.finishAll(c, jobs)
	l.lists.Range(func(list, _ any) bool {
		l.finishAll(c, list.(string))
		return true
	})
	for _, acknowledged := range l.open {
		if acknowledged {
			l.lost.Add(1)
		}
	}
}

// locks are keys that have to end by themselves: not before their time, and not long after it.
type locks struct {
	tally
	last atomic.Int64 // number of the last lock
}

const (
	// lockLateMax covers what a new leader lacks of the last one's clock.
	lockLateMax = time.Second
	// lockEarlyMax covers the rates of two clocks.
	lockEarlyMax = 20 * time.Millisecond
)

func (l *locks) step(_ context.Context, c *client) {
	key := fmt.Sprint("lock:", l.last.Add(1)) // an older SET may still be executed
	life := time.Duration(200+c.rnd.Intn(3000)) * time.Millisecond
	before := time.Now()
	if _, o := c.call("SET", key, "v", "PX", fmt.Sprint(life.Milliseconds())); o != done {
		return
	}
	after := time.Now()
	for {
		asked := time.Now()
		value, o := c.call("GET", key)
		switch {
		case o != done:
		case value == nil && time.Since(before) < life-lockEarlyMax:
			c.cluster.t.Logf("%s is gone after %v of %v", key, time.Since(before), life)
			l.lost.Add(1)
			return
		case value == nil:
			return
		case asked.Sub(after) > life+lockLateMax:
			c.cluster.t.Logf("%s is there after %v of %v", key, asked.Sub(after), life)
			l.late.Add(1)
			return
		}
		time.Sleep(time.Duration(20+c.rnd.Intn(100)) * time.Millisecond)
	}
}

func (l *locks) settle(*client) {}

// accounts exchange amounts by a script. Their sum is always 0.
type accounts struct{ tally }

const pay = `redis.call('DECRBY', KEYS[1], ARGV[1]) return redis.call('INCRBY', KEYS[2], ARGV[1])`

func account(i int) string { return fmt.Sprint("account:", i%10) }

func (l *accounts) step(_ context.Context, c *client) {
	from := c.rnd.Intn(10)
	c.call("EVAL", pay, "2", account(from), account(from+1+c.rnd.Intn(9)), fmt.Sprint(c.rnd.Intn(1000)))
	if c.rnd.Intn(4) == 0 {
		l.check(c)
	}
}

func (l *accounts) check(c *client) {
	all := []string{"MGET"}
	for i := range 10 {
		all = append(all, account(i))
	}
	reply, o := c.call(all...)
	sum := int64(0)
	if o == done {
		for _, balance := range reply.([]any) {
			text, _ := balance.(string)
			n, _ := strconv.ParseInt(text, 10, 64)
			sum += n
		}
	}
	if sum != 0 {
		l.lost.Add(1)
	}
}

func (l *accounts) settle(c *client) { l.check(c) }
