package workload

import (
	"fmt"
	"strconv"
	"time"
)

const (
	// busyJobs is enough jobs in a row for a node to log a worker's next pop without looking first.
	busyJobs = 10
	// closeNotice is how long the nodes may take to learn that a client has disconnected.
	closeNotice = 300 * time.Millisecond
)

// yieldingPush pushes a job, and then looks as if it took one. Beside a blocked worker it is rolled back and repeated.
const yieldingPush = "redis.call('RPUSH', KEYS[1], ARGV[1]) return redis.call('LREM', KEYS[1], 1, 'none')"

// queue has producers and blocking workers on one list or stream.
type queue struct {
	verb   string // BLPOP, BLMOVE or XREADGROUP
	key    string
	pushes journal[jobOp]
	pops   journal[jobOp]
}

// jobOp is the push or the pop of one job.
type jobOp struct {
	*call
	job string // empty if a pop has returned none
	// fence is a later write through the node of an abandoned pop. The pop cannot be applied after it.
	fence *call
}

func newQueues(cfg Config) (workloads []*workload) {
	verbs := []string{"BLPOP", "BLMOVE", "XREADGROUP"}
	for _, prefix := range cfg.prefixes() {
		for _, verb := range verbs {
			q := &queue{verb: verb, key: fmt.Sprintf("%s{%s%d}", prefix, verb, cfg.Seed%100)}
			workloads = append(workloads, &workload{
				record: record{name: "queue-" + prefix + verb},
				rate:   1 / float64(len(cfg.prefixes())),
				goals:  []string{"push", "pop"},
				roles:  []role{{step: q.produce}, {step: q.work}, {step: q.work, greet: becomePatient}},
				setup:  q.setup,
				finish: q.finish,
			})
		}
	}
	busy := &queue{verb: verbs[cfg.Seed%uint64(len(verbs))], key: "{busy}"}
	return append(workloads, &workload{
		record: record{name: "queue-busy"},
		rate:   0.6,
		goals:  []string{"push", "pop"},
		roles:  []role{{greet: busy.becomeBusy, step: busy.stayBusy, settled: true}},
		setup:  busy.setup,
		finish: busy.finish,
	})
}

func (q *queue) isStream() bool { return q.verb == "XREADGROUP" }

func (q *queue) setup(c *client) error {
	if !q.isStream() {
		return nil
	}
	return c.insistOnAll(command("XGROUP", "CREATE", q.key, "workers", "0", "MKSTREAM"))
}

func (q *queue) produce(c *client) {
	if c.oneIn(2) {
		// The workers are blocked by then, and the shortest timeout races with the push and with the pop that follows.
		c.env.sleep(Beat - 4*jitter)
		c.pause(4 * jitter)
	}
	q.push(c, pick(c.random, 1, 1, 1, 3))
}

func (q *queue) push(c *client, jobs int) {
	var commands [][]string
	for range jobs {
		switch {
		case q.isStream():
			commands = append(commands, command("XADD", q.key, "*", "job", c.env.unique()))
		case jobs > 1 && jobs < busyJobs && c.oneIn(2):
			commands = append(commands, command("EVAL", yieldingPush, "1", q.key, c.env.unique()))
		default:
			commands = append(commands, command("RPUSH", q.key, c.env.unique()))
		}
	}
	var calls []*call
	if jobs == 1 && c.oneIn(4) {
		calls = append(calls, c.exec(commands...))
	} else {
		calls = c.pipeline(commands...)
	}
	for i, k := range calls {
		q.pushes.add(jobOp{call: k, job: last(commands[i], 1)[0]})
		c.reach("push", k.done())
	}
}

// becomePatient makes a worker stay connected through most outages, so that nothing excuses the loss of its job.
func becomePatient(c *client) bool {
	c.conn.Timeout = 10 * time.Second
	return true
}

func (q *queue) work(c *client) {
	switch {
	case c.oneIn(8):
		q.abandon(c)
	case c.oneIn(100):
		q.push(c, 2*busyJobs)
		q.take(c, 3*busyJobs)
	default:
		q.take(c, 3)
	}
}

