package workload

import "time"

// maxStaleness is the default of --max-staleness.
const maxStaleness = 10 * time.Second

// localReads checks that reads lag only after READONLY, and only within the bound.
type localReads struct {
	freshness
}

func newLocalReads() *workload {
	l := &localReads{}
	reader := role{step: l.read, settled: true, greet: func(c *client) bool { return c.do("READONLY").done() }}
	return &workload{
		record: record{name: "local-reads"},
		rate:   0.8,
		goals:  []string{"write", "local read"},
		roles:  []role{reader, reader, {step: l.write, greet: reader.greet}},
		finish: func(*client) error { return l.check() },
	}
}

func (l *localReads) read(c *client) {
	k := c.do("GET", c.burstPrefix()+"local")
	lag := maxStaleness
	if c.env.calmFor(replyLimit, k) {
		lag = replyLimit
	}
	l.noteGet(k, lag)
	c.reach("local read", k.done())
}

// write writes at one node, and reads at another in a way that must not be local.
func (l *localReads) write(c *client) {
	key := c.burstPrefix() + "local"
	reverted := c.oneIn(2) && c.do("READWRITE").done()
	c.reach("write", l.set(c.elsewhere(), key, c.env.unique()).done())
	if reverted {
		l.noteGet(c.pipeline(command("GET", key), command("READONLY"))[0], 0)
	} else if k := c.do("EVAL", "return redis.call('GET', KEYS[1])", "1", key); k.done() {
		l.sightings.add(sighting{call: k, key: key, matches: equals(k.reply.text)})
	}
}
