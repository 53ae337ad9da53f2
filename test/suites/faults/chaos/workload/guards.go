package workload

import "time"

// guardedScript is an increment around which its guard comes and goes.
const guardedScript = "redis.call('SET', KEYS[2], 1) local n = redis.call('APPEND', KEYS[1], ARGV[1]) " +
	"redis.call('DEL', KEYS[2]) return n"

// newGuards returns counters with a guard: a key that every increment creates and deletes again. A client that watches
// the guard never sees it, and must still notice each increment.
func newGuards() *workload {
	n := &counters{}
	return &workload{
		record: record{name: "guards"},
		rate:   0.6,
		goals:  []string{"increment"},
		roles:  []role{{step: n.incrementIfUnchanged}, {step: n.incrementIfUnchanged}},
		finish: func(c *client) error { return n.finish(c, nil) },
	}
}

// incrementIfUnchanged sends its transaction at about the instant of a rival's increment, which may then commit between
// the check at the client's node and the transaction's own entry.
func (n *counters) incrementIfUnchanged(c *client) {
	key := c.burstPrefix() + "{guarded}"
	guard := key + "guard"
	calls := c.send(sendOptions{blocks: watchTurn}, command("WATCH", guard), command("STRLEN", key))
	if !allDone(calls) {
		c.disconnect()
		return
	}
	read := calls[1]
	token, rivalToken := c.env.unique(), c.env.unique()
	transaction := [][]string{{"MULTI"}, {"APPEND", key, token}, {"SET", guard, "1"}, {"DEL", guard}, {"EXEC"}}
	calls, rival := c.race(transaction, pick(c.random, 0, 0, time.Millisecond),
		command("EVAL", guardedScript, "2", key, guard, rivalToken))
	n.ops.add(counterOp{call: rival, key: key, token: rivalToken, length: rival.reply.number()})
	c.reach("increment", rival.done())
	exec := calls[len(calls)-1]
	if exec.reply.null() {
		return
	}
	op := counterOp{call: exec, key: key, token: token, length: exec.reply.at(0).number()}
	n.ops.add(op)
	c.require(!op.done() || op.length == read.reply.number()+idWidth, "WATCH missed a guard", read, rival, exec)
}
