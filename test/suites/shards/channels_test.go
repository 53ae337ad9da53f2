package shards_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

// cacheCluster has a home of one node, and a second shard with all keys that begin with "c:".
type cacheCluster struct {
	*shardtest.Shards
	home  *nodetest.Process
	cache *shardtest.Shard
}

func withCache(nodes int, flags ...string) func(*testing.T) cacheCluster {
	return func(t *testing.T) cacheCluster {
		c := cacheCluster{Shards: shardtest.NewShards(t, "")}
		c.home = c.Found(1).Nodes[0]
		c.home.MustDo("SHARD", "SPREAD", "0", "c:")
		c.home.MustDo("SHARD", "BALANCE", "OFF")
		c.cache = c.Add(nodes, flags...)
		nodetest.Eventually(t, "the map has the flag", func() bool { return c.Map().Shard(2).HomeChannels })
		c.home.MustDo("SHARD", "MOVE", "0", "16383", "2")
		return c
	}
}

func (c cacheCluster) subscribe(t *testing.T, verb, name string) peer {
	t.Helper()
	p := connectTo(t, c.home.Addr)
	p.expect(verb+" "+name, fmt.Sprintf("[%s %s 1]", verb, name))
	return p
}

func (c cacheCluster) publishInCache(channel, text string) {
	c.cache.MustDo("EVAL", "redis.call('PUBLISH', ARGV[1], ARGV[2])", "1", "c:key", channel, text)
}

// awaitMirrors waits until the cache shard counts the subscribers of news, and they have ended their gaps.
func (c cacheCluster) awaitMirrors(t *testing.T, subscribers ...peer) {
	t.Helper()
	nodetest.Eventually(t, "the mirrors are back", func() bool {
		counts, _ := c.cache.Leader().Do("PUBSUB", "NUMSUB", "news")
		return fmt.Sprint(counts) == fmt.Sprintf("[news %d]", len(subscribers))
	})
	for _, p := range subscribers {
		p.expect("SUBSCRIBE news", "[subscribe news 1]")
	}
}

func TestSubscribersOutliveCache(t *testing.T) {
	runCase(t, "dead", withCache(1), func(c cacheCluster, t *testing.T) {
		c.testOutage(t, func() func() {
			c.cache.Kill()
			return c.cache.Start
		})
	})
	runCase(t, "silent", withCache(1), func(c cacheCluster, t *testing.T) { c.testOutage(t, c.cache.Nodes[0].Silence) })
	runCase(t, "without a majority", withCache(3), func(c cacheCluster, t *testing.T) {
		c.testOutage(t, func() func() {
			followers := c.cache.Cluster().Followers()
			followers[0].Kill()
			followers[1].Kill()
			return func() { followers[0].Start() }
		})
	})
	runCase(t, "removed while dead", withCache(1), func(c cacheCluster, t *testing.T) {
		subscriber := c.subscribe(t, "subscribe", "news")
		c.home.MustDo("SHARD", "MOVE", "0", "16383", "1")
		c.cache.Kill()
		c.home.MustDo("SHARD", "REMOVE", "2")
		subscriber.expect("SSUBSCRIBE c:news", "[ssubscribe c:news 1]")
	})
	runCase(t, "until events are enabled", withCache(1), func(c cacheCluster, t *testing.T) {
		subscriber := c.subscribe(t, "psubscribe", "*")
		c.cache.Kill()
		subscriber.expect("SUBSCRIBE news", "[subscribe news 2]")
		_, _ = c.home.Do("CONFIG", "SET", "notify-keyspace-events", "KA") // UNCERTAIN, since a shard is down
		subscriber.expect("", "closed")
	})
}

