package workload

import (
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
				case <-time.After(5 * beat):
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

// ExpectNoSilentGap runs scripts that publish at a cache shard's node while the shard is cut off from the others. Once
// the partition has healed, a subscriber at the home must have received those messages or been disconnected.
func (s *Set) ExpectNoSilentGap(addr string, partition, heal func()) error {
	const scripts = 16 // only those whose key belongs to the shard can run
	r := &record{name: "gap", seed: s.env.Seed}
	nodes := s.env.Nodes()
	home := filter(nodes, func(n Node) bool { return n.Shard == homeShard })[0]
	cache := filter(nodes, func(n Node) bool { return n.Addr == addr })[0]
	listener := newClient(s.env, r, "subscriber", 0)
	defer listener.disconnect()
	listener.listenAt(home, "SUBSCRIBE")
	partition()
	var running sync.WaitGroup
	for i := range scripts {
		running.Go(func() {
			c := newClient(s.env, r, "publisher", i)
			defer c.disconnect()
			c.connectTo(cache)
			c.send(sendOptions{abandonAfter: replyLimit},
				command("EVAL", publishScript, "1", SpreadPrefix+s.env.unique(), home.Addr, "in the gap"))
		})
	}
	running.Wait()
	heal()
	ping := listener.do("PING")
	published := filter(r.calls.all(), func(k *call) bool { return k.done() && slices.Contains(k.args, publishScript) })
	received := filter(r.calls.all(), func(k *call) bool { return k.args == nil })
	if ping.done() && len(received) < len(published) {
		r.report(violation("a connected subscriber has missed messages", append(published, ping)...))
	}
	return r.err()
}

// listenAt connects, and subscribes to the channel that is named after the node.
func (c *client) listenAt(node Node, verb string) {
	if c.connectTo(node) {
		c.conn.Timeout = patience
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
