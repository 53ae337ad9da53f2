package command

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// Some scripts busy-wait or work until a deadline, so TIME has to advance while a script runs. For logged scripts it is
// derived from the instruction count, which is the same on every node.
const (
	// instructionsPerMicrosecond deliberately assumes a fast script. Later scripts continue from the last reported
	// time, which therefore should not run ahead of the wall clock.
	instructionsPerMicrosecond = 50
	// instructionsPerMicrosecond2 is the rate in cluster versions 2 and 3.
	instructionsPerMicrosecond2 = 10
	// tickInstructions is the number of instructions between clock ticks. A short script sees a constant time, as all
	// scripts do in Redis.
	tickInstructions = 1000 * instructionsPerMicrosecond
)

// scriptClock is the time of one script.
type scriptClock struct {
	micros        int64 // 0: the script has not asked
	begun, ticked int64 // the script's instructions at the first timestamp, and at the last
}

func (c *scriptClock) read(tx *fsm.Txn, instructions int64) int64 {
	switch {
	case c.micros == 0:
		c.begun = instructions
	case instructions-c.ticked < tickInstructions:
		return c.micros
	}
	c.micros = tx.Timestamp((instructions - c.begun) / instructionsPerMicrosecond)
	c.ticked = instructions
	return c.micros
}

// microseconds returns the wall-clock time for scripts.
func (c *scriptCall) microseconds() int64 {
	if c.tx.Version() >= gate.RisingTime {
		return c.clock.read(c.tx, c.used)
	}
	us := c.tx.ToClock(c.tx.Now()) * 1000
	switch {
	case !c.tx.InLog():
		us += c.run.Elapsed() * 1000
	case c.tx.Version() >= gate.ScriptRules:
		us += c.used / instructionsPerMicrosecond2
	}
	return us
}

func timeReply(us int64) resp.Reply {
	return resp.ArrayOf(resp.NewBulk(resp.Decimal(us/1e6)), resp.NewBulk(resp.Decimal(us%1e6)))
}

// TimeCall returns the call that evaluates TIME at its position in a transaction. It is treated as an empty script, so
// it is logged only if the transaction changes something. read is set for read-only transactions.
func TimeCall(read bool) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte("NODE|TIME"), nil}, Read: read, Script: !read}
}

func cmdNodeTime(tx *fsm.Txn, _ [][]byte) resp.Reply { return timeReply(tx.Timestamp(0)) }
