package server

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/system/await"
	"redoubt/server/internal/messaging/pubsub"
)

// subscribed returns the RESP2 confirmation of a subscription.
func subscribed(word, name string, count int) string {
	return fmt.Sprintf("*3\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n:%d\r\n", len(word), word, len(name), name, count)
}

// message returns a published message in RESP2.
func message(word, channel, text string) string {
	return fmt.Sprintf("*3\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n",
		len(word), word, len(channel), channel, len(text), text)
}

func TestSubscriptions(t *testing.T) {
	s := startServer(t, Config{})
	c, three := s.dial(t), s.dial(t)
	c.send(request("UNSUBSCRIBE") + request("SUBSCRIBE", "a", "a", "b") + request("PSUBSCRIBE", "[ab]*"))
	c.want("*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n" +
		"*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n" +
		"*3\r\n$9\r\nsubscribe\r\n$1\r\nb\r\n:2\r\n*3\r\n$10\r\npsubscribe\r\n$5\r\n[ab]*\r\n:3\r\n")
	three.call("HELLO", "3")
	three.send(request("SUBSCRIBE", "a"))
	three.want(">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n")
	if n := s.broker.Local.Publish("a", "hello"); n != 3 {
		t.Errorf("%d receivers, want 3", n)
	}
	c.want("*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$5\r\nhello\r\n*4\r\n$8\r\npmessage\r\n$5\r\n[ab]*\r\n$1\r\na\r\n$5\r\nhello\r\n")
	three.want(">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$5\r\nhello\r\n")
	c.send(request("GET", "x") + request("PING") + request("PING", "y"))
	c.want("-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed " +
		"in this context\r\n*2\r\n$4\r\npong\r\n$0\r\n\r\n*2\r\n$4\r\npong\r\n$1\r\ny\r\n")
	three.send(request("GET", "x"))
	three.want("_\r\n")
	c.send(request("RESET") + request("PING"))
	c.want("+RESET\r\n+PONG\r\n")
	three.Close()
	eventually(t, "the subscriptions of the client end", func() bool {
		return s.broker.Local.Count(pubsub.Channels)+s.broker.Local.Count(pubsub.Patterns) == 0
	})
}

// A subscriber that does not read is disconnected when its output exceeds the limit, and does not delay others.
func TestSlowSubscriberIsDropped(t *testing.T) {
	for _, limit := range []string{"pubsub 0 0 0 pubsub 20mb 0 0", "pubsub 0 2mb 0"} {
		s := startServer(t, Config{})
		c, admin := s.dial(t), s.dial(t)
		if got := admin.call("CONFIG", "SET", "client-output-buffer-limit", limit); got != "+OK\r\n" {
			t.Fatal(got)
		}
		c.send(request("SUBSCRIBE", "a"))
		c.want(subscribed("subscribe", "a", 1))
		text := strings.Repeat("x", 1<<20)
		eventually(t, "the subscriber is dropped", func() bool { return s.broker.Local.Publish("a", text) == 0 })
	}
}

func TestBufferLimits(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	get := func() string {
		parts := strings.Split(c.call("CONFIG", "GET", "client-output-buffer-limit"), "\r\n")
		return parts[len(parts)-2]
	}
	if got := get(); got != "normal 268435456 0 0 slave 0 0 0 pubsub 33554432 8388608 60" {
		t.Errorf("the limits are %q", got)
	}
	for value, want := range map[string]string{
		"PubSub 1mb 2k 3":                     "",
		"pubsub 1mb 2k 3 replica 0 0 0":       "",
		"pubsub 1 2":                          "Wrong number of arguments in buffer limit",
		"":                                    "Wrong number of arguments in buffer limit",
		"other 1 2 3":                         "Invalid client class",
		"pubsub x 2 3":                        "Error in hard, soft or soft_seconds",
		"pubsub 1 2 -3":                       "Error in hard, soft or soft_seconds",
		"normal 1 0 0":                        "The limit of normal clients is 256 MB",
		"normal 256mb 0 0 pubsub 32mb 8mb 60": "",
	} {
		got := c.call("CONFIG", "SET", "client-output-buffer-limit", value)
		if want == "" && got != "+OK\r\n" || !strings.Contains(got, want) {
			t.Errorf("%q: %q, want %q", value, got, want)
		}
	}
	c.call("CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 2k 3")
	if got := get(); got != "normal 268435456 0 0 slave 0 0 0 pubsub 1048576 2000 3" {
		t.Errorf("the limits are %q", got)
	}
}

// published returns the messages that this node has sent to the subscribers at others.
func (s *testServer) published() (sent [][]byte) {
	s.engine.set(func(*nodeinfo.Status) { sent = slices.Clone(s.engine.sent) })
	return slices.DeleteFunc(sent, func(m []byte) bool {
		return m[0] == nodeinfo.MessageAboutSubscriptions || m[0] == nodeinfo.MessageAboutClaims
	})
}

