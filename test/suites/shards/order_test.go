package shards_test

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
	"redoubt/test/tier"
)

const (
	announce    = "redis.call('publish', 'news', ARGV[1])"
	announceAny = "redis.call(ARGV[2], 'news', ARGV[1])"
)

// announcer publishes the numbers from 1 on over one connection, in every way and on both shards of a cacheCluster.
type announcer struct {
	peer
	digest string
	sent   int
}

func (c cacheCluster) newAnnouncer(t *testing.T, at *nodetest.Process) *announcer {
	c.home.MustDo("SHARD", "SPLIT-KEYS", "ON")
	at.MustDo("FUNCTION", "LOAD", "REPLACE",
		"#!lua name=order\nredis.register_function('announce', function(KEYS, ARGV) "+announce+" end)")
	return &announcer{peer: connectTo(t, at.Addr), digest: fmt.Sprint(at.MustDo("SCRIPT", "LOAD", announce))}
}

// number returns the text of the next message.
func (a *announcer) number() string {
	a.sent++
	return strconv.Itoa(a.sent)
}

// calls returns one round of calls. Nearly each message is on another shard than the one before it.
func (a *announcer) calls() (calls [][]string) {
	next := a.number
	return [][]string{
		{"EVAL", announce, "1", "c:key", next()},
		{"PUBLISH", "news", next()},
		{"EVALSHA", a.digest, "1", "c:key", next()},
		{"EVAL", announce, "1", "home", next()},
		{"FCALL", "announce", "1", "c:key", next()},
		{"SET", "home", "v"},
		{"PUBLISH", "news", next()},
		{"MULTI"}, {"SET", "c:key", "v"}, {"PUBLISH", "news", next()}, {"EXEC"},
		{"MULTI"}, {"SET", "home", "v"}, {"PUBLISH", "news", next()}, {"EXEC"},
		{"SPUBLISH", "c:news", next()},
		{"MULTI"}, {"GET", "c:key"}, {"PUBLISH", "news", next()}, {"EXEC"},
		{"EVAL", announceAny, "1", "c:key", next(), "PUBLISH"},
		{"FCALL", "announce", "1", "home", next()},
		{"MULTI"}, {"SET", "c:other", "v"}, {"EVAL", announce, "1", "c:key", next()}, {"EXEC"}, // is split
		{"EVAL", announce, "0", next()},
	}
}

func (a *announcer) sendAll(calls [][]string) {
	a.t.Helper()
	var input []byte
	for _, call := range calls {
		input = append(input, nodetest.Command(call...)...)
	}
	if _, err := a.Write(input); err != nil {
		a.t.Fatal(err)
	}
}

// run sends calls in pipelines of a given length.
func (a *announcer) run(calls [][]string, pipelined int) {
	a.t.Helper()
	for pipeline := range slices.Chunk(calls, pipelined) {
		a.sendAll(pipeline)
		for _, call := range pipeline {
			if _, err := a.Receive(); err != nil {
				a.t.Fatalf("%q: %v", call, err)
			}
		}
	}
}

// runWatched publishes the next message in a transaction that watches a spread key, and then one at home.
func (a *announcer) runWatched() {
	a.t.Helper()
	queue := [][]string{{"WATCH", "c:key"}, {"MULTI"}, {"SET", "c:key", "v"}, {"PUBLISH", "news", a.number()}}
	for done := false; !done; { // a slot that moves aborts the transaction
		a.run(queue, 1)
		replies, err := a.Do("EXEC")
		if err != nil {
			a.t.Fatal(err)
		}
		done = replies != nil
	}
	a.run([][]string{{"PUBLISH", "news", a.number()}}, 1)
}

func listenAt(t *testing.T, at *nodetest.Process) peer {
	p := connectTo(t, at.Addr)
	p.expect("SUBSCRIBE news", "[subscribe news 1]")
	p.expect("SSUBSCRIBE c:news", "[ssubscribe c:news 1]")
	return p
}

// hearsAll fails the test unless the messages count up without a gap. It returns false if the connection ends first.
func hearsAll(p peer, last int) bool {
	p.t.Helper()
	for n := 1; n <= last; n++ {
		got := p.next()
		if got == "closed" {
			return false
		}
		wantMessage(p, got, n)
	}
	return true
}

