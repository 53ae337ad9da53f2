package shards_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

// TestFailureSparesOtherShards: the nodes of a shard fail in turn, and concern no subscriber of another shard.
func TestFailureSparesOtherShards(t *testing.T) { scenario.Run(t, testFailureSparesOtherShards) }

func testFailureSparesOtherShards(t *testing.T) {
	c := faceCluster{Shards: start(t, 1, 1)}
	c.Home().MustDo("SHARD", "BALANCE", "OFF")
	second := c.Add(3)
	c.place("a", 2)
	home, first := c.Home().Nodes[0], second.Leader()
	nodetest.Eventually(t, "the home knows that all nodes run", func() bool {
		r := c.ViewOf(home).Report(2)
		return r.Leader == uint64(first.ID) && r.Members[0].Up && r.Members[1].Up && r.Members[2].Up
	})
	subscriber, cache := connectTo(t, home.Addr), connectTo(t, home.Addr)
	subscriber.expect("SUBSCRIBE news", "[subscribe news 1]")
	subscriber.expect("PSUBSCRIBE n*", "[psubscribe n* 2]")
	reader := connectTo(t, home.Addr)
	reader.expect("CLIENT TRACKING ON REDIRECT "+cache.ask("CLIENT ID"), "OK")
	cache.expect("SUBSCRIBE __redis__:invalidate", "[subscribe __redis__:invalidate 1]")
	reader.expect("GET a", "<nil>")
	sent := 0
	publish := func(p *nodetest.Process) {
		t.Helper()
		for _, call := range [][]string{
			{"PUBLISH", "news"}, {"EVAL", "return redis.call('PUBLISH', 'news', ARGV[1])", "1", "a"},
		} {
			sent++
			if count := p.MustDo(append(call, strconv.Itoa(sent))...); fmt.Sprint(count) != "2" {
				t.Errorf("%s counts %v receivers", call[0], count)
			}
			subscriber.expect("", fmt.Sprintf("[message news %d]", sent), fmt.Sprintf("[pmessage n* news %d]", sent))
		}
	}
	publish(first)

	next := second.Cluster().Followers()[0]
	nodetest.Eventually(t, "the home follows another leader", func() bool {
		_, _ = first.Do("RAFT", "TRANSFER", strconv.Itoa(next.ID)) // the condition tells the outcome
		return c.ViewOf(home).Report(2).Leader == uint64(next.ID)
	})
	resume := first.Silence()
	publish(next)
	subscriber.expect("SUBSCRIBE other", "[subscribe other 3]")
	cache.expect("", "[message __redis__:invalidate <nil>]")
	resume()
	first.AwaitCaughtUp()
	next.Stop()
	publish(second.Leader())
	subscriber.expect("PING", "[pong ]")
}

// TestSubscriberOutlivesGrowth: a subscriber gets each message once, from before sharding until a shard has left.
func TestSubscriberOutlivesGrowth(t *testing.T) { scenario.Run(t, testSubscriberOutlivesGrowth) }

func testSubscriberOutlivesGrowth(t *testing.T) {
	c := shardtest.NewShards(t, "")
	home := c.Found(1).Nodes[0]
	subscriber := connectTo(t, home.Addr)
	subscriber.expect("SUBSCRIBE news", "[subscribe news 1]")
	subscriber.expect("PSUBSCRIBE n*", "[psubscribe n* 2]")
	publish := func(p *nodetest.Process, text string) {
		t.Helper()
		p.MustDo("PUBLISH", "news", text)
		subscriber.expect("", "[message news "+text+"]", "[pmessage n* news "+text+"]")
	}
	home.MustDo("SHARD", "SPREAD", "1")
	home.MustDo("SHARD", "BALANCE", "OFF")
	publish(home, "spread")
	second := c.Add(3)
	for _, p := range second.Nodes {
		publish(p, p.Addr)
	}

	away := second.Nodes[0]
	worker := dialShard(t, second)
	if err := worker.Send("BRPOP", "jobs", "0"); err != nil {
		t.Fatal(err)
	}
	shows := func(section, text string) bool {
		return strings.Contains(fmt.Sprint(away.MustDo("INFO", section)), text)
	}
	nodetest.Eventually(t, "the worker waits", func() bool { return shows("clients", "blocked_clients:1") })
	worker.Close()
	nodetest.Eventually(t, "its call has ended", func() bool { return shows("commandstats", "cmdstat_brpop") })
	if shows("errorstats", "UNCERTAIN") {
		t.Error("a worker that has gone counts as an error")
	}

	home.MustDo("SHARD", "REMOVE", "2")
	nodetest.Eventually(t, "the shard has left", func() bool { return c.ViewOf(home).Map.Shard(2) == nil })
	second.Kill()
	subscriber.expect("SUBSCRIBE other", "[subscribe other 3]")
	publish(home, "shrunk")
}
