package workload

import (
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
)

// costlyScript runs a command on a key. It costs too much for a read in the log, and fills an entry with halved limits.
const costlyScript = "for i = 1, 60000 do end return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"

// A pipeline collects commands on counters, and others that make a node execute them in several attempts.
type pipeline struct {
	client   *client
	commands [][]string
	ops      []counterOp // for each command; without a key if its reply is no count
	execs    map[int]int // for a command in a transaction, the index of its EXEC
}

func (p *pipeline) add(op counterOp, args ...string) *pipeline {
	p.commands = append(p.commands, args)
	p.ops = append(p.ops, op)
	return p
}

func (p *pipeline) other(args ...string) *pipeline { return p.add(counterOp{}, args...) }

func (p *pipeline) increment(key string) *pipeline {
	token := p.client.env.unique()
	return p.add(counterOp{key: key, token: token}, "APPEND", key, token)
}

// costly adds a read or an increment at which an attempt ends.
func (p *pipeline) costly(key string) *pipeline {
	c := p.client
	if c.oneIn(2) {
		return p.add(counterOp{key: key}, pick(c.random, "EVAL", "EVAL_RO"), costlyScript, "1", key, "STRLEN")
	}
	token := c.env.unique()
	return p.add(counterOp{key: key, token: token}, "EVAL", costlyScript, "1", key, "APPEND", token)
}

// transaction encloses the commands that add appends in MULTI and EXEC. Only the first of them may have a count.
func (p *pipeline) transaction(add func()) {
	p.other("MULTI")
	first := len(p.commands)
	add()
	p.execs[first] = len(p.commands)
	p.other("EXEC")
}

func (p *pipeline) send(n *counters) { p.note(n, p.client.pipeline(p.commands...)) }

// note adds the results to a history.
func (p *pipeline) note(n *counters, calls []*call) {
	for i, k := range calls {
		if op := p.ops[i]; op.key != "" {
			op.call, op.length = k, k.reply.number()
			if exec, queued := p.execs[i]; queued {
				op.call, op.length = calls[exec], calls[exec].reply.at(0).number()
			}
			n.ops.add(op)
		}
	}
}

// incrementInParts puts a costly call before, between or after two increments.
func (n *counters) incrementInParts(c *client, key string) {
	p := &pipeline{client: c}
	for _, i := range c.random.Perm(3) {
		if i == 0 {
			p.costly(key)
		} else {
			p.increment(key)
		}
	}
	p.send(n)
}

// incrementInUnits mixes transactions with single calls, all of which a node may log in one request.
func (n *counters) incrementInUnits(c *client, key string) {
	p := &pipeline{client: c, execs: map[int]int{}}
	for range 4 {
		switch c.random.IntN(8) {
		case 0:
			p.increment(key).other("PING")
		case 1:
			p.transaction(func() { p.add(counterOp{key: key}, "STRLEN", key) })
		case 2:
			p.transaction(func() { p.costly(key) })
		default:
			p.transaction(func() { p.increment(key).other("EXISTS", key) })
		}
	}
	p.send(n)
}

// Contend rewrites a counter at one node while rivals keep incrementing it, so that the draft has to lock the key. The
// cluster must be calm, since the lock would outlive its node. key must be new, and have a hash tag.
func (s *Set) Contend(drafter Node, key string) error {
	const rivals, stepsMax = 3, 16
	n, r := &counters{}, &record{name: "contention", seed: s.random.Uint64()}
	var running sync.WaitGroup
	var rewritten atomic.Bool
	for i := range rivals {
		running.Go(func() {
			c := newClient(s.env, r, strconv.Itoa(i), i)
			defer c.disconnect()
			for step := 0; step < stepsMax && !rewritten.Load() && c.connect(); step++ {
				n.rival(c, key)
			}
		})
	}
	c := newClient(s.env, r, "drafter", rivals)
	defer c.disconnect()
	c.connectTo(drafter)
	p := &pipeline{client: c}
	p.increment(key).other(rewrite(key)...).increment(key).send(n)
	rewritten.Store(true)
	running.Wait()
	calls := r.calls.all()
	if i := slices.IndexFunc(calls, func(k *call) bool { return !k.done() }); i >= 0 {
		r.report(violation("a call failed in a calm cluster", calls[i]))
	}
	r.report(n.finish(c, nil))
	return r.err()
}

// rival increments a key that may be locked, between two increments of one that is not.
func (n *counters) rival(c *client, key string) {
	p, free := &pipeline{client: c}, key+"free"
	p.increment(free).increment(key).increment(free)
	if c.index > 0 {
		p.send(n)
		return
	}
	k := c.exec(p.commands...)
	for i, op := range p.ops {
		op.call, op.length = k, k.reply.at(i).number()
		n.ops.add(op)
	}
}