func wantMessage(p peer, got string, n int) {
	p.t.Helper()
	if got != fmt.Sprintf("[message news %d]", n) && got != fmt.Sprintf("[smessage c:news %d]", n) {
		p.t.Fatalf("got %s, want message %d", got, n)
	}
}

// TestOrderAcrossShards delays the other shard's messages on their way to one node.
func TestOrderAcrossShards(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := withCache(3)(t)
		followers := c.cache.Cluster().Followers()
		far := followers[0]
		c.home.LinkTo(far).Delay(50 * time.Millisecond)
		for _, at := range []*nodetest.Process{c.home, followers[1]} {
			subscribers := []peer{listenAt(t, far), listenAt(t, c.home)}
			a := c.newAnnouncer(t, at)
			a.run(a.calls(), 1)
			a.run(a.calls(), 100)
			a.runWatched()
			for _, s := range subscribers {
				if !hearsAll(s, a.sent) {
					t.Error("a subscriber was disconnected")
				}
				s.Close()
			}
		}
	})
}

// TestOrderWhileSlotMoves: the publisher's node may only learn of a move from a redirect.
func TestOrderWhileSlotMoves(t *testing.T) {
	for name, publish := range map[string]func(*announcer){
		"pipelines": func(a *announcer) { a.run(a.calls(), 2) },
		"WATCH":     (*announcer).runWatched,
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Simulate(t, func(t *testing.T) { testOrderWhileSlotMoves(t, publish) })
		})
	}
}

func testOrderWhileSlotMoves(t *testing.T, publish func(*announcer)) {
	c := withCache(1)(t)
	third := c.Add(1).Nodes[0]
	slot := strconv.Itoa(int(fsm.Slot([]byte("c:key"))))
	subscriber := listenAt(t, c.home)
	a := c.newAnnouncer(t, third)
	c.cache.Nodes[0].LinkTo(c.home).Delay(20 * time.Millisecond)
	moved := make(chan error, 1)
	go func() {
		var failures []error
		for _, to := range slices.Repeat([]string{"1", "2"}, 10) {
			_, err := c.home.Do("SHARD", "MOVE", slot, slot, to)
			failures = append(failures, err)
		}
		moved <- errors.Join(failures...)
	}()
	for len(moved) == 0 {
		publish(a)
	}
	if err := <-moved; err != nil {
		t.Fatal(err)
	}
	if !hearsAll(subscriber, a.sent) {
		t.Error("the subscriber was disconnected")
	}
}

// TestOrderWhenBatchedSlotMoves moves a slot from start to end while a pipeline waits that was batched before.
func TestOrderWhenBatchedSlotMoves(t *testing.T) {
	script := func(key, text string) [][]string { return [][]string{{"EVAL", announce, "1", key, text}} }
	function := func(key, text string) [][]string { return [][]string{{"FCALL", "announce", "1", key, text}} }
	transaction := func(key, text string) [][]string {
		return [][]string{{"MULTI"}, {"SET", key, "v"}, {"PUBLISH", "news", text}, {"EXEC"}}
	}
	for name, test := range map[string]batchedMove{
		"scripts at a fence":           {publish: script, between: "PING", atFence: true},
		"transactions at a fence":      {publish: transaction, between: "PING", atFence: true},
		"proposed scripts":             {publish: script, between: "GET c:stays"},
		"proposed transactions":        {publish: transaction, between: "PING"},
		"functions beside another leg": {publish: function, between: "GET c:far"},
	} {
		t.Run(name, func(t *testing.T) { scenario.Simulate(t, test.run) })
	}
}

// batchedMove is a pipeline of two messages, the first on the slot that moves.
type batchedMove struct {
	publish func(key, text string) [][]string
	between string
	atFence bool // the pipeline waits before it is proposed, and otherwise on its way to the leader
}

