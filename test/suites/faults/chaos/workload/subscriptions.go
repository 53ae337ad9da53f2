package workload

import (
	"slices"
	"strings"
	"time"
)

// Subscribers keep all topics but toggledChannel for as long as they are connected.
const (
	mainChannel    = "news.main"
	toggledChannel = "news.toggled"
	shardChannel   = "bulletin"
	newsPattern    = "news.*"
	eventPattern   = "__keyspace@0__:*event:*"
)

// gapLimit is how long a subscriber that has missed a PUBLISH may stay connected: four election timeouts, and time for
// a busy machine. On the fake clock, where disks hang for longer, ExpectNoSilentGap checks this instead.
const gapLimit = 8 * time.Second

// fenceLimit is less than any request timeout.
const fenceLimit = 500 * time.Millisecond

const publishScript = "return redis.call('PUBLISH', ARGV[1], ARGV[2])"

// route is how a message travels.
type route int

const (
	direct      route = iota // PUBLISH
	logged                   // through the home's log, from a transaction, a script or a keyspace event
	bySlot                   // through whichever shard has the slot
	spreadEvent              // a keyspace event of a spread key, in no order
)

type message struct {
	*call
	id     string
	topics []string // the channels and patterns that match
	route  route
}

// directMessage describes a PUBLISH.
func directMessage(publish *call) message {
	return message{
		call:   publish,
		id:     publish.args[2],
		topics: []string{publish.args[1], newsPattern},
		route:  direct,
	}
}

// subscription is what one connection has received for one topic.
type subscription struct {
	topic     string
	confirmed *call
	pushes    []*call
	pings     []*call // those that were answered while it lasted
}

// messageID returns the payload of a push, or the end of the key of a keyspace event.
func messageID(push *call) string {
	if _, id, isEvent := strings.Cut(push.reply.at(2).text, "event:"); isEvent {
		return id
	}
	return last(push.reply.elems, 1)[0].text
}

// subscriptions checks that a subscriber gets each acknowledged message once and in order, or is disconnected.
type subscriptions struct {
	messages journal[message]
	all      journal[*subscription]
}

type subscriber struct {
	*subscriptions
	active map[string]*subscription // by topic
}

func newSubscriptions() *workload {
	p := &subscriptions{}
	w := &workload{
		record: record{name: "subscriptions"},
		rate:   1.2,
		goals:  []string{"publish", "message"},
		roles:  []role{{step: p.publish}, {step: p.publish}},
		setup: func(c *client) error { // no other workload uses sorted sets
			return c.insistOnAll(command("CONFIG", "SET", "notify-keyspace-events", "Kz"))
		},
		finish: func(c *client) error {
			for _, sub := range p.all.all() {
				c.record.report(sub.check(p.messages.all(), &c.env.conditions))
			}
			return nil
		},
	}
	for range 3 {
		s := &subscriber{subscriptions: p}
		w.roles = append(w.roles, role{greet: s.greet, step: s.step, leave: s.leave, settled: true})
	}
	return w
}

func (p *subscriptions) publish(c *client) {
	channel := pick(c.random, mainChannel, mainChannel, toggledChannel)
	news := []string{channel, newsPattern}
	switch id := c.env.unique(); c.random.IntN(8) {
	case 0, 1:
		k := c.exec(command("SET", "published", id), command("PUBLISH", channel, id))
		p.messages.add(message{call: k, id: id, topics: news, route: logged})
	case 2:
		k := c.do("EVAL", "redis.call('SET', KEYS[1], ARGV[2]) return redis.call('PUBLISH', ARGV[1], ARGV[2])",
			"1", "published", channel, id)
		p.messages.add(message{call: k, id: id, topics: news, route: logged})
	case 3:
		m := message{id: id, topics: []string{eventPattern}, route: logged}
		prefix := c.burstPrefix()
		if prefix == SpreadPrefix {
			m.route = spreadEvent
		}
		m.call = c.do("ZADD", prefix+"event:"+id, "1", "member")
		p.messages.add(m)
	case 4:
		k := c.do("SPUBLISH", shardChannel, id)
		p.messages.add(message{call: k, id: id, topics: []string{shardChannel}, route: bySlot})
	case 5:
		if c.env.Seed%3 != 0 { // subscribers treat a shard that never publishes differently
			k := c.do("EVAL", publishScript, "1", SpreadPrefix+id, channel, id)
			p.messages.add(message{call: k, id: id, topics: news, route: bySlot})
		}
	}
	var commands [][]string
	for range pick(c.random, 1, 1, 2) {
		if c.oneIn(3) { // the later messages are logged, and must keep the guarantees of the others
			commands = append(commands, command("SET", "published", "1"))
		}
		commands = append(commands, command("PUBLISH", channel, c.env.unique()))
	}
	for _, k := range c.pipeline(commands...) {
		if k.args[0] == "PUBLISH" {
			p.messages.add(directMessage(k))
			c.reach("publish", k.done())
		}
	}
}