// PUBLISH sends a message to the subscribers of this node and to the other nodes. Messages from other nodes
// reach the subscribers of this node.
func TestPublish(t *testing.T) {
	s := startServer(t, Config{})
	c, sub := s.dial(t), s.dial(t)
	sub.send(request("SUBSCRIBE", "a") + request("SSUBSCRIBE", "a", "b") + request("PSUBSCRIBE", "*"))
	sub.want(subscribed("subscribe", "a", 1) + subscribed("ssubscribe", "a", 1) + subscribed("ssubscribe", "b", 2) +
		subscribed("psubscribe", "*", 2))
	pmessage := "*4\r\n$8\r\npmessage\r\n$1\r\n*\r\n$1\r\na\r\n$1\r\n1\r\n"
	if got := c.call("PUBLISH", "a", "1"); got != ":2\r\n" {
		t.Errorf("PUBLISH returns %q", got)
	}
	sub.want(message("message", "a", "1") + pmessage)
	if got := c.call("SPUBLISH", "b", "2"); got != ":1\r\n" {
		t.Errorf("SPUBLISH returns %q", got)
	}
	sub.want(message("smessage", "b", "2"))
	sent := s.published()
	if len(sent) != 2 {
		t.Fatalf("%d messages were broadcast", len(sent))
	}
	s.engine.broadcastHandler.Heard(2, append(sent, nil, []byte{9}, []byte{1, 200}, []byte{1, 5, 'a'}))
	sub.want(message("message", "a", "1") + pmessage + message("smessage", "b", "2"))
	for call, want := range map[string]string{
		"PUBSUB CHANNELS": "*1\r\n$1\r\na\r\n", "PUBSUB CHANNELS x*": "*0\r\n", "PUBSUB NUMPAT": ":1\r\n",
		"PUBSUB NUMSUB": "*0\r\n", "PUBSUB NUMSUB a b": "*4\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n:0\r\n",
		"PUBSUB SHARDCHANNELS b": "*1\r\n$1\r\nb\r\n", "PUBSUB SHARDNUMSUB a": "*2\r\n$1\r\na\r\n:1\r\n",
		"PUBSUB CHANNELS a b": "-ERR unknown subcommand or wrong number of arguments for 'CHANNELS'. Try PUBSUB HELP.\r\n",
	} {
		if got := c.call(strings.Fields(call)...); got != want {
			t.Errorf("%s: %q, want %q", call, got, want)
		}
	}
	if list := c.call("CLIENT", "LIST", "TYPE", "pubsub"); !strings.Contains(list, "flags=P ") ||
		!strings.Contains(list, "sub=1 psub=1 ssub=2 ") {
		t.Errorf("CLIENT LIST shows %q", list)
	}
	if info := c.call("INFO", "stats"); !strings.Contains(info,
		"pubsub_channels:1\r\npubsub_patterns:1\r\npubsubshard_channels:2\r\n") {
		t.Errorf("INFO shows %q", info)
	}
	sub.send(request("SUNSUBSCRIBE") + request("UNSUBSCRIBE", "a") + request("PUNSUBSCRIBE") + request("GET", "x"))
	sub.want(subscribed("sunsubscribe", "a", 1) + subscribed("sunsubscribe", "b", 0) +
		subscribed("unsubscribe", "a", 1) +
		subscribed("punsubscribe", "*", 0) + "$-1\r\n")
}

// Clients that may have missed a message are disconnected, except those that subscribe only to Sentinel events.
func TestCutOff(t *testing.T) {
	for name, lose := range map[string]func(s *testServer){
		"a gap":      func(s *testServer) { s.engine.broadcastHandler.Missed(2) },
		"a snapshot": func(s *testServer) { s.engine.observer.Skipped() },
	} {
		s := startServer(t, Config{})
		sentinel := s.dial(t)
		user := s.dial(t)
		shard := s.dial(t)
		other := s.dial(t)
		sentinel.send(request("SUBSCRIBE", "+switch-master") + request("PSUBSCRIBE", "[-+]sdown"))
		sentinel.want(subscribed("subscribe", "+switch-master", 1) + subscribed("psubscribe", "[-+]sdown", 2))
		user.send(request("SUBSCRIBE", "+switch-master", "a") + request("UNSUBSCRIBE", "+switch-master"))
		user.want(subscribed("subscribe", "+switch-master", 1) + subscribed("subscribe", "a", 2) +
			subscribed("unsubscribe", "+switch-master", 1))
		shard.send(request("SSUBSCRIBE", "+sdown"))
		shard.want(subscribed("ssubscribe", "+sdown", 1))
		other.send(request("SUBSCRIBE", "a") + request("UNSUBSCRIBE"))
		other.want(subscribed("subscribe", "a", 1) + subscribed("unsubscribe", "a", 0))
		lose(s)
		user.wantClosed()
		shard.wantClosed()
		sentinel.send(request("PING"))
		sentinel.want("*2\r\n$4\r\npong\r\n$0\r\n\r\n")
		if got := other.call("PING"); got != "+PONG\r\n" {
			t.Errorf("%s: a client without subscriptions gets %q", name, got)
		}
	}
}