func (m batchedMove) run(t *testing.T) {
	c := withCache(3)(t)
	follower, third := c.cache.Cluster().Followers()[0], c.Add(1).Nodes[0]
	move := func(key, to string) {
		slot := strconv.Itoa(int(fsm.Slot([]byte(key))))
		c.home.MustDo("SHARD", "MOVE", slot, slot, to)
	}
	move("c:far", "3")
	subscriber := listenAt(t, c.home)
	a := c.newAnnouncer(t, follower)
	first, slow := "c:stays", follower.LinkTo(c.cache.Leader())
	if m.atFence {
		first, slow = "c:far", follower.LinkTo(third)
	}
	a.run(m.publish(first, "1"), 1)
	time.Sleep(time.Minute) // a new shard delays its messages

	slow.Delay(time.Second)
	calls := slices.Concat(m.publish("c:moves", "2"), [][]string{strings.Fields(m.between)}, m.publish("c:stays", "3"))
	calls = append(calls, []string{"INCR", "c:count"})
	a.sendAll(calls)
	time.Sleep(10 * time.Millisecond)
	move("c:moves", "1")
	for _, call := range calls {
		if _, err := a.Receive(); err != nil {
			t.Fatalf("%q: %v", call, err)
		}
	}
	if !hearsAll(subscriber, 3) {
		t.Error("the subscriber was disconnected")
	}
	slow.Heal()
	for _, p := range c.cache.Nodes { // the nodes that did not propose the entry have stopped at the same call
		local := connectTo(t, p.Addr)
		local.expect("GET c:count", "1")
	}
}

// TestOrderWithoutRule covers the calls that run at the home shard although they have no keys.
func TestOrderWithoutRule(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := shardtest.StartShards(t, "", 2, 3)
		c.AwaitBalanced()
		followers := c.Home().Cluster().Followers()
		subscriber := listenAt(t, followers[0])
		for _, p := range c.Shard(2).Nodes {
			p.LinkTo(followers[0]).Delay(50 * time.Millisecond)
		}
		a := announcer{peer: connectTo(t, followers[1].Addr)}
		key := c.KeyOf(c.Shard(2), "key")
		a.run([][]string{
			{"SESSION", "OPEN", "session"},
			{"EVAL", announce, "1", key, "1"}, {"ONCE", "session", "1", "0", "EVAL", announce, "0", "2"},
			{"EVAL", announce, "1", key, "3"}, {"EVAL", announce, "0", "4"},
			{"EVAL", announce, "1", key, "5"}, {"PUBLISH", "news", "6"},
		}, 1)
		if !hearsAll(subscriber, 6) {
			t.Error("the subscriber was disconnected")
		}
	})
}

// TestOrderOfClosedClient: the writes of a client that has left are executed, so they need their fences too.
func TestOrderOfClosedClient(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := withCache(3)(t)
		followers := c.cache.Cluster().Followers()
		subscriber := listenAt(t, followers[0])
		c.home.LinkTo(followers[0]).Delay(50 * time.Millisecond)
		a := c.newAnnouncer(t, followers[1])
		a.sendAll(a.calls())
		a.Close()
		if !hearsAll(subscriber, a.sent) {
			t.Error("the subscriber was disconnected")
		}
	})
}

// TestFenceOfClosedClientIsRetried loses the connection that would carry the fence.
func TestFenceOfClosedClientIsRetried(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := withCache(1)(t)
		cache, third := c.cache.Nodes[0], c.Add(1).Nodes[0]
		time.Sleep(time.Minute) // a new shard delays its messages
		subscriber := listenAt(t, third)
		cache.LinkTo(third).Delay(time.Second)
		a := announcer{peer: connectTo(t, c.home.Addr)}
		a.run([][]string{{"EVAL", announce, "1", "c:key", "1"}}, 1)

		link := c.home.LinkTo(cache)
		link.Cut()
		a.sendAll([][]string{{"EVAL", announce, "1", "home", "2"}})
		a.Close()
		time.Sleep(100 * time.Millisecond)
		link.Reset()
		link.Heal()
		if !hearsAll(subscriber, 2) {
			t.Error("the subscriber was disconnected")
		}
	})
}

