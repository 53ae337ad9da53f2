package workload

import (
	"fmt"
	"slices"
	"time"
)

// networkDelay is what a slow link may add to tracking-max-lag.
const networkDelay = 700 * time.Millisecond

// silentShardLag is how long a router may take to notice that the node which tracks its keys is silent.
const silentShardLag = 3 * time.Second

// tracking checks client-side caches. A PING collects the invalidations, and what remains cached counts as read.
type tracking struct {
	freshness
	hits journal[sighting]
}

type trackingClient struct {
	*tracking
	broadcast bool
	cached    map[string]*call // the GET of each key
}

func newTracking() *workload {
	t := &tracking{}
	w := &workload{
		record: record{name: "tracking"},
		rate:   1,
		goals:  []string{"write", "hit", "invalidation"},
		roles:  []role{{step: func(c *client) { t.set(c, trackedKey(c), c.env.unique()) }}},
		setup:  t.askAllForLag,
		finish: t.finish,
	}
	for _, broadcast := range []bool{false, false, true} {
		r := &trackingClient{tracking: t, broadcast: broadcast}
		w.roles = append(w.roles, role{greet: r.greet, step: r.step, leave: r.useCache, settled: true, resp3: true})
	}
	return w
}

func trackedKey(c *client) string { return fmt.Sprint(c.burstPrefix(), "tracked:", c.burst.IntN(2)) }

func (t *tracking) askForLag(c *client) {
	if k := c.do("CONFIG", "GET", "tracking-max-lag"); k.done() {
		lag, err := time.ParseDuration(k.reply.at(1).text)
		c.require(err == nil, "want a duration", k)
		c.env.maxLags.add(lag)
	}
}

func (t *tracking) askAllForLag(c *client) error {
	for _, node := range c.env.Nodes() {
		c.connectTo(node)
		t.askForLag(c)
		c.disconnect()
	}
	if len(c.env.maxLags.all()) == 0 {
		return violation("no node has reported tracking-max-lag", c.record.calls.all()...)
	}
	return nil
}

func (r *trackingClient) greet(c *client) bool {
	r.cached = make(map[string]*call)
	c.conn.onPush = func(push *call) {
		c.require(push.reply.at(0).text == "invalidate", "want an invalidation", push)
		if push.reply.at(1).null() {
			clear(r.cached)
		}
		for _, key := range push.reply.at(1).texts() {
			c.reach("invalidation", r.cached[key] != nil)
			delete(r.cached, key)
		}
	}
	r.askForLag(c)
	args := command("CLIENT", "TRACKING", "ON")
	if r.broadcast {
		args = append(args, "BCAST", "PREFIX", "tracked:", "PREFIX", SpreadPrefix+"tracked:")
	}
	return c.do(args...).done()
}

func (r *trackingClient) step(c *client) {
	key := trackedKey(c)
	r.fill(c, key) // races with the writer
	c.pause(Beat / 2)
	r.useCache(c)
	r.fill(c, key)
	// No other client writes this key, so it is in the cache whenever a fault makes the nodes forget what they track.
	private := fmt.Sprint("tracked:private", c.index)
	if c.oneIn(8) {
		r.overwrite(c, key)
	} else if !r.broadcast && c.oneIn(3) {
		r.overwrite(c, private)
	}
	r.fill(c, private)
	if c.oneIn(30) {
		c.disconnect()
	}
}

// overwrite checks that a cached key is still tracked. The node that acknowledges the write has applied it, so
// tracking-max-lag excuses nothing.
func (r *trackingClient) overwrite(c *client, key string) {
	read := r.cached[key]
	if read == nil {
		return
	}
	write := r.set(c, key, c.env.unique())
	ping := c.do("PING")
	if write.done() && ping.done() {
		c.require(r.cached[key] == nil, "a client's own write did not invalidate its cache", read, write, ping)
	}
}

func (r *trackingClient) fill(c *client, key string) {
	if r.cached[key] != nil {
		return
	}
	if k := c.do("GET", key); k.done() {
		r.noteGet(k, 0)
		r.cached[key] = k
	}
}

func (r *trackingClient) useCache(c *client) {
	if ping := c.do("PING"); ping.done() {
		for key, read := range r.cached {
			r.hits.add(sighting{call: ping, key: key, matches: equals(read.reply.text), source: read})
		}
		c.reach("hit", len(r.cached) > 0)
	}
}

func (t *tracking) finish(c *client) error {
	if err := t.askAllForLag(c); err != nil {
		return err
	}
	bound := slices.Max(c.env.maxLags.all()) + networkDelay
	if c.env.realTime {
		bound += stallLimit
	}
	for _, hit := range t.hits.all() {
		hit.lag = bound
		if c.env.calmFor(noticeLimit, hit.call) {
			hit.lag = noticeLimit
		} else if mayBeRouted(hit.call, hit.key) && c.env.anySilent(hit.source.begin.at, hit.end.at) {
			hit.lag += silentShardLag
		}
		t.sightings.add(hit)
	}
	return t.check()
}