func (s *subscriber) greet(c *client) bool {
	s.active = make(map[string]*subscription)
	c.conn.onPush = func(push *call) {
		sub := s.active[push.reply.at(1).text]
		c.require(sub != nil, "a message arrived without a subscription", push)
		if sub != nil {
			sub.pushes = append(sub.pushes, push)
			c.reach("message", slices.ContainsFunc(s.messages.all(), func(m message) bool {
				return m.begin.seq > c.env.awaited.Load() && m.id == messageID(push)
			}))
		}
	}
	s.change(c, "SUBSCRIBE", mainChannel)
	s.change(c, "PSUBSCRIBE", pick(c.random, newsPattern, eventPattern))
	if c.oneIn(2) {
		s.change(c, "SSUBSCRIBE", shardChannel)
	}
	return true
}

// change subscribes or unsubscribes. If that fails, the connection is closed.
func (s *subscriber) change(c *client, verb, topic string) {
	k := c.do(verb, topic)
	if !k.done() {
		return
	}
	c.require(slices.Contains(k.reply.fields(strings.ToLower(verb)), topic), "want a confirmation", k)
	if verb == "UNSUBSCRIBE" {
		delete(s.active, topic)
		return
	}
	sub := &subscription{topic: topic, confirmed: k}
	s.active[topic] = sub
	s.all.add(sub)
	if verb == "SUBSCRIBE" { // the confirmation must hold for all nodes at once
		k := c.elsewhere().do("PUBLISH", topic, c.env.unique())
		s.messages.add(directMessage(k))
	}
}

func (s *subscriber) step(c *client) {
	s.ping(c)
	switch {
	case !c.oneIn(5) || len(s.outstanding()) > 0: // to leave now would excuse a loss
	case c.oneIn(5):
		c.disconnect()
	case s.active[toggledChannel] == nil:
		s.change(c, "SUBSCRIBE", toggledChannel)
	default:
		s.change(c, "UNSUBSCRIBE", toggledChannel)
	}
}

// ping collects the messages that have arrived.
func (s *subscriber) ping(c *client) *call {
	k := c.do("PING")
	if k.done() {
		for _, sub := range s.active {
			sub.pings = append(sub.pings, k)
		}
	}
	return k
}

// outstanding returns the calls whose messages the connection is still owed.
func (s *subscriber) outstanding() (calls []*call) {
	for _, sub := range s.active {
		received := groupBy(sub.pushes, messageID)
		for _, m := range filter(s.messages.all(), sub.isOwed) {
			if received[m.id] == nil {
				calls = append(calls, sub.confirmed, m.call)
			}
		}
	}
	return calls
}

func (s *subscriber) leave(c *client) {
	for deadline := time.Now().Add(patience()); ; c.env.sleep(Beat) {
		ping := s.ping(c)
		missing := s.outstanding()
		if c.conn == nil || len(missing) == 0 {
			return
		}
		if time.Now().After(deadline) {
			c.record.report(violation("a connected subscriber has missed messages", append(last(missing, 20), ping)...))
			return
		}
	}
}

func (s *subscription) isOwed(m message) bool {
	return m.done() && s.confirmed.precedes(m.call) && slices.Contains(m.topics, s.topic)
}

func (s *subscription) check(messages []message, c *conditions) error {
	messages = filter(messages, func(m message) bool { return slices.Contains(m.topics, s.topic) })
	received := make(map[string]*call)
	for _, push := range s.pushes {
		id := messageID(push)
		i := slices.IndexFunc(messages, func(m message) bool { return m.id == id })
		switch {
		case i < 0:
			return violation(id+" was not published for this subscription", s.confirmed, push)
		case !messages[i].mayAffect(push):
			return violation(id+" was refused but delivered", messages[i].call, push)
		case received[id] != nil:
			return violation(id+" was delivered twice", messages[i].call, received[id], push)
		}
		received[id] = push
		for _, m := range messages[:i] {
			if received[m.id] == nil && s.isOwed(m) && mustKeepOrder(m, messages[i], c) {
				return violation(id+" arrived without "+m.id+" before it", s.confirmed, m.call, messages[i].call, push)
			}
		}
	}
	for _, m := range filter(messages, s.isOwed) {
		for _, ping := range s.pings {
			switch delay := ping.begin.at.Sub(m.end.at); {
			case received[m.id] != nil && !ping.precedes(received[m.id]):
			case delay > noticeLimit && c.calmFor(noticeLimit, ping) && c.calmFor(0, m.call):
				return violation(m.id+" did not arrive in a calm cluster", s.confirmed, m.call, ping)
			case delay > gapLimit && c.realTime && m.route == direct:
				return violation(m.id+" did not arrive, and its subscriber stayed connected", s.confirmed, m.call, ping)
			}
		}
	}
	return nil
}

// mustKeepOrder applies the rules of docs/internals/design/pubsub.md to two messages, of which a was sent first.
func mustKeepOrder(a, b message, c *conditions) bool {
	// The publisher gives up on the fence of a shard that is down, but not at once.
	mayLackFence := (a.route == bySlot || b.route == bySlot) && b.end.at.Sub(a.end.at) > fenceLimit &&
		c.anySilent(a.begin.at, b.end.at)
	return a.sharesConn(b.call) && a.route != spreadEvent && b.route != spreadEvent && !mayLackFence
}