// TestOrderOfKilledClient kills a publisher at each moment of a pipeline. Its messages must end, without a gap.
func TestOrderOfKilledClient(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		const delay = 10 * time.Millisecond
		c := withCache(3)(t)
		far := c.cache.Cluster().Followers()[0]
		c.home.LinkTo(far).Delay(5 * delay)
		for _, p := range c.cache.Nodes {
			p.LinkTo(c.home).Delay(delay)
		}
		time.Sleep(time.Minute) // a new shard delays its messages
		subscribers := []peer{listenAt(t, far), listenAt(t, c.home)}
		for _, at := range []*nodetest.Process{c.home, c.cache.Cluster().Followers()[1]} {
			for moment := range 100 {
				a := c.newAnnouncer(t, at)
				id := a.ask("CLIENT ID")
				handled := [][]string{
					{"SPUBLISH", "c:news", a.number()}, {"PUBLISH", "news", a.number()},
					{"MULTI"}, {"SPUBLISH", "c:news", a.number()}, {"PUBLISH", "news", a.number()}, {"EXEC"},
				}
				a.sendAll(append(handled, a.calls()...))
				time.Sleep(time.Duration(moment) * delay)
				at.MustDo("CLIENT", "KILL", "ID", id)
				time.Sleep(time.Second)
				c.home.MustDo("PUBLISH", "news", "end")
				for _, s := range subscribers {
					for n, got := 1, s.next(); got != "[message news end]"; n, got = n+1, s.next() {
						wantMessage(s, got, n)
					}
				}
			}
		}
	})
}

// TestSubscribedPublisherAwaitsNoTimeout has a reply wait for a message that is held behind a gap.
func TestSubscribedPublisherAwaitsNoTimeout(t *testing.T) {
	for _, last := range []string{"PUBLISH news 3", "UNSUBSCRIBE news"} {
		scenario.Simulate(t, func(t *testing.T) {
			c := withCache(1)(t)
			third, cache := c.Add(1).Nodes[0], c.cache.Nodes[0]
			both := connectTo(t, third.Addr)
			both.ask("HELLO 3")
			both.expect("SUBSCRIBE news", "[subscribe news 1]")
			cache.LinkTo(third).Cut()
			a := announcer{peer: connectTo(t, c.home.Addr)}
			a.run([][]string{{"EVAL", announce, "1", "c:key", "1"}, {"PUBLISH", "news", "2"}}, 1)
			cache.Kill()
			cache.LinkTo(third).Reset()
			cache.LinkTo(third).Heal()
			begun := time.Now()
			both.send(last)
			time.Sleep(time.Second)
			cache.Start()
			if got := both.next(); got != "closed" {
				t.Errorf("%s: got %s, although the first message is lost", last, got)
			}
			if took := time.Since(begun); took > 5*time.Second { // on the fake clock
				t.Errorf("%s: the client has waited %v", last, took)
			}
		})
	}
}

// TestHeldMessagesFitLikeQueuedOnes: a subscriber that may be this far behind on its socket also may be at a fence.
func TestHeldMessagesFitLikeQueuedOnes(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		const count = 100
		c := withCache(1)(t)
		third := c.Add(1, "--maxmemory-clients", "8mb").Nodes[0]
		time.Sleep(time.Minute) // a new shard delays its messages
		subscriber := listenAt(t, third)
		c.cache.Nodes[0].LinkTo(third).Delay(time.Second)
		a := announcer{peer: connectTo(t, c.home.Addr)}
		a.run([][]string{{"EVAL", announce, "1", "c:key", "1"}}, 1)
		text := strings.Repeat("x", 64<<10)
		a.run(slices.Repeat([][]string{{"PUBLISH", "news", text}}, count), 1)

		wantMessage(subscriber, subscriber.next(), 1)
		for n := range count {
			if got := subscriber.next(); got != "[message news "+text+"]" {
				t.Fatalf("got %.40s after %d long messages", got, n)
			}
		}
	})
}

// TestHeldMessagesHaveTheOutputLimit: they must not pile up until the fence is passed.
func TestHeldMessagesHaveTheOutputLimit(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := withCache(1)(t)
		third := c.Add(1).Nodes[0]
		third.MustDo("CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0")
		time.Sleep(time.Minute) // a new shard delays its messages
		listenAt(t, third)
		c.cache.Nodes[0].LinkTo(third).Delay(time.Second)
		a := announcer{peer: connectTo(t, c.home.Addr)}
		a.run([][]string{{"EVAL", announce, "1", "c:key", "1"}}, 1)
		overHalf := slices.Repeat([][]string{{"PUBLISH", "news", strings.Repeat("x", 64<<10)}}, 10)
		a.run(overHalf, 1)
		if list := fmt.Sprint(third.MustDo("CLIENT", "LIST", "TYPE", "pubsub")); !strings.Contains(list, " omem=655") {
			t.Errorf("CLIENT LIST does not show the held messages: %s", list)
		}
		a.run(overHalf, 1)
		if stats := fmt.Sprint(third.MustDo("INFO", "stats")); !strings.Contains(stats, "evicted_clients:1\r") {
			t.Errorf("the subscriber is still connected:\n%s", stats)
		}
	})
}