func (c cacheCluster) testOutage(t *testing.T, begin func() (end func())) {
	c.home.MustDo("CONFIG", "SET", "notify-keyspace-events", "KA")
	early := c.subscribe(t, "subscribe", "news")
	ofEvents := c.subscribe(t, "psubscribe", "__keyspace@0__:c:*")
	ofSlot := c.subscribe(t, "ssubscribe", "c:news")
	c.publishInCache("other", "before the gap")
	nodetest.Eventually(t, "the shard reports it", func() bool { return c.ViewOf(c.home).Report(2).LastMessage > 0 })

	end := begin()
	late := c.subscribe(t, "subscribe", "news")
	early.expect("PSUBSCRIBE n*", "[psubscribe n* 2]")
	early.expect("PUNSUBSCRIBE", "[punsubscribe n* 1]")
	ofEvents.expect("", "closed")
	ofSlot.expect("", "closed")
	connectTo(t, c.home.Addr).expect("SSUBSCRIBE c:news", "closed")
	publisher := connectTo(t, c.home.Addr)
	publisher.expect("PUBLISH news during", "2")
	publisher.expect("PUBSUB CHANNELS", "[news]")
	early.expect("", "[message news during]")
	late.expect("", "[message news during]")

	end()
	c.awaitMirrors(t, early, late)
	c.publishInCache("news", "after")
	early.expect("", "[message news after]")
	late.expect("", "[message news after]")
}

// TestMessageInGap: a script publishes at a shard that is cut off. The shard remembers that across a restart.
func TestMessageInGap(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := withCache(1)(t)
		node := c.cache.Nodes[0]
		early := c.subscribe(t, "subscribe", "news")
		node.LinkTo(c.home).Cut()
		c.home.LinkTo(node).Cut()
		begun := time.Now()
		late := c.subscribe(t, "subscribe", "news")
		if took := time.Since(begun); took > time.Second {
			t.Errorf("SUBSCRIBE took %v", took)
		}
		time.Sleep(10 * time.Second)
		wantRefusal(t, node, "CLUSTERDOWN", "PUBLISH", "news", "refused")
		c.publishInCache("news", "missed")
		early.expect("PING", "[pong ]")
		node.Stop()
		scenario.Network().Heal()
		node.Start()
		early.expect("", "closed")
		late.expect("", "closed")
	})
}

// TestOldShardIsNeeded: below cluster version 5, a shard may have nodes that publish there.
func TestOldShardIsNeeded(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		const held = "--max-cluster-version=4"
		upgrade := func(p *nodetest.Process) {
			p.Args = slices.DeleteFunc(p.Args, func(arg string) bool { return arg == held })
			p.Start()
		}
		c := cacheCluster{Shards: shardtest.NewShards(t, "")}
		c.home = c.Found(1, held, "--spread=1").Nodes[0]
		c.cache = c.Add(1, held)
		c.home.Stop()
		upgrade(c.home)
		subscriber := c.subscribe(t, "subscribe", "news")
		c.cache.Kill()
		subscriber.expect("", "closed")

		upgrade(c.cache.Nodes[0])
		nodetest.Eventually(t, "the map has the flag", func() bool { return c.Map().Shard(2).HomeChannels })
		c.cache.Kill()
		c.subscribe(t, "subscribe", "news")
	})
}

func TestPublishGoesHome(t *testing.T) {
	runCase(t, "plain", withCache(1), cacheCluster.testPublish)
	runCase(t, "Cluster", withCache(1, "--cluster-face"), cacheCluster.testPublish)
}

func (c cacheCluster) testPublish(t *testing.T) {
	subscriber, publisher := connectTo(t, c.cache.Nodes[0].Addr), connectTo(t, c.cache.Nodes[0].Addr)
	subscriber.expect("SUBSCRIBE n", "[subscribe n 1]")
	_, err := publisher.Write([]byte("PING\r\nPUBLISH n 0\r\nPUBLISH n 1\r\n" +
		"MULTI\r\nPUBLISH n 2\r\nPUBLISH n 3\r\nEXEC\r\nMULTI\r\nEXISTS c:key\r\nPUBLISH n 4\r\nEXEC\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	publisher.expect("", "PONG", "1", "1", "OK", "QUEUED", "QUEUED", "[1 1]", "OK", "QUEUED", "QUEUED", "[0 1]")
	for i := range 5 {
		subscriber.expect("", fmt.Sprintf("[message n %d]", i))
	}
	nodetest.Eventually(t, "the home has published all", func() bool {
		return strings.Contains(fmt.Sprint(c.home.MustDo("INFO", "commandstats")), "cmdstat_publish:calls=5,")
	})
	if reply, err := publisher.Transaction([]string{"SET", "c:key", "v"}, []string{"PUBLISH", "n", "5"}); err != nil {
		t.Fatal(reply, err)
	}
	subscriber.expect("", "[message n 5]")
}