// Without a leader, this node may be cut off from the others. Clients can then subscribe only to Sentinel
// events, and can't publish. A client whose subscription fails is disconnected without a reply.
func TestPubSubWithoutLeader(t *testing.T) {
	s := startServer(t, Config{})
	s.engine.set(func(st *nodeinfo.Status) { st.Leader = 0 })
	for _, call := range []string{
		"SUBSCRIBE a", "PSUBSCRIBE *", "SSUBSCRIBE +sdown", "SUBSCRIBE +sdown a", "PUBLISH a b", "SPUBLISH a b",
	} {
		c := s.dial(t)
		if strings.Contains(call, "SUBSCRIBE") {
			c.send(request(strings.Fields(call)...))
			c.wantClosed()
			continue
		}
		if got := c.call(strings.Fields(call)...); !strings.HasPrefix(got, "-CLUSTERDOWN ") {
			t.Errorf("%s: %q", call, got)
		}
		if got := c.call("PING"); got != "+PONG\r\n" {
			t.Errorf("after %s: %q", call, got)
		}
	}
	c := s.dial(t)
	c.send(request("SUBSCRIBE", "+sdown") + request("UNSUBSCRIBE", "a"))
	c.want(subscribed("subscribe", "+sdown", 1) + subscribed("unsubscribe", "a", 1))
	if len(s.published()) > 0 {
		t.Error("a message was broadcast")
	}
}

// SUBSCRIBE and PUBLISH wait for a leader, like other commands.
func TestPubSubWaitsForLeader(t *testing.T) {
	s := startServer(t, Config{})
	c, other := s.dial(t), s.dial(t)
	leader := s.engine.View().Leader
	s.engine.asked = func() { s.engine.set(func(st *nodeinfo.Status) { st.Leader = leader }) }
	s.engine.set(func(st *nodeinfo.Status) { st.Leader = 0 })
	c.send(request("SUBSCRIBE", "a"))
	c.want(subscribed("subscribe", "a", 1))
	s.engine.set(func(st *nodeinfo.Status) { st.Leader = 0 })
	if got := other.call("PUBLISH", "a", "b"); got != ":1\r\n" {
		t.Errorf("PUBLISH: %q", got)
	}
	if s.engine.View().Leader != leader {
		t.Error("PUBLISH did not wait for a leader")
	}
}

// Messages that applied entries publish reach subscribers. Without subscribers they are not collected.
func TestEffectsReachSubscribers(t *testing.T) {
	s := startServer(t, Config{})
	o := s.engine.observer
	if o.Wants().Messages {
		t.Error("messages are collected without a subscriber")
	}
	c := s.dial(t)
	c.send(request("SUBSCRIBE", "__keyevent@0__:set"))
	c.want(subscribed("subscribe", "__keyevent@0__:set", 1))
	if !o.Wants().Messages {
		t.Error("no messages are collected for a subscriber")
	}
	o.Applied(&fsm.Effects{Messages: []fsm.Message{{Channel: []byte("__keyevent@0__:set"), Text: []byte("k")}}})
	c.want(message("message", "__keyevent@0__:set", "k"))
	c.send(request("UNSUBSCRIBE") + request("SSUBSCRIBE", "ch"))
	c.want(subscribed("unsubscribe", "__keyevent@0__:set", 0) + subscribed("ssubscribe", "ch", 1))
	if !o.Wants().Messages {
		t.Error("no messages are collected for a subscriber of a shard channel")
	}
	o.Applied(&fsm.Effects{Messages: []fsm.Message{{Channel: []byte("ch"), Text: []byte("x")},
		{Channel: []byte("ch"), Text: []byte("y"), Shard: true}}})
	c.want(message("smessage", "ch", "y"))
}

