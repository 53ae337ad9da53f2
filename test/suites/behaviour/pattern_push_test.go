package behaviour

import (
	"fmt"
	"strings"
	"time"

	"redoubt/test/nodetest"
)

// fanOut demands that every subscriber gets each message once, and that publishers learn the number of subscribers.
// Half of the publishers use a script that writes.
func fanOut(c *crowd) {
	const each = 10
	const script = `redis.call('INCR', KEYS[1]) return redis.call('PUBLISH', ARGV[1], ARGV[2])`
	channel := c.key("channel")
	for _, m := range c.members[crowdProducers:] {
		m.conn.must("SUBSCRIBE", channel)
	}
	publish := func(m *crowdMember) {
		call := []string{"PUBLISH", channel}
		if m.id%2 == 1 {
			call = []string{"EVAL", script, "1", c.key("sent"), channel}
		}
		for i := range each {
			c.count(fmt.Sprint(call[0], " reaches ", m.do(append(call, fmt.Sprint(m.id, " ", i))...)))
		}
	}
	listen := func(m *crowdMember) {
		next, heard := map[string]int{}, map[string]bool{}
		for range each * crowdProducers {
			text := m.checked(m.conn.Receive()).([]any)[2].(string)
			publisher, number, _ := strings.Cut(text, " ")
			// A script publishes at the shard of its key, and the messages of two shards have no order.
			ordered := c.shape != shapeMoving || m.number(publisher)%2 == 0
			m.require(!heard[text] && (!ordered || m.number(number) == next[publisher]),
				"%q comes twice or out of order", text)
			heard[text] = true
			next[publisher]++
			c.count("heard")
		}
	}
	c.together(func(m *crowdMember) {
		if m.id < crowdProducers {
			publish(m)
		} else {
			listen(m)
		}
	})
}

// trackedCache has readers that read a key again only after an invalidation. One that misses an invalidation never sees
// the last value.
func trackedCache(c *crowd) {
	const each = 10
	key := c.key("value")
	for _, m := range c.members[crowdProducers:] {
		m.conn.must("HELLO", "3")
		m.conn.must("CLIENT", "TRACKING", "ON")
		m.conn.want(nil, "GET", key)
	}
	c.together(func(m *crowdMember) {
		if m.id < crowdProducers {
			for range each {
				m.do("INCR", key)
			}
			return
		}
		for cached := 0; cached < each*crowdProducers; {
			m.require(m.skipInvalidation(), "a reply comes without a call")
			m.checked(nil, m.conn.Send("GET", key))
			for m.skipInvalidation() {
				continue // it precedes the reply, so it concerns an earlier value
			}
			value := m.number(m.checked(m.conn.Receive()))
			m.require(value >= cached, "%d is read after %d", value, cached)
			cached = value
		}
		c.count("current")
	})
}

// skipInvalidation waits for the next frame, and consumes it if it is an invalidation.
func (m *crowdMember) skipInvalidation() bool {
	m.checked(nil, m.conn.SetReadDeadline(time.Now().Add(nodetest.Patience)))
	kind, err := m.conn.In.Peek(1)
	m.require(err == nil, "the cache stays stale: %v", err)
	if kind[0] != '>' {
		return false
	}
	m.checked(m.conn.Line())
	m.require(m.checked(m.conn.Receive()) == "invalidate", "a push is no invalidation")
	m.checked(m.conn.Receive())
	return true
}
