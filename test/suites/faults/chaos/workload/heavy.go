package workload

import (
	"slices"
	"time"
)

// heavyScript appends a token, and counts as a long write on the fake clock.
const heavyScript = "local n = server.call('APPEND', KEYS[1], ARGV[1]) for i = 1, 8e5 do end return n"

// newHeavy returns counters whose increments are costly, so that they queue in front of the log while the other
// workloads overtake them. Some clients give up on their calls.
func newHeavy() *workload {
	n := &counters{}
	return &workload{
		record: record{name: "heavy"},
		rate:   0.15,
		goals:  []string{"increment"},
		roles:  slices.Repeat([]role{{step: n.incrementHeavily}}, 3),
		finish: func(c *client) error { return n.finish(c, nil) },
	}
}

func (n *counters) incrementHeavily(c *client) {
	key := counterKey(c)
	commands := [][]string{command("EVAL", heavyScript, "1", key, c.env.unique())}
	for range c.random.IntN(3) {
		commands = slices.Insert(commands, c.random.IntN(len(commands)+1), command("APPEND", key, c.env.unique()))
	}
	opts := sendOptions{abandonAfter: pick(c.random, 0, 0, time.Microsecond, 200*time.Millisecond)}
	for _, k := range c.send(opts, commands...) {
		n.ops.add(counterOp{call: k, key: key, token: k.args[len(k.args)-1], length: k.reply.number()})
		c.reach("increment", k.done())
	}
}
