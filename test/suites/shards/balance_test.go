package shards_test

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/internal/shard"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// twoEvenShards returns the operators of two empty shards. The home has the key b, in slot 3300, and the other shard
// the key a, in slot 15495.
func twoEvenShards(t *testing.T) (home, second operator) {
	c := start(t, 2, 1)
	c.AwaitBalanced()
	return operator{t, c, c.Home()}, operator{t, c, c.Shard(2)}
}

// storeMB stores keys of 100 KB in various slots of the operator's shard.
func (o operator) storeMB(mb int) {
	for i := range 10 * mb {
		o.s.MustDo("SET", o.c.KeyOf(o.s, fmt.Sprint("large", i, ":")), strings.Repeat("v", 100_000))
	}
}

func TestBalancerCountsBytes(t *testing.T) { scenario.Run(t, testBalancerCountsBytes) }

func testBalancerCountsBytes(t *testing.T) {
	home, second := twoEvenShards(t)
	home.want("SHARD HOLD 600000", "")
	home.storeMB(6)
	second.await("INFO sharding", "shard_balanced:0")
	home.want("SHARD HOLD 0", "")
	nodetest.Eventually(t, "both shards have half of the bytes", func() bool {
		s := second.summary()
		return s.Balanced && min(s.Shards[0].Bytes, s.Shards[1].Bytes) > 2_700_000
	})
	second.want("DBSIZE", "60")

	moves := home.c.Map().Moves
	home.s.MustDo("SET", "b", strings.Repeat("v", 8<<20))
	nodetest.Eventually(t, "the balancer accepts one large slot", func() bool { return home.c.Map().Goal.Uneven })
	if s := home.summary(); !s.Balanced || home.c.Map().Moves != moves {
		t.Errorf("one large slot has upset the balance: %+v", s)
	}
}

func TestRemovalNeedsRoom(t *testing.T) { scenario.Run(t, testRemovalNeedsRoom) }

func testRemovalNeedsRoom(t *testing.T) {
	home, second := twoEvenShards(t)
	home.want("SHARD BALANCE OFF", "OK")
	second.storeMB(3)
	home.want("CONFIG SET maxmemory 2mb", "OK")
	home.want("SHARD REMOVE 2", "OOM the keys do not fit")
	home.want("CONFIG SET maxmemory-policy volatile-lru", "OK")
	second.want("SHARD REMOVE 2", "OOM the keys do not fit")
	home.want("SHARD LIST", "[id 2 state ok")
	home.want("CONFIG SET maxmemory-policy allkeys-lru", "OK")
	home.want("SHARD REMOVE 2", "OK")
	home.await("INFO sharding", "shards:1\r\n")
}

func TestCancelEndsARemoval(t *testing.T) { scenario.Run(t, testCancelEndsARemoval) }

func testCancelEndsARemoval(t *testing.T) {
	home, second := twoEvenShards(t)
	second.want("SET a 1", "OK")
	home.want("SHARD BALANCE OFF", "OK")
	// A target that is silent keeps the move under way.
	third := home.c.Add(1)
	home.c.AwaitBalanced()
	resume := third.Any().Silence()
	moved := make(chan string, 1)
	go func() { moved <- home.try("SHARD MOVE 15495 15495 3") }()
	nodetest.Eventually(t, "a move has begun", func() bool { return home.c.Map().Move != nil || len(moved) > 0 })
	home.want("SHARD HOLD 600000", "")
	second.want("SHARD CANCEL", "OK")
	resume()
	if reply := <-moved; !strings.Contains(reply, "cancelled") && !strings.Contains(reply, "Shard 3 is down") {
		t.Errorf("SHARD MOVE: %s", reply)
	}

	home.want("SHARD REMOVE 2", "OK")
	home.want("SHARD LIST", "[id 2 state draining")
	second.want("SHARD CANCEL", "OK")
	home.want("SHARD HOLD 0", "")
	home.c.AwaitBalanced()
	if s := home.summary(); s.Shards[1].State != shard.StateOK || s.Shards[1].SlotCount != 8192 {
		t.Errorf("shard 2 has not kept its slots: %+v", s.Shards[1])
	}
	home.want("INCR a", "2")
}

func TestSlotStats(t *testing.T) { scenario.Run(t, testSlotStats) }

func testSlotStats(t *testing.T) {
	home, second := twoEvenShards(t)
	home.want("SHARD BALANCE OFF", "OK")
	home.s.MustDo("SET", "b", strings.Repeat("v", 5<<20))
	for batch := range 7 { // more than one page
		second.s.MustDo("EVAL", "for i = 1, 10000 do redis.call('SET', '{a}' .. ARGV[1] .. ':' .. i, i) end", "1", "a",
			fmt.Sprint(batch))
	}
	for command, want := range map[string]string{
		"KEYSLOT a":                                "15495",
		"COUNTKEYSINSLOT 15495":                    "70000",
		"GETKEYSINSLOT 3300 5":                     "[b]",
		"GETKEYSINSLOT 3300 0":                     "[]",
		"SLOT-STATS ORDERBY key-count LIMIT 1":     "[[15495 [key-count 70000 memory-bytes ",
		"SLOT-STATS ORDERBY memory-bytes LIMIT 2":  "[[3300 [key-count 1 memory-bytes 52",
		"SLOT-STATS ORDERBY key-count ASC LIMIT 1": "[[0 [key-count 0 memory-bytes 0]]]",
		"SLOT-STATS SLOTSRANGE 8191 8192":          "[[8191 [key-count 0 memory-bytes 0]] [8192 [",
		"SLOT-STATS SLOTSRANGE 1":                  "wrong number of arguments for 'SLOT-STATS'",
		"SLOT-STATS SLOTSRANGE 2 1":                "Start slot number 2 is greater than end slot number 1",
		"SLOT-STATS SLOTSRANGE 1 16384":            "Invalid or out of range slot",
		"SLOT-STATS ORDERBY cpu-usec":              "Unrecognized sort metric",
		"SLOT-STATS ORDERBY key-count LIMIT":       "syntax error",
		"SLOT-STATS ORDERBY key-count LIMIT 0":     "Limit has to lie in between",
		"SLOT-STATS ORDERBY key-count ASC DESC":    "Multiple filters",
		"SLOTS":                                    "cluster support disabled",
	} {
		home.want("CLUSTER "+command, want)
		second.want("CLUSTER "+command, want)
	}
	if keys := home.s.MustDo("CLUSTER", "GETKEYSINSLOT", "15495", "69999").([]any); len(keys) != 69999 {
		t.Errorf("GETKEYSINSLOT returns %d keys", len(keys))
	}
	home.want("CONFIG SET cluster-face yes", "OK")
	home.want("CLUSTER SLOT-STATS ORDERBY key-count LIMIT 1", "[[3300 [key-count 1 ")
	home.want("CLUSTER SLOT-STATS SLOTSRANGE 8191 8192", "[[8191 [key-count 0 memory-bytes 0]]]")
	home.s.Kill()
	second.await("CLUSTER COUNTKEYSINSLOT 3300", "CLUSTERDOWN")
	second.want("CLUSTER COUNTKEYSINSLOT 15495", "70000")
}