// If a subscriber's own call publishes a message, the message follows the reply.
func TestOwnMessagesComeAfterReplies(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	c.send(request("HELLO", "3"))
	c.reply()
	c.send(request("SUBSCRIBE", "ch"))
	c.want(">3\r\n$9\r\nsubscribe\r\n$2\r\nch\r\n:1\r\n")
	message := func(text string) string { return ">3\r\n$7\r\nmessage\r\n$2\r\nch\r\n$1\r\n" + text + "\r\n" }
	c.send(request("PUBLISH", "ch", "a"))
	c.want(":1\r\n" + message("a"))
	c.send(request("PING") + request("PUBLISH", "ch", "a") + request("PING"))
	c.want("+PONG\r\n:1\r\n+PONG\r\n" + message("a"))
	c.send(request("MULTI") + request("PUBLISH", "ch", "a") + request("PUBLISH", "ch", "b") + request("PING") +
		request("EXEC"))
	c.want("+OK\r\n" + strings.Repeat(queuedLine, 3) + "*3\r\n:1\r\n:1\r\n+PONG\r\n" + message("a") + message("b"))
	other := s.dial(t)
	other.call("PUBLISH", "ch", "c") // messages are no longer held back
	c.want(message("c"))
	c.send(request("PUBLISH", "ch", "d") + request("QUIT"))
	c.want(":1\r\n+OK\r\n")
}

// A subscription is confirmed when the node has applied what was acknowledged before: the client must not hear of that.
func TestSubscribeAwaitsTheLog(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	s.engine.hold, s.engine.entered = make(chan struct{}), make(chan struct{}, 1)
	c.send(request("SUBSCRIBE", "__keyevent@0__:set"))
	<-s.engine.entered
	if got := s.broker.Local.Count(pubsub.Channels); got != 0 {
		t.Errorf("%d subscriptions while the node lacks a part of the log", got)
	}
	close(s.engine.hold)
	c.want(subscribed("subscribe", "__keyevent@0__:set", 1))
}

// What was published before a subscription ended comes before the confirmation. A client with RESP2 would take a later
// message for the reply to its next call.
func TestMessagesComeBeforeTheEndOfSubscriptions(t *testing.T) {
	c := startServer(t, Config{}).dial(t)
	c.call("HELLO", "3")
	for _, end := range []struct{ call, reply string }{
		{request("UNSUBSCRIBE", "c"), ">3\r\n$11\r\nunsubscribe\r\n$1\r\nc\r\n:0\r\n"},
		{request("RESET"), "+RESET\r\n"},
	} {
		c.call("SUBSCRIBE", "c")
		c.send(request("PUBLISH", "c", "m") + end.call)
		c.want(":1\r\n>3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n" + end.reply)
	}
}

// The calls of a pipeline share their round trips to other nodes: one read to catch up, and one wait for the
// acknowledgement.
func TestPipelinedSubscriptionsShareRoundTrips(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	c.call("PING")
	const n = 30
	var calls, confirmations string
	for i := range n {
		name := fmt.Sprint("c", i)
		calls += request("SUBSCRIBE", name) + request("PSUBSCRIBE", name) + request("SSUBSCRIBE", name) +
			request("PUNSUBSCRIBE", name)
		confirmations += subscribed("subscribe", name, i+1) + subscribed("psubscribe", name, i+2) +
			subscribed("ssubscribe", name, i+1) + subscribed("punsubscribe", name, i+1)
	}
	s.engine.staleness.Store(-1) // the users may be outdated, so they have to be read as well
	s.engine.set(func(*nodeinfo.Status) { s.engine.record = true })
	c.send(calls)
	c.want(confirmations[:1])
	other := pubsub.NewRemote(pubsub.New(), func([]byte) {})
	s.engine.set(func(*nodeinfo.Status) {
		for _, m := range s.engine.sent {
			if m[0] == nodeinfo.MessageAboutSubscriptions {
				other.Heard(1, m[1:])
			}
		}
	})
	if got := other.Subscribers(pubsub.ShardChannels, fmt.Sprint("c", n-1)); got != 1 {
		t.Errorf("at the first confirmation, other nodes count %d subscribers of the last channel", got)
	}
	c.want(confirmations[1:])

	publisher := s.dial(t)
	publisher.send(strings.Repeat(request("PUBLISH", "nobody", "x"), n))
	publisher.want(strings.Repeat(":0\r\n", n))
	s.engine.set(func(*nodeinfo.Status) {
		if reads := len(s.engine.requests); reads > 6 {
			t.Errorf("two pipelines took %d reads", reads)
		}
	})
}

// The messages of a channel arrive only between its confirmations, although these wait for the end of the pipeline.
func TestMessagesStayBetweenConfirmations(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	stop := make(chan struct{})
	defer close(stop)
	go func() {
		for !await.IsClosed(stop) {
			s.broker.Local.Publish("a", "x")
			runtime.Gosched()
		}
	}()
	const n = 2000 // more confirmations than unconfirmedMax
	c.send(strings.Repeat(request("SUBSCRIBE", "a")+request("UNSUBSCRIBE", "a"), n) + request("PING"))
	for range n {
		c.want(subscribed("subscribe", "a", 1))
		got := c.reply()
		for got == message("message", "a", "x") {
			got = c.reply()
		}
		if got != subscribed("unsubscribe", "a", 0) {
			t.Fatalf("got %q", got)
		}
	}
	c.want("+PONG\r\n")
}
