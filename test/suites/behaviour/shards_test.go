package behaviour

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
)

var betweenTwoShards = only("it is about two shards whose slots stay where the test puts them", shapeRouted)

// TestMoveIntoFullShard checks that a target evicts keys only for a move that it can take.
func TestMoveIntoFullShard(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		c := d.dial(t, 0)
		atTarget := func(name string) func(int) string {
			return func(i int) string { return d.keyElsewhere(fmt.Sprint(name, i)) }
		}
		fillSlots(c, 1000, atTarget("kept"))
		fillSlots(c, 500, atTarget("login"), "EX", "10000")
		fillSlots(c, 2000, d.numberedKeys("moved"))
		c.wantError("ERR slots", moveCall(1)...)
		c.want(3500, "DBSIZE")

		d.configure(t, "maxmemory-policy", "allkeys-lru")
		c.want("OK", moveCall(1)...)
		nodetest.Eventually(t, "the target is within its limit", func() bool {
			return d.infoNumbers(t, "memory", "used_memory")[0] <= 10<<20
		})
		c.want("OK", moveCall(2)...)
	}, betweenTwoShards, withFlags("--maxmemory=10mb", "--maxmemory-policy=volatile-lru"))
}

// TestSessionInUseStays uses a session at one shard for longer than its time to live, and then at another.
func TestSessionInUseStays(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		const calls, pause = 40, 100 * time.Millisecond
		c := d.dial(t, 0)
		c.must("SESSION", "OPEN", "session", "TTL", "3000")
		for i := 1; i <= calls; i++ {
			c.want(i, "ONCE", "session", fmt.Sprint(i), "0", "INCR", d.key("n"))
			time.Sleep(pause)
		}
		c.want(1, "ONCE", "session", fmt.Sprint(calls+1), "0", "INCR", d.keyElsewhere("n"))
	}, betweenTwoShards)
}

func TestNewShardHasFunctions(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		c := d.dial(t, 0)
		c.must("SHARD", "BALANCE", "OFF")
		c.must("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 1 end)")
		d.shards.Add(1).MustDo("FCALL", "f", "0")
	}, only("it adds the second shard", shapeSharded))
}

// TestRemovedShardIsUnready checks that load balancers give up a node that can serve no key.
func TestRemovedShardIsUnready(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		probes := shardtest.FreeAddr(t)
		d.shards.Home().MustDo("SHARD", "BALANCE", "OFF")
		removed := d.shards.Add(1, "--http-listen="+probes).Any()
		d.shards.Home().MustDo("SHARD", "REMOVE", "2")
		nodetest.Eventually(t, "the shard refuses calls", func() bool {
			_, err := removed.Do("GET", d.key("n"))
			return err != nil
		})
		response, err := nodetest.HTTPClient().Get("http://" + probes + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if response.StatusCode == http.StatusOK {
			t.Error("the removed node is ready")
		}
	}, only("it adds the second shard", shapeSharded))
}

// TestFormerLeaderOfOtherShardFreezes checks that a routed client depends on no follower.
func TestFormerLeaderOfOtherShardFreezes(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		c := d.dial(t, 0)
		c.must("SHARD", "BALANCE", "OFF")
		c.must("CONFIG", "SET", "move-pause", "20s")
		other := d.shards.Add(3)
		c.must(moveCall(2)...)
		c.must("SET", d.key("n"), "1")
		former, next := other.Leader(), other.Cluster().Followers()[0]
		nodetest.Eventually(t, "the home knows the next leader", func() bool {
			_, _ = former.Do("RAFT", "TRANSFER", fmt.Sprint(next.ID))
			return d.shards.ViewOf(d.node(0)).Report(2).Leader == uint64(next.ID)
		})
		former.Silence()
		c.want(1, "GET", d.key("n"))
	}, only("it adds the second shard", shapeSharded))
}

// TestRoutedClientsTakeNoPlaces checks that maxclients of a shard does not limit the clients of another.
func TestRoutedClientsTakeNoPlaces(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		d.shards.Shard(2).MustDo("CONFIG", "SET", "maxclients", "20")
		for i := range 40 {
			d.dial(t, i).want(i+1, "INCR", d.key("n"))
		}
	}, betweenTwoShards, withFlags("--request-timeout=5s"))
}

func TestPipelineAcrossShardsSharesEntries(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		const pairs = 32
		applied := func() int {
			n, _ := strconv.Atoi(d.node(0).RaftField("applied"))
			return n
		}
		before := applied()
		d.dial(t, 0).mustAll(slices.Repeat([][]string{{"INCR", d.key("n")}, {"INCR", d.keyElsewhere("n")}}, pairs)...)
		entries := applied() - before
		if entries < 1 || entries > pairs/2 {
			t.Errorf("a shard has logged %d entries for one pipeline", entries)
		}
	}, betweenTwoShards)
}
