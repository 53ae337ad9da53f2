package workload

import (
	"errors"
	"slices"
	"time"
)

// incrementAcross alternates between a home key and spread keys in one pipeline.
func (n *counters) incrementAcross(c *client) {
	p := &pipeline{client: c}
	for range 3 {
		p.increment(c.record.name).increment(spreadCounter(c, c.random))
	}
	p.send(n)
}

// PlacedKey is a new key, with a node of the shard that has it.
type PlacedKey struct {
	Name string
	Node Node
}

// Alternate creates keys in one pipeline, in which home keys and spread keys take turns. Meanwhile it reads each at its
// own shard, from the last to the first. A key must not appear before those in front of it, or a worker could get a
// job without its data.
func (s *Set) Alternate(entry Node, keys []PlacedKey) error {
	r := &record{name: "alternation", seed: s.random.Uint64()}
	writer := newClient(s.env, r, "writer", 0)
	defer writer.disconnect()
	writer.connectTo(entry)
	var commands [][]string
	var readers []*client
	for i, key := range keys {
		commands = append(commands, command("SET", key.Name, "present"))
		readers = append(readers, newClient(s.env, r, key.Name, i+1))
		defer readers[i].disconnect()
		readers[i].connectTo(key.Node)
	}
	written := make(chan []*call)
	go func() { written <- writer.send(sendOptions{blocks: patience()}, commands...) }()
	var early [][]*call // a read that has found a key, and a later one that has missed an earlier key
	for {
		var found *call
		for i, key := range slices.Backward(keys) {
			k := readers[i].do("EXISTS", key.Name)
			if k.reply.number() == 1 {
				found = k
			} else if k.done() && found != nil {
				early = append(early, []*call{found, k})
			}
		}
		select {
		case <-time.After(pollInterval):
		case writes := <-written:
			if len(early) > 0 && allDone(writes) {
				return violation("a write has overtaken an earlier one of its pipeline", append(writes, early[0]...)...)
			}
			return r.err()
		}
	}
}

// AlternateMessages publishes from a script on each key in turn, over one connection. A subscriber at another node must
// get the messages in that order. slowDown is called once it has subscribed, since a node does not make a new
// subscriber wait long for a slow cache shard, and rather disconnects it later.
func (s *Set) AlternateMessages(entry, far Node, keys []PlacedKey, slowDown func()) error {
	r := &record{name: "alternation of messages", seed: s.random.Uint64()}
	listener, publisher := newClient(s.env, r, "subscriber", 0), newClient(s.env, r, "publisher", 1)
	defer listener.disconnect()
	defer publisher.disconnect()
	listener.listenAt(far, "SUBSCRIBE")
	if !publisher.connectTo(entry) || listener.conn == nil {
		return errors.New("the publisher or the subscriber could not connect")
	}
	slowDown()
	var pushes []*call
	listener.conn.onPush = func(push *call) { pushes = append(pushes, push) }
	var commands [][]string
	for _, key := range keys {
		commands = append(commands, command("EVAL", publishScript, "1", key.Name, far.Addr, s.env.unique()))
	}
	sent := publisher.send(sendOptions{blocks: patience()}, commands...)
	for deadline := time.Now().Add(patience()); allDone(sent) && len(pushes) < len(sent); s.env.sleep(Beat) {
		if ping := listener.do("PING"); !ping.done() || time.Now().After(deadline) {
			return violation("a subscriber has lost its connection or messages", append(sent, ping)...)
		}
	}
	for i, push := range pushes {
		if due := last(sent[i].args, 1)[0]; allDone(sent) && messageID(push) != due {
			return violation(messageID(push)+" arrived without "+due+" before it", append(sent, pushes...)...)
		}
	}
	return r.err()
}
