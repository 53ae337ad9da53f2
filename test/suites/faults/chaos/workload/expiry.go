package workload

import (
	"fmt"
	"time"
)

const (
	// longLife outlasts a seed, but not the jump of a skewed clock.
	longLife  = 30 * time.Minute
	shortLife = Beat / 3
	// driftLimit is how far the log time may drift in a seed, through slewing and the delays of new leaders.
	driftLimit = 2 * time.Second
)

// expiry checks that keys expire on time and for good, and that the log time passes at the real rate.
type expiry struct {
	created *call // the long-lived key
	recent  *call // the latest short-lived key
}

func newExpiry() *workload {
	e := &expiry{}
	return &workload{
		record: record{name: "expiry"},
		rate:   0.3,
		goals:  []string{"expiry"},
		roles:  []role{{step: e.step}},
		setup:  e.setup,
		finish: e.finish,
	}
}

func (e *expiry) setup(c *client) (err error) {
	e.created, err = c.insist("SET", "long-lived", "value", "PX", fmt.Sprint(longLife.Milliseconds()))
	return err
}

// step reads a key when it has just expired, between two bursts, so that no other entry advances the log time. A local
// read then shows whether the node has reported an expiry that the log lacks.
func (e *expiry) step(c *client) {
	e.checkRecent(c)
	key := "short-lived:" + c.env.unique()
	set := c.do("SET", key, "value", "PX", fmt.Sprint(shortLife.Milliseconds()))
	if !set.done() {
		return
	}
	e.recent = set
	c.env.sleep(shortLife + jitter)
	calls := c.pipeline(command("GET", key), command("READONLY"), command("GET", key), command("READWRITE"))
	if !allDone(calls) {
		c.disconnect()
		return
	}
	first, local := calls[0], calls[2]
	c.reach("expiry", first.reply.null())
	if first.reply.null() {
		c.require(local.reply.null() || mayBeRouted(local, key), "an expired key has returned", set, first, local)
	} else {
		c.require(!c.env.calmDuring(c.node, set.begin.at, first.end.at), "a key has outlived its expiry", set, first)
	}
}

// checkRecent requires that no fault extends the life of a key by more than the drift.
func (e *expiry) checkRecent(c *client) {
	if e.recent != nil && time.Since(e.recent.end.at) > shortLife+driftLimit {
		k := c.do("GET", e.recent.args[1])
		c.require(!k.done() || k.reply.null(), "a key has outlived its expiry", e.recent, k)
	}
}

func (e *expiry) finish(c *client) error {
	k, err := c.insist("PTTL", e.created.args[1])
	if err != nil {
		return err
	}
	aged := longLife - time.Duration(k.reply.number())*time.Millisecond
	youngest, oldest := k.begin.at.Sub(e.created.end.at), k.end.at.Sub(e.created.begin.at)
	drift := aged - min(max(aged, youngest), oldest)
	c.require(drift.Abs() < driftLimit, fmt.Sprint("the log time has drifted by ", drift), e.created, k)
	return nil
}