// TestOrderAcrossHandback: the node that takes a relayed client back does not know where it has published.
func TestOrderAcrossHandback(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := shardtest.NewShards(t, "")
		home := c.Prepare(3)
		behind := home.Nodes[2]
		filter := home.Cluster().FilterLog(behind)
		home.Start()
		home.Cluster().AwaitCaughtUp()
		behind.Stop()
		filter.Withhold()
		home.MustDo("SHARD", "SPREAD", "0", "c:")
		home.MustDo("SHARD", "BALANCE", "OFF")
		cache := c.Add(3)
		home.MustDo("SHARD", "MOVE", "0", "16383", "2")
		behind.Start()
		awaitRelaying := func(want bool) {
			nodetest.Eventually(t, fmt.Sprint("relaying is ", want), func() bool {
				info, err := behind.Do("INFO", "clients")
				return err == nil && want != strings.Contains(fmt.Sprint(info), "relayed_clients:0")
			})
		}
		awaitRelaying(true)
		a := announcer{peer: connectTo(t, behind.Addr)}
		far := home.Nodes[0]
		if far == home.Leader() { // which serves the relayed client
			far = home.Nodes[1]
		}
		subscriber := listenAt(t, far)
		a.run([][]string{{"PUBLISH", "news", "1"}}, 1)
		for _, p := range cache.Nodes {
			p.LinkTo(far).Delay(time.Second)
		}
		a.run([][]string{{"EVAL", announce, "1", "c:key", "2"}}, 1)
		filter.Release()
		awaitRelaying(false)
		a.run([][]string{{"PUBLISH", "news", "3"}}, 1)
		if !hearsAll(subscriber, 3) {
			t.Error("the subscriber was disconnected")
		}
	})
}

// TestOrderAcrossShardsAfterFreeze: a node that resumes finds all streams full, and reads them in any order.
func TestOrderAcrossShardsAfterFreeze(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := withCache(3)(t)
	frozen := c.cache.Cluster().Followers()[0]
	steady, sleeper := listenAt(t, c.home), listenAt(t, frozen)
	a := c.newAnnouncer(t, c.home)
	for range 10 {
		a.run(a.calls(), 1)
	}
	frozen.Suspend()
	for range 10 {
		a.run(a.calls(), 100)
	}
	frozen.Thaw()
	hearsAll(sleeper, a.sent)
	if !hearsAll(steady, a.sent) {
		t.Error("the subscriber of a healthy node was disconnected")
	}
}

// Scripts that publish nothing must not pay for the order of messages.
func TestQuietScriptsNeedNoFence(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		const count, delay = "return redis.call('INCR', KEYS[1])", 20 * time.Millisecond
		c := withCache(1)(t)
		c.home.MustDo("FUNCTION", "LOAD",
			"#!lua name=quiet\nredis.register_function('count', function(KEYS) "+count+" end)")
		c.cache.MustDo("EVAL", count+" -- there", "1", "c:key") // the home shard has never seen this script
		digest := fmt.Sprintf("%x", sha1.Sum([]byte(count+" -- there")))
		c.home.LinkTo(c.cache.Nodes[0]).Delay(delay)
		a := announcer{peer: connectTo(t, c.home.Addr)}
		for _, script := range [][]string{{"EVAL", count}, {"EVALSHA", digest}, {"FCALL", "count"}} {
			calls := [][]string{{"PUBLISH", "news", "at home"}, append(script, "1", "c:key")}
			a.run(calls, 1)
			begun := time.Now()
			a.run(calls, 1)
			if took := time.Since(begun); took >= 2*delay { // on the fake clock
				t.Errorf("%s took %v, which is more than one round trip", script[0], took)
			}
		}
	})
}