// becomeBusy has an event loop serve the next pops. A loop gives up a worker that is not yet busy, so the jobs come
// first.
func (q *queue) becomeBusy(c *client) bool {
	if !c.do("EXISTS", q.key).done() { // spares the jobs during an outage
		return false
	}
	q.push(c, busyJobs)
	return q.take(c, busyJobs) && c.enterLoop(q.key)
}

// stayBusy supplies a lone worker with its own jobs, until it lets the queue run empty.
func (q *queue) stayBusy(c *client) {
	q.push(c, 2)
	if q.take(c, 2) && c.oneIn(10) {
		q.take(c, busyJobs)
		c.disconnect()
	}
}

// take reports whether it has popped a number of jobs in a row.
func (q *queue) take(c *client, jobs int) bool {
	for range jobs {
		op := q.pop(c, sendOptions{blocks: pick(c.random, Beat, 8*Beat, 15*Beat)})
		q.pops.add(op)
		if op.job == "" || c.env.paused.Load() || c.env.finishing.Load() {
			return false
		}
	}
	return true
}

// abandon disconnects while it is blocked, and then pushes a job that the dead call must not take.
func (q *queue) abandon(c *client) {
	op := q.pop(c, sendOptions{blocks: 3 * time.Second, abandonAfter: pick(c.random, jitter, Beat/2, Beat)})
	if op.abandoned && c.env.sleep(closeNotice) && c.connectTo(op.node) {
		op.fence = c.do("SET", q.key+"fence", c.env.unique())
		q.push(c, 1)
	}
	q.pops.add(op)
}

func (q *queue) pop(c *client, opts sendOptions) (op jobOp) {
	seconds := fmt.Sprint(opts.blocks.Seconds())
	var jobs []string
	switch q.verb {
	case "BLPOP":
		op.call = c.send(opts, command("BLPOP", q.key+"empty", q.key, seconds))[0]
		jobs = op.reply.fields(q.key)
	case "BLMOVE":
		op.call = c.send(opts, command("BLMOVE", q.key, q.key+"taken", "LEFT", "RIGHT", seconds))[0]
		jobs = []string{op.reply.text}
	default:
		op.call = c.send(opts, command("XREADGROUP", "GROUP", "workers", "worker", "COUNT", "1",
			"BLOCK", strconv.FormatInt(opts.blocks.Milliseconds(), 10), "STREAMS", q.key, ">"))[0]
		jobs = op.reply.fields("job")
	}
	if op.done() && !op.reply.null() {
		c.require(len(jobs) == 1, "want one job", op.call)
		if len(jobs) > 0 {
			op.job = jobs[0]
		}
	}
	c.stepBegan = op.end // a worker may have been waiting since before AwaitProgress
	c.reach("pop", op.job != "")
	return op
}

func (q *queue) drain(c *client) error {
	for deadline := time.Now().Add(patience()); ; {
		c.connect()
		op := q.pop(c, sendOptions{blocks: Beat})
		q.pops.add(op)
		switch {
		case op.reply.null():
			return nil
		case time.Now().After(deadline):
			return violation("the queue cannot be drained", op.call)
		case !op.done():
			c.disconnect()
			time.Sleep(Beat)
		default:
			time.Sleep(time.Millisecond) // an endless supply of jobs must not stop the clock
		}
	}
}

func (q *queue) finish(c *client) error {
	if err := q.drain(c); err != nil {
		return err
	}
	h := queueHistory{conditions: &c.env.conditions, key: q.key, pushes: q.pushes.all(), pops: q.pops.all()}
	if err := h.check(); err != nil || q.verb == "BLPOP" {
		return err
	}
	if q.isStream() {
		return q.checkPending(c, h)
	}
	taken, err := c.insist("LRANGE", q.key+"taken", "0", "-1")
	if err != nil {
		return err
	}
	return h.checkRetained(taken.reply.texts(), taken)
}

// checkPending reads the pending jobs in batches, because a long reply may end early.
func (q *queue) checkPending(c *client, h queueHistory) error {
	var jobs []string
	for after := "0"; ; {
		k, err := c.insist("XREADGROUP", "GROUP", "workers", "worker", "STREAMS", q.key, after)
		if err != nil {
			return err
		}
		more := k.reply.fields("job")
		if len(more) == 0 {
			return h.checkRetained(jobs, k)
		}
		jobs = append(jobs, more...)
		after = last(k.reply.flatten(nil), 3)[0] // the id, the field and the value
	}
}
