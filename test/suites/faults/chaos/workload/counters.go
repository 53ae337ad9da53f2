package workload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// lossWindow is the second that everysec may lose, plus the time of a sync.
const lossWindow = 1250 * time.Millisecond

// counters checks that each write is applied at most once. A counter is the length of a string, and an increment
// appends a unique token, so the final value tells which increments were applied, and in which order.
type counters struct {
	ops journal[counterOp]
}

type counterOp struct {
	*call
	key    string
	token  string // empty for a read; the attempts of one ONCE share it
	length int    // the reply
}

func newCounters() *workload {
	n := &counters{}
	looped := role{step: n.increment, settled: true, greet: func(c *client) bool {
		return c.oneIn(2) || c.enterLoop(counterKey(c))
	}}
	retrier := &onceClient{ops: &n.ops}
	return &workload{
		record: record{name: "counters"},
		rate:   1.5,
		goals:  []string{"increment", "ONCE"},
		roles:  []role{looped, {step: n.step}, {step: n.step}, {step: retrier.step}},
		setup:  func(c *client) error { return c.insistOnAll(command("SESSION", "OPEN", onceSession)) },
		finish: func(c *client) error { return n.finish(c, nil) },
	}
}

// newLedger returns counters that keep running through a power failure. Nobody reads them before the end.
func newLedger() *workload {
	n := &counters{}
	return &workload{
		record:       record{name: "ledger"},
		rate:         1,
		goals:        []string{"increment"},
		roles:        []role{{step: n.increment}, {step: n.increment}},
		survivesLoss: true,
		finish:       func(c *client) error { return n.finish(c, c.env.powerCuts.all()) },
	}
}

func counterKey(c *client) string {
	if c.burstPrefix() == "" {
		return c.record.name
	}
	return spreadCounter(c, c.burst)
}

func spreadCounter(c *client, random *rand.Rand) string {
	return fmt.Sprint(SpreadPrefix, c.record.name, ":", random.IntN(3))
}

func (n *counters) increment(c *client) {
	key := counterKey(c)
	var commands [][]string
	for range pick(c.random, 1, 1, 1, 3) {
		commands = append(commands, command("APPEND", key, c.env.unique()))
	}
	for _, k := range c.pipeline(commands...) {
		n.ops.add(counterOp{call: k, key: key, token: k.args[2], length: k.reply.number()})
		c.reach("increment", k.done())
	}
}

func (n *counters) step(c *client) {
	if c.oneIn(4) {
		n.increment(c)
		return
	}
	if c.env.Sharded && c.oneIn(5) {
		n.incrementAcross(c)
		return
	}
	if c.oneIn(4) {
		n.incrementInUnits(c, counterKey(c))
		return
	}
	if c.oneIn(3) {
		n.incrementInParts(c, counterKey(c))
		return
	}
	op := counterOp{key: counterKey(c), token: c.env.unique()}
	switch c.random.IntN(3) {
	case 0:
		op.call = c.exec(command("APPEND", op.key, op.token))
		op.length = op.reply.at(0).number()
	case 1:
		op.call = c.do("EVAL", "return server.call('APPEND', KEYS[1], ARGV[1])", "1", op.key, op.token)
		op.length = op.reply.number()
	default:
		op.token = ""
		op.call = c.do("STRLEN", op.key)
		op.length = op.reply.number()
	}
	n.ops.add(op)
}

const onceSession = "counting"

// onceClient repeats each increment until it has a reply, and sometimes beyond.
type onceClient struct {
	ops          *journal[counterOp]
	acknowledged int
	key, token   string // of the current increment
}

func (o *onceClient) step(c *client) {
	if o.token == "" {
		o.key, o.token = counterKey(c), c.env.unique()
	}
	var opts sendOptions
	if c.oneIn(8) {
		opts.abandonAfter = time.Microsecond
	}
	k := c.send(opts, command("ONCE", onceSession, strconv.Itoa(o.acknowledged+1), strconv.Itoa(o.acknowledged),
		"APPEND", o.key, o.token))[0]
	o.ops.add(counterOp{call: k, key: o.key, token: o.token, length: k.reply.number()})
	c.reach("ONCE", k.done())
	if k.done() && !c.oneIn(3) {
		o.acknowledged++
		o.token = ""
	}
}

func (n *counters) finish(c *client, powerCuts []time.Time) error {
	for key, ops := range groupBy(n.ops.all(), func(op counterOp) string { return op.key }) {
		final, err := c.insist("GET", key)
		if err != nil {
			return err
		}
		c.record.report(checkCounter(ops, final, powerCuts))
	}
	return nil
}

// checkCounter checks the history of one key against the order in its final value.
func checkCounter(ops []counterOp, final *call, powerCuts []time.Time) error {
	value := final.reply.text
	attempts := make(map[string][]*call)
	for _, op := range ops {
		attempts[op.token] = append(attempts[op.token], op.call)
	}
	kept := filter(ops, func(op counterOp) bool { return op.done() && strings.Contains(value, op.token) })
	for offset := 0; offset < len(value); offset += idWidth {
		token := value[offset:min(offset+idWidth, len(value))]
		tries := attempts[token]
		first := slices.IndexFunc(tries, func(k *call) bool { return k.outcome != refused })
		if first < 0 {
			return violation(token+" was applied, but refused or never sent", append(tries, final)...)
		}
		if strings.Index(value, token) != offset {
			return violation(token+" was applied twice", append(tries, final)...)
		}
		for _, op := range kept {
			if op.token == token && op.length != offset+idWidth {
				return violation(fmt.Sprintf("wrong count: %s ends at %d", token, offset+idWidth), tries...)
			}
			if op.length > offset && op.precedes(tries[first]) {
				return violation(token+" took a position that was already counted", op.call, tries[first])
			}
		}
	}
	for _, op := range filter(ops, counterOp.done) {
		if !strings.Contains(value, op.token) {
			if !slices.ContainsFunc(powerCuts, func(at time.Time) bool { return inLostSuffix(op, kept, at) }) {
				return violation(op.token+" was acknowledged and lost", op.call, final)
			}
			continue
		}
		if op.length > len(value) {
			return violation("the counter went back", op.call, final)
		}
		for _, earlier := range kept {
			pipelined := earlier.begin.seq == op.begin.seq && earlier.end.seq < op.end.seq
			if earlier.length > op.length && (pipelined || op.token == "" && earlier.precedes(op.call)) {
				return violation("the counter went back", earlier.call, op.call)
			}
			if pipelined && op.token != "" && earlier.length == op.length {
				return violation("a read has seen a later write of its pipeline", earlier.call, op.call)
			}
		}
	}
	return nil
}

// inLostSuffix reports whether a power failure explains the loss of an increment.
func inLostSuffix(lost counterOp, kept []counterOp, cut time.Time) bool {
	return !lost.begin.at.After(cut) && cut.Sub(lost.end.at) <= lossWindow &&
		!slices.ContainsFunc(kept, func(op counterOp) bool { return op.length >= lost.length && op.end.at.Before(cut) })
}
