package workload

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"
)

// subscribeLimit is how long a change of subscriptions may wait for a cache shard that has just fallen silent.
const subscribeLimit = 3*time.Second + replyLimit

// ExpectIsolation calls outage, which takes a cache shard of a calm cluster down for a while. Meanwhile, clients of
// home keys and plain channels at the home must see no error, disconnect or stall.
func (s *Set) ExpectIsolation(outage func()) error {
	r := &record{name: "isolation", seed: s.env.Seed}
	over := make(chan struct{})
	var running sync.WaitGroup
	for i, node := range filter(s.env.Nodes(), func(n Node) bool { return n.Shard == homeShard }) {
		stays := newClient(s.env, r, "stays", i)
		stays.listenAt(node, "SUBSCRIBE")
		running.Go(func() {
			defer stays.disconnect()
			for visits := newClient(s.env, r, "visits", i); ; {
				useHome(stays, visits)
				select {
				case <-over:
					return
				case <-time.After(5 * Beat):
				}
			}
		})
	}
	outage()
	close(over)
	running.Wait()
	for _, k := range r.calls.all() {
		limit := replyLimit
		if len(k.args) > 0 && strings.HasSuffix(k.args[0], "SUBSCRIBE") {
			limit = subscribeLimit
		}
		if !k.done() || k.end.at.Sub(k.begin.at) > limit {
			r.report(violation("the outage of a cache shard has reached a client of the home", k))
		}
	}
	return r.err()
}

// ExpectNoSilentGap publishes from a script on key, at a node of the key's cache shard, while that shard is cut off
// from the others. Once the partition has healed, a subscriber at the home must have the message or be disconnected.
func (s *Set) ExpectNoSilentGap(addr, key string, partition, heal func()) error {
	r := &record{name: "gap", seed: s.env.Seed}
	nodes := s.env.Nodes()
	home := filter(nodes, func(n Node) bool { return n.Shard == homeShard })[0]
	cache := filter(nodes, func(n Node) bool { return n.Addr == addr })[0]
	listener := newClient(s.env, r, "subscriber", 0)
	defer listener.disconnect()
	listener.listenAt(home, "SUBSCRIBE")
	publisher := newClient(s.env, r, "publisher", 0)
	defer publisher.disconnect()
	if !publisher.connectTo(cache) || listener.conn == nil {
		return errors.New("the publisher or the subscriber could not connect before the partition")
	}
	partition()
	published := publisher.do("EVAL", publishScript, "1", key, home.Addr, "in the gap")
	heal()
	ping := listener.do("PING")
	received := slices.ContainsFunc(r.calls.all(), func(k *call) bool { return k.args == nil })
	switch {
	case !published.done():
		r.report(violation("an isolated cache shard does not serve its own key", published))
	case ping.done() && !received:
		r.report(violation("a connected subscriber has missed messages", published, ping))
	}
	return r.err()
}

// listenAt connects, and subscribes to the channel that is named after the node.
func (c *client) listenAt(node Node, verb string) {
	if c.connectTo(node) {
		c.conn.Timeout = patience()
		c.conn.onPush = func(*call) {}
		c.do(verb, node.Addr)
	}
}

func useHome(stays, visits *client) {
	defer visits.disconnect()
	name := stays.node.Addr
	visits.listenAt(stays.node, "PSUBSCRIBE")
	visits.do("PUNSUBSCRIBE")
	visits.exec(command("RPUSH", name, "job"), command("PUBLISH", name, "pushed"))
	visits.do("BLPOP", name, "1")
	visits.do("PUBSUB", "CHANNELS")
	visits.do("PUBLISH", name, "done")
	stays.do("PING")
}
